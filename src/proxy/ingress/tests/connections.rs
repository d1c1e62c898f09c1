//! How connections to instances are used.

use axum::body::Body;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::body::Incoming;

use super::*;
use crate::http_server;
use tumen_env::net::http1;

pub(super) const ALL: &str = "traefik.http.routers.web.rule=PathPrefix(`/`)";
pub(super) const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";

pub(super) async fn respond(conn: &mut Conn, response: &str) {
    read_head(conn).await.unwrap();
    conn.write_all(response.as_bytes()).await.unwrap();
    conn.flush().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_used_again_until_it_has_been_idle() {
    let (world, listener) = World::with_instance(&[ALL]).await;
    let chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n";
    let responses = [OK, chunked, "HTTP/1.1 204 No Content\r\n\r\n", OK];
    let server = async {
        let (mut conn, _) = listener.accept().await.unwrap();
        drop(listener);
        for response in responses {
            respond(&mut conn, response).await;
        }
        let closed = timeout(
            &*world.env.clock,
            Duration::from_secs(31),
            read_head(&mut conn),
        );
        assert_eq!(closed.await, Ok(None));
    };
    let client = async {
        for expected in responses {
            assert_eq!(
                world.get("/", "").await.lines().next(),
                expected.lines().next()
            );
        }
    };
    tokio::join!(server, client);
}

#[tokio::test(start_paused = true)]
async fn only_safe_and_whole_requests_are_repeated_on_a_new_connection() {
    for (method, body, status) in [("GET", "", 200), ("GET", "query", 502), ("POST", "", 502)] {
        let (world, listener) = World::with_instance(&[ALL]).await;
        world.tasks.spawn_cancellable("server", async move {
            loop {
                let (mut conn, _) = listener.accept().await.unwrap();
                respond(&mut conn, OK).await;
                read_head(&mut conn).await;
            }
        });
        assert!(world.get("/", "").await.ends_with("ok"));
        assert_eq!(
            send(&world, method, body.into()).await.0,
            status,
            "{method} {body}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_instance_that_shuts_down_may_finish_its_requests() {
    let (world, listener) = World::with_instance(&[ALL]).await;
    let clock = world.env.clock.clone();
    world.tasks.spawn_cancellable("server", async move {
        let (mut conn, _) = listener.accept().await.unwrap();
        drop(listener);
        clock.sleep(Duration::from_secs(5)).await;
        respond(&mut conn, OK).await;
    });
    assert_eq!(send(&world, "GET", Bytes::new()).await, (200, "ok".into()));
}

#[tokio::test(start_paused = true)]
async fn the_rest_of_an_abandoned_response_reaches_no_other_client() {
    let (world, listener) = World::with_instance(&[ALL]).await;
    let mut client = world.connect(80).await;
    client
        .write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        .await
        .unwrap();
    let (mut conn, _) = listener.accept().await.unwrap();
    respond(
        &mut conn,
        "HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nsome",
    )
    .await;
    read_head(&mut client).await.unwrap();
    drop(client);
    let closed = timeout(
        &*world.env.clock,
        Duration::from_secs(1),
        read_head(&mut conn),
    );
    assert_eq!(closed.await, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn large_bodies_stream_in_both_directions_at_once() {
    for scheme in ["http", "h2c"] {
        let tag = format!("traefik.http.services.web.loadbalancer.server.scheme={scheme}");
        let (world, listener) = World::with_instance(&[ALL, &tag]).await;
        let (env, tasks) = (world.env.clone(), world.tasks.clone());
        world.tasks.spawn_cancellable("server", async move {
            let (conn, _) = listener.accept().await.unwrap();
            drop(listener);
            let echo = |request: Request<Incoming>| async move {
                assert_eq!(request.version() == hyper::Version::HTTP_2, scheme == "h2c");
                let host = request
                    .headers()
                    .get("host")
                    .map(|host| host.to_str().unwrap());
                assert_eq!(request.uri().host().or(host), Some("shop.example"));
                hyper::Response::new(Body::new(request.into_body()))
            };
            http_server::serve(&env, conn, &tasks, echo).await
        });
        let body: Bytes = (0..1_000_000u32).flat_map(u32::to_be_bytes).collect();
        for _ in 0..2 {
            assert!(
                send(&world, "POST", body.clone()).await == (200, body.clone()),
                "{scheme}"
            );
        }
    }
}

/// The status and the body of the response.
async fn send(world: &World, method: &str, body: Bytes) -> (u16, Bytes) {
    let request = Request::builder()
        .method(method)
        .header("host", "shop.example");
    let request = request.body(Full::new(body)).unwrap();
    let read = async |response: hyper::Response<Incoming>| {
        (
            response.status().as_u16(),
            response.collect().await.unwrap().to_bytes(),
        )
    };
    http1::exchange(world.connect(80).await, request, read)
        .await
        .unwrap()
}
