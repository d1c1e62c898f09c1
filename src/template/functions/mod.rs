//! The functions of consul-template, with a table for each subject.

mod arguments;
mod collection;
mod consul;
mod debug;
mod encoding;
mod hash;
mod json;
mod math;
mod nomad;
mod scope;
mod scratch;
mod sprig;
mod task;
mod text;
mod time;
mod toml;
mod vault;
mod yaml;

use std::collections::BTreeMap;
use std::sync::LazyLock;

pub(super) use scope::Scope;

use tumen_gotemplate::{Budget, Functions, Value};

type Function = fn(&Scope<'_>, &[Value]) -> Result<Value, String>;
type Table = &'static [(&'static str, Function)];

static FUNCTIONS: LazyLock<BTreeMap<String, Function>> = LazyLock::new(|| {
    let tables = [
        collection::TABLE,
        consul::TABLE,
        debug::TABLE,
        encoding::TABLE,
        hash::TABLE,
        math::TABLE,
        nomad::TABLE,
        scratch::TABLE,
        task::TABLE,
        text::TABLE,
        vault::TABLE,
    ];
    let own = tables
        .into_iter()
        .flatten()
        .map(|(name, run)| (name.to_string(), *run));
    let sprig = sprig::functions().map(|(name, run)| (format!("{SPRIG}{name}"), run));
    own.chain(sprig).collect()
});

/// The prefix of sprig's functions.
const SPRIG: &str = "sprig_";

/// Functions that are refused, with the reason.
const REFUSED: &[(&str, &str)] = &[
    ("caLeaf", NO_MESH),
    ("caRoots", NO_MESH),
    ("executeTemplate", "write {{template \"name\" .}}"),
    ("exportedServices", NO_CONSUL),
    ("partitions", NO_CONSUL),
    ("peerings", NO_CONSUL),
    (
        "pkiCert",
        "store the certificate in a variable and read it with nomadVar",
    ),
    ("plugin", "a template cannot start programs"),
    ("writeToFile", "a template writes its destination only"),
];
const NO_CONSUL: &str = "there is no Consul";
const NO_MESH: &str = "there is no service mesh";

impl Functions for Scope<'_> {
    fn check(&self, name: &str) -> Result<(), String> {
        if self.context.denied.iter().any(|denied| denied == name) {
            return Err(format!(
                "the agent's function_denylist forbids the function {name}"
            ));
        }
        if FUNCTIONS.contains_key(name) {
            return Ok(());
        }
        let refused = REFUSED.iter().find(|(refused, _)| *refused == name);
        let refused = refused.map(|(_, why)| *why);
        match refused.or_else(|| sprig::refused(name.strip_prefix(SPRIG)?)) {
            Some(why) => Err(format!("the function {name} is not supported: {why}")),
            None => Err(format!("there is no function {name}")),
        }
    }

    fn call(&self, name: &str, arguments: &[Value], _: &Budget) -> Result<Value, String> {
        match FUNCTIONS.get(name) {
            Some(function) => function(self, arguments),
            None => Err("there is no such function".to_string()),
        }
    }
}

/// The names of all functions but Go's own.
#[cfg(test)]
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    FUNCTIONS.keys().map(String::as_str)
}

/// Whether the documentation shows the function under another name.
#[cfg(test)]
pub(super) fn is_second_name(name: &str) -> bool {
    name.strip_prefix(SPRIG).is_some_and(sprig::is_second_name)
}
