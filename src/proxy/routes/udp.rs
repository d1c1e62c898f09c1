//! Routes for UDP datagrams, which have only their port.
//!
//! Pure.

use std::sync::Arc;

use super::definitions::Definitions;
use super::entry::Entry;
use super::error::RouterError;
use super::router::take_entry_points;
use super::service::Router;
use super::{Backend, Routes};

/// Where the datagrams to some ports go.
#[derive(Debug)]
pub struct UdpRoute {
    pub name: String,
    /// Names in small letters. Empty: all.
    pub entry_points: Vec<String>,
    pub backend: Backend,
}

impl UdpRoute {
    pub(super) fn new(router: &Router<'_>, file: &Definitions) -> Result<Self, RouterError> {
        let mut options = router.options.clone();
        let entry_points = take_entry_points(&mut options);
        options.finish()?;
        Ok(Self {
            name: router.name.clone(),
            entry_points,
            backend: router.backend(file)?,
        })
    }

    /// Whether it takes the datagrams to this UDP entry point.
    pub fn is_at(&self, entry: &Entry) -> bool {
        self.entry_points.is_empty() && entry.is_default || entry.is_in(&self.entry_points)
    }
}

impl Routes {
    /// The route of a UDP entry point. One that names it comes first, and then one with instances.
    pub fn find_udp(&self, entry: &Entry) -> Option<&Arc<UdpRoute>> {
        let here = self.udp.iter().filter(|route| route.is_at(entry));
        here.min_by_key(|route| {
            (
                route.entry_points.is_empty(),
                route.backend.targets.is_empty(),
            )
        })
    }
}
