//! Reads how the agent appears in the catalog, and whom its name server asks.

use std::net::{IpAddr, SocketAddr};

use super::values::ConfigReader;
use tumen_model::catalog::{Advertising, AgentNames};
use tumen_proxy::dns;

const SERVER_NAME: &str = "consul.server_service_name";
const CLIENT_NAME: &str = "consul.client_service_name";

impl ConfigReader<'_> {
    pub(super) fn agent_names(&mut self) -> AgentNames {
        let default = AgentNames::default();
        AgentNames {
            server: self.text(SERVER_NAME).unwrap_or(default.server),
            client: self.text(CLIENT_NAME).unwrap_or(default.client),
        }
    }

    /// For agents that are no servers. If they chose their names, each could take any.
    pub(super) fn warn_of_client_name(&mut self) {
        if self.agent_names().client != AgentNames::default().client {
            let text = format!("{CLIENT_NAME} only counts on servers: set it there");
            self.warn(CLIENT_NAME, &text);
        }
    }

    pub(super) fn advertising(&mut self) -> Advertising {
        Advertising {
            is_hidden: !self.bool("consul.auto_advertise", true),
            tags: self.strings("consul.tags"),
        }
    }

    pub(super) fn recursors(&mut self) -> Vec<SocketAddr> {
        let parse = |text: &String| {
            let plain = text.parse::<IpAddr>().map(|ip| (ip, dns::PORT).into());
            plain.or_else(|_| text.parse::<SocketAddr>()).ok()
        };
        let all: Option<_> = self.list("recursors").iter().map(parse).collect();
        all.unwrap_or_else(|| {
            self.reject_value("recursors", "a list of IP addresses, with or without ports");
            Vec::new()
        })
    }
}
