//! Whether an instance is reached through its sidecar proxy.
//!
//! Pure.

use std::sync::Arc;

use super::Routes;
use tumen_model::ServiceRegistration;
use tumen_model::job::connect::MeshService;
use tumen_model::text::address::join_host_port;

/// A port inside of a group, which on its node is that of another program, or of none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unreachable {
    #[error("port {0} is not published, and the sidecar proxy leads to another one")]
    OtherPort(u16),
    #[error("port {0} is not published, and the route cannot use the sidecar proxy")]
    NoProxy(u16),
}

/// The address of the proxy that leads to a port of an instance, and the service in its certificate.
/// `None`: the port itself is to be used. `connect`: the tag `consulcatalog.connect`.
pub(super) fn proxy_for(
    instance: &ServiceRegistration,
    port: u16,
    connect: Option<bool>,
) -> Result<Option<(String, Arc<MeshService>)>, Unreachable> {
    let Some(sidecar) = &instance.sidecar else {
        return Ok(None);
    };
    let is_proxy = port == sidecar.port;
    let is_behind = is_proxy || port == instance.port || sidecar.service_ports.contains(&port);
    let is_published = sidecar.published_ports.contains(&port);
    if is_behind && connect.unwrap_or(!is_published) {
        let service = MeshService {
            namespace: instance.namespace.to_string(),
            name: sidecar.service.clone(),
        };
        let address = join_host_port(&sidecar.address, sidecar.port);
        Ok(Some((address, Arc::new(service))))
    } else if is_published || !(sidecar.has_node_address || is_proxy) {
        Ok(None)
    } else if is_behind {
        Err(Unreachable::NoProxy(port))
    } else {
        Err(Unreachable::OtherPort(port))
    }
}

impl Routes {
    /// Whether one of them leads to a sidecar proxy.
    pub(crate) fn lead_into_mesh(&self) -> bool {
        let http = self.list.iter().map(|route| &route.backend.targets);
        let tcp = self.tcp.iter().map(|route| &route.backend.targets);
        let mut targets = http.chain(tcp).flat_map(|targets| targets.iter());
        targets.any(|target| target.mesh.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::super::Protocol;
    use super::*;
    use crate::catalog::testing::instance;
    use tumen_model::service::Sidecar;

    /// The routes of an instance at `port`, whose service listens at 8080 in its group.
    fn routes(port: u16, published: &[u16], tags: &[&str]) -> Routes {
        let mut service = instance("10.0.0.1", 1, "dc1");
        let tags = ["enable=true"].iter().chain(tags);
        service.tags = tags.map(|tag| format!("traefik.{tag}")).collect();
        service.port = port;
        service.sidecar = Some(Box::new(Sidecar {
            service: "web".to_string(),
            address: "10.0.0.1".to_string(),
            port: 21000,
            service_ports: vec![8080, port],
            published_ports: published.to_vec(),
            has_node_address: true,
        }));
        Routes::new(&[service])
    }

    /// Threat: inner-port
    #[test]
    fn a_port_that_is_not_published_is_only_reached_through_the_proxy() {
        let (on, off) = ("consulcatalog.connect=true", "consulcatalog.connect=false");
        let port = |port: u16| format!("http.services.web.loadbalancer.server.port={port}");
        let (proxy, direct) = (
            Some(("10.0.0.1:21000", true)),
            Some(("10.0.0.1:25000", false)),
        );
        let (inner, outer, other) = (port(8080), port(25000), port(9090));
        let cases: [(u16, &[u16], &[&str], _); 11] = [
            (8080, &[], &[], proxy),
            (8080, &[], &[on], proxy),
            (8080, &[], &[off], None),
            (8080, &[], &[&other], None),
            (8080, &[25000], &[&outer], direct),
            (8080, &[25000], &[&outer, on], direct),
            (25000, &[25000], &[], direct),
            (25000, &[25000], &[on], proxy),
            (25000, &[25000], &[&inner], proxy),
            (21000, &[], &[], proxy),
            (21000, &[], &[off], None),
        ];
        for (registered, published, tags, expected) in cases {
            let routes = routes(registered, published, tags);
            let target = routes.list[0].backend.targets.first();
            let found = target.map(|one| (one.address.as_str(), one.mesh.is_some()));
            assert_eq!(found, expected, "{registered} {tags:?}");
            assert_eq!(routes.problems.is_empty(), expected.is_some(), "{tags:?}");
            assert_eq!(routes.lead_into_mesh(), expected == proxy);
        }
    }

    #[test]
    fn connections_pass_the_proxy_and_datagrams_do_not() {
        let tags = [
            "tcp.routers.a.rule=HostSNI(`*`)",
            "tcp.routers.a.entrypoints=db",
            "udp.routers.b.entrypoints=dns",
        ];
        let routes = routes(8080, &[], &tags);
        assert_eq!(routes.tcp[0].backend.targets[0].address, "10.0.0.1:21000");
        assert!(routes.udp[0].backend.targets.is_empty());
    }

    #[test]
    fn with_the_tag_https_is_the_tls_of_the_mesh() {
        let https = "http.services.web.loadbalancer.server.scheme=https";
        let protocol = |tags: &[&str]| routes(8080, &[], tags).list[0].backend.protocol;
        assert_eq!(protocol(&[https]), Protocol::Https);
        let both = [https, "consulcatalog.connect=true"];
        assert_eq!(protocol(&both), Protocol::Http1);
    }
}
