//! Real sockets on all addresses, in a network of their own.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use super::*;
use tumen_test_support::require;

const ALONE: &str = "TUMEN_TEST_ALONE";

#[tokio::test]
async fn all_addresses_are_those_of_both_families() {
    if std::env::var_os(ALONE).is_none() {
        require!(Namespaces, Nftables);
        // With this setting, a socket of IPv6 is only for that unless it says otherwise.
        let script = "ip link set lo up && echo 1 >/proc/sys/net/ipv6/bindv6only && \
                      exec \"$0\" all_addresses_are_those_of_both_families";
        let mut alone = Command::new("unshare");
        alone.args(["--net", "sh", "-c", script]).env(ALONE, "1");
        let output = alone
            .arg(std::env::current_exe().unwrap())
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        return assert!(text.contains("ok. 1 passed"), "{output:?}");
    }
    let (env, mut settings) = (Env::real(), Settings::default());
    for is_udp in [false, true] {
        let entrance = Entrance {
            is_udp,
            ..Entrance::new("all", "0.0.0.0:80".parse().unwrap())
        };
        listen(&env, &entrance, &mut settings).await.unwrap();
    }
    let (listener, socket) = (&settings.listeners[0].1, &settings.sockets[0].1);
    for (own, asked) in [("127.0.0.1:0", "127.0.0.2:80"), ("[::1]:0", "[::1]:80")] {
        let [own, asked] = [own, asked].map(|text| text.parse::<SocketAddr>().unwrap());
        let _conn = env
            .net
            .connect(asked, Duration::from_secs(30))
            .await
            .unwrap();
        let (_, ends) = listener.accept_ends().await.unwrap();
        assert_eq!((ends.peer.ip(), ends.local), (own.ip(), asked));

        let client = env.net.bind_udp(own).await.unwrap();
        client.send_to(b"ping", asked).await.unwrap();
        let (_, ends) = socket.receive().await.unwrap();
        assert_eq!(ends.peer, client.local_addr().unwrap());
        socket.reply(b"pong", ends).await.unwrap();
        assert_eq!(client.receive().await.unwrap().1.peer, asked);
    }
}
