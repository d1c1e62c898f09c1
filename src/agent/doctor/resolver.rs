//! Whether the machine has name servers, and whether the one on this machine answers.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::{Check, list, or};
use tumen_dto::doctor::Finding;
use tumen_env::host::name_servers;
use tumen_env::{Env, timeout};

const RESOLVER: Check = Check("resolver");

/// That of systemd-resolved.
const STUB: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(127, 0, 0, 53));
const ANSWER_MAX: Duration = Duration::from_secs(3);
/// What follows the id in a recursive query for an address (RFC 1035, 4.1). systemd-resolved answers
/// for the root and for special names without a server of its own.
const QUERY: &[u8] = b"\x01\0\0\x01\0\0\0\0\0\0\x07example\x03com\0\0\x01\0\x01";
const SERVFAIL: u8 = 2;
const REFUSED: u8 = 5;

pub(super) async fn findings(env: &Env) -> Vec<Finding> {
    findings_for(env, &env.host.resolv_conf().await).await
}

async fn findings_for(env: &Env, resolv_conf: &str) -> Vec<Finding> {
    let servers: Vec<_> = name_servers(resolv_conf).collect();
    if servers.is_empty() {
        let text = "/etc/resolv.conf names no name server: images and artifacts cannot be fetched";
        let fix = "echo nameserver ADDRESS >>/etc/resolv.conf";
        return vec![RESOLVER.warning(text).fix(fix)];
    }
    let local: Vec<_> = servers.iter().filter(|ip| ip.is_loopback()).collect();
    let mut findings = Vec::new();
    for &&ip in &local {
        let what = match timeout(&*env.clock, ANSWER_MAX, response_code(env, ip)).await {
            Ok(Ok(SERVFAIL | REFUSED)) => "cannot look up names",
            Ok(Ok(_)) => continue,
            Ok(Err(_)) | Err(_) => "does not answer within 3 s",
        };
        let finding = RESOLVER.warning(format!("the name server at {ip} {what}"));
        findings.push(match ip {
            STUB => finding
                .fix("systemctl restart systemd-resolved")
                .fix("resolvectl status  # it needs a DNS server that answers"),
            _ => finding.fix("editor /etc/resolv.conf  # or start that name server"),
        });
    }
    let fine = if local.is_empty() {
        format!("names are looked up at {} (not asked)", list(&servers))
    } else {
        format!("{} answers", list(&local))
    };
    or(findings, RESOLVER.ok(fine))
}

async fn response_code(env: &Env, ip: IpAddr) -> io::Result<u8> {
    let socket = env.net.bind_udp(SocketAddr::new(ip, 0)).await?;
    let id = (env.entropy.u64() as u16).to_be_bytes();
    let query = [&id[..], QUERY].concat();
    socket.send_to(&query, SocketAddr::new(ip, 53)).await?;
    let mut header = [0; 12];
    while socket.recv_from(&mut header).await?.0 < header.len() || header[..2] != id {}
    Ok(header[3] & 0xf)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_dto::doctor::Status;

    #[tokio::test(start_paused = true)]
    async fn the_name_server_of_this_machine_is_asked() {
        let (env, conf) = (Env::sim(1), "nameserver 127.0.0.53\n");
        assert_eq!(findings_for(&env, "").await[0].status, Status::Warning);
        let silent = findings_for(&env, conf).await.remove(0);
        assert!(silent.message.ends_with("does not answer within 3 s"));
        let server = env.net.bind_udp((STUB, 53).into()).await.unwrap();
        for (code, status) in [(0, Status::Ok), (SERVFAIL, Status::Warning)] {
            let answer = async {
                let (mut query, ends) = server.receive().await.unwrap();
                query[3] = code;
                server.reply(&query, ends).await.unwrap();
            };
            let (found, ()) = tokio::join!(findings_for(&env, conf), answer);
            assert_eq!(found[0].status, status);
        }
    }
}
