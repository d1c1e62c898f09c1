//! Checks against services on loopback, and the restarts that failures request.

#![allow(clippy::disallowed_methods, reason = "real services to check")]

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use super::*;
use tumen_drivers::mock::MockDriver;
use tumen_drivers::{Driver, DriverState, LogTarget, TaskHandle};
use tumen_env::timeout;
use tumen_model::service::{
    AddressMode, Check, CheckKind, CheckRestart as RestartPolicy, CheckThresholds, GrpcCheck,
    OnUpdate, ScriptCheck,
};

fn target() -> CheckTarget {
    CheckTarget {
        id: "web-alive-0".to_string(),
        service: "web".to_string(),
        position: 0,
        group: "g".to_string(),
        task: None,
        check: Check {
            name: "alive".to_string(),
            kind: CheckKind::Tcp,
            port: String::new(),
            interval: Duration::from_secs(10),
            timeout: Duration::from_secs(1),
            on_update: OnUpdate::RequireHealthy,
            restart: Some(RestartPolicy {
                limit: 2,
                grace: Duration::from_secs(30),
                ignore_warnings: true,
            }),
            thresholds: CheckThresholds::default(),
            initial_status: None,
            notes: String::new(),
            expose: false,
            address_mode: AddressMode::Auto,
        },
        address: Err("no port".to_string()),
    }
}

/// Runs a check that is no script.
async fn run_once(env: &Env, target: &CheckTarget) -> CheckResult {
    let (_, running) = watch::channel(Arc::default());
    probe::run(env, target, &running).await
}

#[tokio::test(start_paused = true)]
async fn failures_in_a_row_after_the_grace_period_request_a_restart() {
    let env = Env::sim(1);
    let mut checks = CheckSet::start(&env, vec![target()], CancellationToken::new());
    let start = checks.checks[0].since;
    let mut record = |secs, status, task_runs| {
        let now = start.plus(Duration::from_secs(secs));
        let result = CheckResult {
            status,
            ..probe::pending(&target(), status, now)
        };
        checks.record(0, result, task_runs, now).is_some()
    };
    use CheckStatus::{Failure, Success, Warning};
    for secs in [10, 20] {
        assert!(!record(secs, Failure, true), "in the grace period");
    }
    assert!(!record(30, Failure, true));
    assert!(!record(40, Success, true), "the count starts again");
    assert!(!record(45, Failure, true));
    assert!(!record(47, Warning, true), "warnings are ignored");
    assert!(!record(50, Failure, true));
    assert!(record(60, Failure, true));
    assert!(!record(70, Failure, true), "a new grace period");
    assert!(!record(110, Failure, false), "the task is still restarting");
    assert!(!record(120, Failure, true), "a grace period after its end");
    assert!(!checks.is_passing());
    checks.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_script_does_not_fail_before_its_task_runs() {
    let env = Env::sim(1);
    let mut target = target();
    target.check.kind = CheckKind::Script(ScriptCheck {
        command: "true".to_string(),
        args: Vec::new(),
        task: "t".to_string(),
    });
    let mut checks = CheckSet::start(&env, vec![target], CancellationToken::new());
    let early = timeout(&*env.clock, Duration::from_secs(60), checks.next()).await;
    assert!(early.is_err(), "ran without its task: {early:?}");

    let mock = MockDriver::new(
        env.clock.clone(),
        env.files.clone(),
        CancellationToken::new(),
    );
    let handle = TaskHandle {
        alloc: "00000000-0000-0000-0000-0000000000aa".parse().unwrap(),
        task: "t".to_string(),
        started_at: 1,
        logs: LogTarget {
            dir: "/d/alloc/logs".to_string(),
            prefix: "t".to_string(),
            max_files: 1,
            max_file_bytes: 1,
            disabled: false,
        },
        state: DriverState::RawExec {
            dir: String::new(),
            pid: 1,
            start_time: 1,
        },
    };
    let driver: Arc<dyn Driver> = Arc::new(mock);
    checks.set_running([("t".to_string(), (driver, handle))].into());
    let ran = timeout(&*env.clock, Duration::from_secs(1), checks.next()).await;
    assert!(ran.is_ok(), "did not run when its task did");
    checks.stop().await;
}

/// Serves one response per connection on loopback, according to the request's path. The connection
/// stays open, so a body without a length never ends. Returns the port.
async fn serve(tls: Option<TlsAcceptor>, respond: fn(&str) -> String) -> u16 {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        let mut open = Vec::new();
        while let Ok((stream, _)) = listener.accept().await {
            let mut conn: tumen_env::Conn = match &tls {
                Some(tls) => match tls.accept(stream).await {
                    Ok(stream) => Box::new(stream),
                    Err(_) => continue,
                },
                None => Box::new(stream),
            };
            let mut request = vec![0; 4096];
            let length = conn.read(&mut request).await.unwrap_or_default();
            let request = String::from_utf8_lossy(&request[..length]).into_owned();
            let path = request.split(' ').nth(1).unwrap_or_default();
            if conn.write_all(respond(path).as_bytes()).await.is_ok() {
                open.push(conn);
            }
        }
    });
    port
}

fn http_target(port: u16, path: &str, tls: bool, tls_skip_verify: bool) -> CheckTarget {
    let mut target = target();
    target.address = Ok(("127.0.0.1".to_string(), port));
    target.check.timeout = Duration::from_secs(20);
    target.check.kind = CheckKind::Http {
        path: path.to_string(),
        method: "GET".to_string(),
        body: String::new(),
        headers: BTreeMap::new(),
        tls,
        tls_skip_verify,
        tls_server_name: String::new(),
    };
    target
}

fn with_length(status: &str, body: &str) -> String {
    format!(
        "HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

/// A server with its own certificate.
fn acceptor() -> TlsAcceptor {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_string()]).unwrap();
    let key = own.signing_key.serialize_der().try_into().unwrap();
    let mut config = ServerConfig::builder_with_provider(tumen_env::tls::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![own.cert.der().clone()], key)
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    TlsAcceptor::from(Arc::new(config))
}

#[tokio::test]
async fn https_checks_verify_the_certificate_unless_told_otherwise() {
    let port = serve(Some(acceptor()), |_| with_length("200 OK", "secure")).await;
    let env = Env::real();
    let passing = run_once(&env, &http_target(port, "/", true, true)).await;
    assert_eq!(
        (passing.status, &*passing.output),
        (CheckStatus::Success, "secure")
    );
    let unknown = run_once(&env, &http_target(port, "/", true, false)).await;
    assert_eq!(unknown.status, CheckStatus::Failure);
    assert!(unknown.output.contains("certificate"), "{}", unknown.output);
}

#[tokio::test]
async fn redirects_are_followed_and_bodies_may_be_endless() {
    let port = serve(None, |path| match path {
        "/old" => "HTTP/1.1 302 Found\r\nLocation: new?a=1\r\nContent-Length: 0\r\n\r\n".into(),
        "/new?a=1" => with_length("503 Service Unavailable", "broken"),
        "/busy" => with_length("429 Too Many Requests", "busy"),
        "/loop" => "HTTP/1.1 301 Moved\r\nLocation: /loop\r\nContent-Length: 0\r\n\r\n".into(),
        _ => "HTTP/1.1 200 OK\r\n\r\nbegin".into(),
    })
    .await;
    let env = Env::real();
    let run = async |path| run_once(&env, &http_target(port, path, false, false)).await;
    let broken = run("/old").await;
    assert_eq!((broken.status_code, &*broken.output), (503, "broken"));
    assert_eq!(run("/busy").await.status, CheckStatus::Warning);
    assert!(run("/loop").await.output.contains("10 redirects"));
    let endless = run("/events").await;
    assert_eq!(
        (endless.status, &*endless.output),
        (CheckStatus::Success, "begin")
    );
}

/// Serves the gRPC health protocol on loopback: the service `web` works, `db` does not, and others
/// do not exist. Returns the port.
async fn serve_grpc(tls: Option<TlsAcceptor>) -> u16 {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let conn: tumen_env::Conn = match &tls {
                Some(tls) => Box::new(tls.accept(stream).await.unwrap()),
                None => Box::new(stream),
            };
            let mut conn = h2::server::handshake(conn).await.unwrap();
            while let Some(Ok((request, mut reply))) = conn.accept().await {
                assert_eq!(request.uri().path(), "/grpc.health.v1.Health/Check");
                tokio::spawn(async move {
                    let asked = request.into_body().data().await.unwrap().unwrap();
                    let head =
                        hyper::Response::builder().header("content-type", "application/grpc");
                    let status = match &asked[..] {
                        [0, 0, 0, 0, 5, 0x0a, 3, b'w', b'e', b'b'] => 1,
                        [0, 0, 0, 0, 4, 0x0a, 2, b'd', b'b'] => 2,
                        _ => {
                            let head = head.header("grpc-status", "5");
                            let head = head.header("grpc-message", "no such service");
                            reply.send_response(head.body(()).unwrap(), true).unwrap();
                            return;
                        }
                    };
                    let mut body = reply.send_response(head.body(()).unwrap(), false).unwrap();
                    let message = vec![0, 0, 0, 0, 2, 0x08, status];
                    body.send_data(message.into(), false).unwrap();
                    let mut trailers = hyper::HeaderMap::new();
                    trailers.insert("grpc-status", "0".parse().unwrap());
                    body.send_trailers(trailers).unwrap();
                });
            }
        }
    });
    port
}

#[tokio::test]
async fn grpc_checks_ask_for_the_health_of_a_service() {
    let port = serve_grpc(None).await;
    let run = async |port, service: &str, tls| {
        let mut target = http_target(port, "", false, false);
        target.check.kind = CheckKind::Grpc(GrpcCheck {
            service: service.to_string(),
            tls,
            tls_skip_verify: true,
            tls_server_name: "web.example".to_string(),
        });
        let result = run_once(&Env::real(), &target).await;
        (result.status, result.output)
    };
    let address = format!("127.0.0.1:{port}");
    let (status, output) = run(port, "web", false).await;
    assert_eq!(output, format!("service web at {address} is serving"));
    assert_eq!(status, CheckStatus::Success);
    let (status, output) = run(port, "db", false).await;
    assert_eq!(output, format!("service db at {address} is not serving"));
    assert_eq!(status, CheckStatus::Failure);
    let (_, output) = run(port, "", false).await;
    assert!(
        output.ends_with("gRPC status 5 no such service"),
        "{output}"
    );

    let port = serve_grpc(Some(acceptor())).await;
    assert_eq!(run(port, "web", true).await.0, CheckStatus::Success);
}

#[tokio::test]
async fn a_failed_connection_names_the_address() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    drop(listener);
    let mut refused = target();
    refused.address = Ok(("127.0.0.1".to_string(), port));
    let result = run_once(&Env::real(), &refused).await;
    let expected = format!("could not connect to 127.0.0.1:{port}: ");
    assert!(result.output.starts_with(&expected), "{}", result.output);
}
