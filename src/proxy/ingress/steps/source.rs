//! The address of the client, as an `ipstrategy` finds it.

use std::net::IpAddr;

use crate::forward::Inbound;
use crate::routes::middleware::IpStrategy;

/// `None` if it is to be in `X-Forwarded-For`, and no trusted proxy has put it there.
pub(super) fn address(strategy: &IpStrategy, request: &Inbound) -> Option<IpAddr> {
    let lines = request.headers().get_all("x-forwarded-for").iter();
    let lines = lines.filter(|_| request.client.is_trusted);
    let items = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    let hops = items
        .rev()
        .map(|item| str::from_utf8(item).ok()?.trim().parse().ok());
    strategy.choose(request.client.addr.ip(), hops)
}
