//! TCP routes, and TLS up to the instance.

use super::connections::{OK, respond};
use super::*;
use tumen_env::tls::{self, Certificate, Identity, Lifetime};

/// Accepts a connection with a certificate for `instance`, which nobody has signed.
async fn accept_tls(env: &Env, listener: &dyn Listener) -> std::io::Result<Conn> {
    let lifetime = Lifetime::days(jiff::Timestamp::now(), 1);
    let identity = Identity::self_signed("instance", lifetime).unwrap();
    let config = tls::server_for_hosts(move |_| Some(identity.clone()));
    let (conn, _) = listener.accept().await?;
    Ok(tls::accept(&*env.clock, conn, Arc::new(config)).await?.conn)
}

#[tokio::test(start_paused = true)]
async fn tls_ends_at_the_ingress_or_at_the_instance() {
    for (option, port, certified) in [
        ("tls", 8443, "db.example"),
        ("tls", 5432, "db.example"),
        ("tls.passthrough", 8443, "instance"),
    ] {
        let tag = format!("traefik.tcp.routers.db.{option}=true");
        let rule = "traefik.tcp.routers.db.rule=HostSNI(`db.example`)";
        let (world, listener) = World::with_instance(&[rule, &tag]).await;
        let server = async {
            let mut conn = match certified {
                "instance" => accept_tls(&world.env, &*listener).await.unwrap(),
                _ => listener.accept().await.unwrap().0,
            };
            assert_eq!(conn.read_u32().await.unwrap(), 7);
        };
        let client = async {
            let mut config = tls::trusting(None);
            // The first message arrives in many records.
            config.max_fragment_size = Some(32);
            let (conn, host) = (world.connect(port).await, "db.example".try_into().unwrap());
            let mut secured = tls::connect(conn, host, Arc::new(config)).await.unwrap();
            let certificate = Certificate::read(&secured.certificate.unwrap()).unwrap();
            assert_eq!(certificate.names, [certified]);
            secured.conn.write_u32(7).await.unwrap();
            secured.conn.flush().await.unwrap();
            secured.conn
        };
        tokio::join!(server, client);
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_may_speak_first_to_clients_that_are_allowed() {
    for (range, greeting) in [("0.0.0.0/0", "hello"), ("192.0.2.0/24", "")] {
        let (world, listener) = World::with_instance(&[
            "traefik.tcp.routers.db.rule=HostSNI(`*`)",
            "traefik.tcp.routers.db.entrypoints=db",
            "traefik.tcp.routers.db.middlewares=inside",
            &format!("traefik.tcp.middlewares.inside.ipallowlist.sourcerange={range}"),
            "urlprefix-other.example/ proto=tcp",
        ])
        .await;
        world.tasks.spawn_cancellable("server", async move {
            listener.accept().await?.0.write_all(b"hello").await
        });
        let mut received = String::new();
        world
            .connect(5432)
            .await
            .read_to_string(&mut received)
            .await
            .unwrap();
        assert_eq!(received, greeting);
    }
}

#[tokio::test(start_paused = true)]
async fn the_certificate_of_an_instance_is_verified() {
    for (skip, status) in [(false, "HTTP/1.1 502"), (true, "HTTP/1.1 200")] {
        let tag = format!("urlprefix-/ proto=https tlsskipverify={skip}");
        let (world, listener) = World::with_instance(&[&tag]).await;
        let server = async {
            let mut conn = accept_tls(&world.env, &*listener).await.ok()?;
            respond(&mut conn, OK).await;
            Some(conn)
        };
        let (_, response) = tokio::join!(server, world.get("/", ""));
        assert!(response.starts_with(status), "{response}");
    }
}
