use super::super::Config;
use super::super::settings::{self, Settings};
use super::*;

/// `ingress`: the content of that block.
fn read_with(agent: &str, ingress: &str) -> Result<Vec<Entrance>, String> {
    let mut settings = Settings::default();
    let text = format!(
        "data_dir = \"/d\"\nbind_addr = \"10.0.0.1\"\n{agent}\n\
         client {{\n enabled = true\n ingress {{\n{ingress}\n}}\n}}"
    );
    settings::parse("a.hcl".as_ref(), &text, &mut settings).unwrap();
    let config = Config::new(&settings, &HostInfo::default()).map_err(|e| e.to_string())?;
    Ok(config.client.unwrap().ingress.entry_points)
}

/// `keys`: separated by `;`.
fn block(name: &str, keys: &str) -> String {
    format!(
        "entry_point \"{name}\" {{\n{}\n}}\n",
        keys.replace(';', "\n")
    )
}

#[test]
fn addresses_are_written_as_for_traefik() {
    for (default, address, expected, is_udp) in [
        ("", ":8080", "10.0.0.1:8080", false),
        ("::", "8080", "[::]:8080", false),
        ("0.0.0.0", ":53/udp", "0.0.0.0:53", true),
        ("0.0.0.0", "[::1]:8080/TCP", "[::1]:8080", false),
        ("", "192.168.1.5:8080", "192.168.1.5:8080", false),
    ] {
        let lan = block("LAN", &format!("address = \"{address}\""));
        let read = read_with("", &format!("address = \"{default}\"\n{lan}")).unwrap();
        let expected = Entrance {
            is_udp,
            ..Entrance::new("lan", expected.parse().unwrap())
        };
        assert_eq!(read, [expected]);
    }
}

#[test]
fn http_and_https_have_a_long_form() {
    let long = block("web", "address = \":80\"") + &block("https", "address = \":443\"");
    let mut long = read_with("", &long).unwrap();
    long.reverse();
    assert!(long[1].has_tls);
    assert_eq!(long, read_with("", "http = 80\nhttps = 443").unwrap());
}

#[test]
fn routers_without_entry_points_are_at_the_default_ones() {
    for (lan, expected) in [
        ("", &["web", "dns", "lan"][..]),
        ("as_default = true", &["dns", "lan"]),
        ("as_default = false", &["web", "dns"]),
    ] {
        let text = "http = 80\ntcp { db = 5432 }\n".to_string()
            + &block("dns", "address = \":80/udp\"")
            + &block("lan", &format!("address = \":8080\";{lan}"));
        let read = read_with("", &text).unwrap();
        let defaults = read.iter().filter(|one| one.is_default);
        assert_eq!(Vec::from_iter(defaults.map(|one| &one.name)), expected);
    }
}

#[test]
fn trusted_proxies_are_inherited() {
    let agent = "http_trusted_proxies = [\"10.1.0.0/16\"]";
    for (ingress, own, expected) in [
        ("", "", "10.1.0.0/16"),
        ("trusted_proxies = []", "", ""),
        ("trusted_proxies = [\"10.2.0.0/16\"]", "", "10.2.0.0/16"),
        ("", "trusted_proxies = [\"10.3.0.0/16\"]", "10.3.0.0/16"),
        ("", "trusted_proxies = []", ""),
    ] {
        let lan = block("lan", &format!("address = \":8080\";{own}"));
        let read = read_with(agent, &format!("{ingress}\n{lan}")).unwrap();
        let ranges = read[0].trusted_proxies.iter().map(ToString::to_string);
        assert_eq!(String::from_iter(ranges), expected, "{ingress} {own}");
    }
}

#[test]
fn a_redirect_names_an_entry_point_or_a_port() {
    for (target, port) in [("HTTPS", 8443), (":443", 443)] {
        let web = block("web", &format!("address = 80;redirect_to = \"{target}\""));
        let read = read_with("", &format!("https = 8443\n{web}")).unwrap();
        assert_eq!(read[1].redirect_port, Some(port));
    }
}

#[test]
fn mistakes_are_named() {
    for (name, keys, expected) in [
        ("a", "", "entry_point.a needs an address"),
        ("a", "address = \"10.0.0.1\"", "an address with a port"),
        ("a", "address = \"::1:81\"", "an address with a port"),
        ("a", "address = \":0\"", "an address with a port"),
        ("a", "address = \":81/sctp\"", "an address with a port"),
        ("a", "address = \"x:81\"", "`x` is not an IP address"),
        ("a", "address = \"[::]:80\"", "ingress.http has the port 80"),
        (
            "http",
            "address = 81",
            "ingress.http is the entry point web",
        ),
        ("a.b", "address = 81", "a name has letters"),
        ("a", "address = 81;asDefault = true", "asDefault is unknown"),
        ("a", "address = 81;http {\n}", "http is unknown"),
        ("a", "address = 81;tls {\n}", "tls must be true or false"),
        (
            "a",
            "address = 81;redirect_to = \"b\"",
            "the name of an entry",
        ),
        (
            "a",
            "address = 81;proxy_protocol = true",
            "a list of strings",
        ),
        ("a", "address = 81;middlewares = [\"m\"]", "NAME@file"),
        (
            "a",
            "address = 81;udp_timeout = \"1s\"",
            "entry points with UDP",
        ),
        (
            "a",
            "address = \":81/udp\";tls = true",
            "entry points with TCP",
        ),
    ] {
        let error = read_with("", &format!("http = 80\n{}", block(name, keys))).unwrap_err();
        assert!(error.contains(expected), "{keys}: {error}");
    }
    let error = read_with("", "entry_point { address = 81 }").unwrap_err();
    assert!(error.contains("a block with a name"), "{error}");
}
