//! Namespaces and quotas by name. The default namespace has a row only if its settings were changed.

use imbl::OrdMap;

use tumen_model::Namespace;
use tumen_model::namespace::NamespaceSpec;
use tumen_model::quota::Quota;

/// Namespaces and quotas by name.
#[derive(Clone, Default)]
pub(crate) struct Namespaces {
    rows: OrdMap<Namespace, NamespaceSpec>,
    quotas: OrdMap<String, Quota>,
}

impl Namespaces {
    /// The namespace with this name.
    pub fn get(&self, name: &Namespace) -> Option<NamespaceSpec> {
        let row = self.rows.get(name).cloned();
        row.or_else(|| (*name == Namespace::default()).then(NamespaceSpec::built_in))
    }

    pub fn contains(&self, name: &Namespace) -> bool {
        *name == Namespace::default() || self.rows.contains_key(name)
    }

    /// What is stored: see the module.
    pub fn rows(&self) -> impl ExactSizeIterator<Item = &NamespaceSpec> {
        self.rows.values()
    }

    pub fn put(&mut self, namespace: NamespaceSpec) {
        self.rows.insert(namespace.name.clone(), namespace);
    }

    pub fn remove(&mut self, name: &Namespace) {
        self.rows.remove(name);
    }

    pub fn quota(&self, name: &str) -> Option<&Quota> {
        self.quotas.get(name)
    }

    pub fn quotas(&self) -> impl ExactSizeIterator<Item = &Quota> {
        self.quotas.values()
    }

    pub fn put_quota(&mut self, quota: Quota) {
        self.quotas.insert(quota.name.clone(), quota);
    }

    pub fn remove_quota(&mut self, name: &str) {
        self.quotas.remove(name);
    }

    /// The quota that limits a namespace.
    pub fn quota_of(&self, name: &Namespace) -> Option<&Quota> {
        self.quota(&self.rows.get(name)?.quota)
    }

    /// The namespaces that share a quota.
    pub fn with_quota<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Namespace> {
        let sharing = self.rows.values().filter(move |row| row.quota == name);
        sharing.map(|row| &row.name)
    }
}
