//! Who a request is from, for allow lists and limits.

use std::net::{IpAddr, Ipv6Addr};

use hyper::header::HeaderName;

use super::{MiddlewareError, Options, Parsed, flag, header_name, ranges, text};
use tumen_model::text::address::IpRange;

/// Which address is the client's: that of the connection, or one in `X-Forwarded-For`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct IpStrategy {
    /// Its position from the end, where the last is 1.
    depth: usize,
    /// Without a depth, it is the last that is not among these.
    excluded: Vec<IpRange>,
    /// How many bits of an IPv6 address count.
    ipv6_subnet: Option<u32>,
}

/// What requests have in common that are counted together.
#[derive(Clone, Debug, PartialEq)]
pub enum Source {
    Address(IpStrategy),
    Header(HeaderName),
    Host,
}

impl IpStrategy {
    /// `None` if there is no option below `name`.
    pub(super) fn parse(options: &mut Options, name: &str) -> Parsed<Option<Self>> {
        let is_named = flag(options, name)?;
        let bits = |text: &str| text.parse().ok().filter(|bits| (1..=128).contains(bits));
        let subnet = format!("{name}.ipv6subnet");
        let depth = options.take_number::<i64>(&format!("{name}.depth"))?;
        let strategy = Self {
            depth: depth.and_then(|depth| depth.try_into().ok()).unwrap_or(0),
            excluded: ranges(options, &format!("{name}.excludedips"))?,
            ipv6_subnet: options.take_with(&subnet, "not between 1 and 128", bits)?,
        };
        Ok((is_named || depth.is_some() || strategy != Self::default()).then_some(strategy))
    }

    /// The client's address, if there is one. `hops`: those before `peer`, the nearest first.
    pub(crate) fn choose(
        &self,
        peer: IpAddr,
        mut hops: impl Iterator<Item = Option<IpAddr>>,
    ) -> Option<IpAddr> {
        let is_excluded = |ip| self.excluded.iter().any(|range| range.contains(ip));
        let chosen = match self.depth {
            0 if self.excluded.is_empty() => peer,
            0 => hops.find(|hop| !hop.is_some_and(is_excluded))??,
            depth => hops.nth(depth - 1)??,
        };
        Some(self.subnet(chosen))
    }

    /// The first address of those that count as one with `ip`.
    pub(crate) fn subnet(&self, ip: IpAddr) -> IpAddr {
        match (ip.to_canonical(), self.ipv6_subnet) {
            (IpAddr::V6(ip), Some(bits)) => {
                Ipv6Addr::from_bits(ip.to_bits() & (u128::MAX << (128 - bits))).into()
            }
            (ip, _) => ip,
        }
    }
}

impl Source {
    pub(super) fn parse(options: &mut Options) -> Parsed<Option<Self>> {
        let strategy = IpStrategy::parse(options, "sourcecriterion.ipstrategy")?;
        let header = text(options, "sourcecriterion.requestheadername");
        let is_host = flag(options, "sourcecriterion.requesthost")?;
        let both = |one, other| Err(MiddlewareError::Exclusive(one, other));
        match (strategy, header, is_host) {
            (None, None, false) => Ok(None),
            (Some(strategy), None, false) => Ok(Some(Self::Address(strategy))),
            (None, Some(name), false) => Ok(Some(Self::Header(header_name(name)?))),
            (None, None, true) => Ok(Some(Self::Host)),
            (Some(_), Some(_), _) => both("ipstrategy", "requestheadername"),
            (Some(_), None, true) => both("ipstrategy", "requesthost"),
            (None, Some(_), true) => both("requestheadername", "requesthost"),
        }
    }
}
