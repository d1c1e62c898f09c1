//! Responses for the names of the cluster.
//!
//! Pure.

use std::collections::BTreeSet;
use std::net::IpAddr;

use hickory_proto::op::{Edns, Message, Metadata, ResponseCode};
use hickory_proto::rr::rdata::{A, AAAA, CNAME, NS, PTR, SOA, SRV};
use hickory_proto::rr::{Name, RData, Record, RecordType};

use super::name;

/// Everything may change at any time.
const TTL: u32 = 0;
/// The size that a UDP response has at most, so that no packet is split.
const UDP_MAX: u16 = 1232;
/// The size of the smallest record.
const RECORD_MIN: usize = 16;

/// Why there is no address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Missing {
    /// The name exists, without records.
    Records,
    Name,
    /// Nobody who knows the name can be reached.
    Server,
    /// Only queries are understood.
    Operation,
    /// Only version 0 of EDNS is understood.
    Version,
    /// This server does not answer such a request.
    Refused,
}

/// Where an instance is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Host {
    Ip(IpAddr),
    Name(Name),
}

impl Host {
    pub(super) fn name(&self) -> Option<&Name> {
        match self {
            Self::Ip(_) => None,
            Self::Name(name) => Some(name),
        }
    }
}

/// What a name that exists has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// It is one of the domains, whose name server has this address.
    Zone(IpAddr),
    /// Each alias leads to the next, and the last one has the addresses.
    Hosts {
        aliases: Vec<Name>,
        addresses: Vec<IpAddr>,
    },
    /// With their ports.
    Instances(Vec<(Host, u16)>),
    /// The names of an address.
    Pointers(Vec<Name>),
}

/// The response to `request` for a name that exists.
pub(super) fn found(request: &Message, found: &Found) -> Message {
    let Some(query) = request.queries.first() else {
        return missing(request, Missing::Operation);
    };
    let (asked, kind) = (query.name(), query.query_type());
    let is_wanted = |record: &Record| kind == RecordType::ANY || kind == record.record_type();
    let own = |data| Record::from_rdata(asked.clone(), TTL, data);
    let mut response = new(request, ResponseCode::NoError);
    let (answers, additionals) = (&mut response.answers, &mut response.additionals);
    match found {
        Found::Zone(address) => {
            answers.extend(soa(asked).filter(is_wanted));
            if let (RecordType::NS | RecordType::ANY, Some(server)) = (kind, name::of_server(asked))
            {
                additionals.push(record(&server, *address));
                answers.push(own(RData::NS(NS(server))));
            }
        }
        Found::Hosts { aliases, addresses } => {
            let mut owner = asked;
            for alias in aliases {
                let data = RData::CNAME(CNAME(alias.clone()));
                answers.push(Record::from_rdata(owner.clone(), TTL, data));
                owner = alias;
            }
            // Instances on one node share an address.
            let mut seen = BTreeSet::new();
            let addresses = addresses.iter().filter(|ip| seen.insert(**ip));
            answers.extend(addresses.map(|ip| record(owner, *ip)).filter(is_wanted));
        }
        Found::Instances(instances) => {
            let (mut listed, mut explained) = (BTreeSet::new(), BTreeSet::new());
            for (host, port) in instances {
                let target = match host {
                    Host::Ip(ip) => name::of_address(*ip, asked),
                    Host::Name(name) => Some(name.clone()),
                };
                let is_new = |target: &Name| listed.insert((target.clone(), *port));
                let Some(target) = target.filter(is_new) else {
                    continue;
                };
                if let Host::Ip(ip) = host
                    && explained.insert(*ip)
                {
                    additionals.push(record(&target, *ip));
                }
                answers.push(own(RData::SRV(SRV::new(1, 1, *port, target))));
            }
        }
        Found::Pointers(names) => {
            answers.extend(names.iter().map(|name| own(RData::PTR(PTR(name.clone())))));
        }
    }
    if response.answers.is_empty() {
        return missing(request, Missing::Records);
    }
    response
}

/// The response to `request` if there are no records.
pub(super) fn missing(request: &Message, what: Missing) -> Message {
    let code = match what {
        Missing::Records => ResponseCode::NoError,
        Missing::Name => ResponseCode::NXDomain,
        Missing::Server => ResponseCode::ServFail,
        Missing::Operation => ResponseCode::NotImp,
        Missing::Version => ResponseCode::BADVERS,
        Missing::Refused => ResponseCode::Refused,
    };
    let mut response = new(request, code);
    if let (Missing::Records | Missing::Name, Some(query)) = (what, request.queries.first()) {
        // It says that nobody may remember this (RFC 2308).
        response.authorities.extend(soa(query.name()));
    }
    response
}

/// The start of the domain of `asked`.
fn soa(asked: &Name) -> Option<Record> {
    let mailbox = name::in_domain_of(&["hostmaster"], asked)?;
    let soa = SOA::new(name::of_server(asked)?, mailbox, 1, 3600, 600, 86400, TTL);
    Some(Record::from_rdata(asked.trim_to(1), TTL, RData::SOA(soa)))
}

fn new(request: &Message, code: ResponseCode) -> Message {
    let mut response = Message::response(request.id, request.op_code);
    response.metadata = Metadata::response_from_request(&request.metadata);
    response.metadata.authoritative =
        matches!(code, ResponseCode::NoError | ResponseCode::NXDomain);
    response.metadata.response_code = code;
    response.queries.clone_from(&request.queries);
    if let Some(asked) = &request.edns {
        let mut edns = Edns::new();
        edns.set_max_payload(UDP_MAX);
        edns.set_dnssec_ok(asked.flags().dnssec_ok); // RFC 3225
        response.set_edns(edns);
    }
    response
}

fn record(name: &Name, ip: IpAddr) -> Record {
    let data = match ip {
        IpAddr::V4(ip) => RData::A(A(ip)),
        IpAddr::V6(ip) => RData::AAAA(AAAA(ip)),
    };
    Record::from_rdata(name.clone(), TTL, data)
}

/// Encodes a response for UDP. If not all records fit, the nearest instances remain. A list of
/// addresses is complete without the others; one of instances says that TCP gives all of them.
pub(super) fn encode_for_udp(request: &Message, mut response: Message) -> Option<Vec<u8>> {
    let max = usize::from(request.max_payload().clamp(512, UDP_MAX));
    let is_list = |record: &Record| record.record_type() == RecordType::SRV;
    let is_list = response.answers.iter().any(is_list);
    if response.answers.len() > max / RECORD_MIN {
        response.answers.truncate(max / RECORD_MIN);
        response.additionals.truncate(max / RECORD_MIN);
        response.metadata.truncation = is_list;
    }
    loop {
        let bytes = response.to_vec().ok()?;
        if bytes.len() <= max || response.answers.is_empty() {
            return Some(bytes);
        }
        // The additional records belong to the answers, in their order and at most one each.
        let fitting = response.answers.len() * max / bytes.len();
        response.answers.truncate(fitting);
        response.additionals.truncate(fitting);
        response.metadata.truncation = is_list;
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use hickory_proto::op::{MessageType, OpCode, Query};

    use super::*;

    fn request(kind: RecordType, payload: Option<u16>) -> Message {
        let mut request = Message::new(7, MessageType::Query, OpCode::Query);
        let name = Name::from_ascii("web.service.consul.").unwrap();
        request.add_query(Query::query(name, kind));
        if let Some(payload) = payload {
            let mut edns = Edns::new();
            edns.set_max_payload(payload);
            request.set_edns(edns);
        }
        request
    }

    fn addresses(count: u16) -> Vec<SocketAddr> {
        let address = |n: u16| SocketAddr::new(IpAddr::from([10, 0, 0, n as u8]), 8000 + n);
        (0..count).map(address).collect()
    }

    /// The response for a service with these instances.
    fn found(request: &Message, instances: &[SocketAddr]) -> Message {
        let all = instances.iter();
        let found = match request.queries[0].query_type() {
            RecordType::SRV => {
                Found::Instances(all.map(|a| (Host::Ip(a.ip()), a.port())).collect())
            }
            _ => Found::Hosts {
                aliases: Vec::new(),
                addresses: all.map(SocketAddr::ip).collect(),
            },
        };
        super::found(request, &found)
    }

    #[test]
    fn a_name_with_another_type_of_record_exists() {
        let request = request(RecordType::AAAA, None);
        let response = found(&request, &addresses(1));
        assert_eq!(response.response_code, ResponseCode::NoError);
        assert_eq!((response.answers.len(), response.authorities.len()), (0, 1));
        let unknown = missing(&request, Missing::Name);
        assert_eq!(unknown.response_code, ResponseCode::NXDomain);
        assert_eq!(unknown.id, 7);
    }

    #[test]
    fn instances_on_one_node_have_one_address_and_several_ports() {
        let mut instances = addresses(2);
        let first = instances[0].ip();
        instances[1].set_ip(first);
        let count = |kind| found(&request(kind, None), &instances).answers.len();
        assert_eq!((count(RecordType::A), count(RecordType::SRV)), (1, 2));
    }

    #[test]
    fn the_nearest_instances_fit_into_a_packet() {
        for (kind, payload, max) in [
            (RecordType::A, None, 512),
            (RecordType::A, Some(4096), 1232),
            (RecordType::SRV, None, 512),
            (RecordType::SRV, Some(1000), 1000),
        ] {
            let request = request(kind, payload);
            let whole = found(&request, &addresses(250));
            let bytes = encode_for_udp(&request, whole.clone()).unwrap();
            assert!(
                (max * 2 / 3..=max).contains(&bytes.len()),
                "{}",
                bytes.len()
            );
            let response = Message::from_vec(&bytes).unwrap();
            let fitting = response.answers.len();
            assert_eq!(response.answers, whole.answers[..fitting]);
            assert_eq!(response.truncation, kind == RecordType::SRV);
            assert_eq!(response.edns.is_some(), payload.is_some());
        }
    }
}
