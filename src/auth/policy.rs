//! The language of policies.
//!
//! ```text
//! namespace "web-*" {
//!   policy       = "read"
//!   capabilities = ["submit-job"]
//!   variables {
//!     path "app/*" { capabilities = ["read"] }
//!   }
//!   intentions "db" { sources = ["api"] }
//! }
//! node { policy = "read" }
//! ```
//!
//! `policy` is short for several capabilities. Nothing is ignored: an unknown name is an error.

use serde_json::Value;

use super::syntax::{self, Block};
use tumen_model::acl::access::{Capability, PoolCapability, VariableCapability, VolumeCapability};

use Capability as C;

const READ: &[C] = &[
    C::ListJobs,
    C::ParseJob,
    C::ReadJob,
    C::CsiListVolume,
    C::CsiReadVolume,
    C::ReadJobScaling,
    C::ListScalingPolicies,
    C::ReadScalingPolicy,
    C::HostVolumeRead,
];
/// What `write` permits in addition to `read`.
const WRITE: &[C] = &[
    C::ScaleJob,
    C::SubmitJob,
    C::DispatchJob,
    C::ReadLogs,
    C::ReadFs,
    C::AllocExec,
    C::AllocLifecycle,
    C::CsiMountVolume,
    C::CsiWriteVolume,
    C::SubmitRecommendation,
    C::HostVolumeCreate,
];
const SCALE: &[C] = &[
    C::ListScalingPolicies,
    C::ReadScalingPolicy,
    C::ReadJobScaling,
    C::ScaleJob,
];

/// The rules of a policy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    pub namespaces: Vec<Rule<Capability>>,
    pub node_pools: Vec<Rule<PoolCapability>>,
    pub host_volumes: Vec<Rule<VolumeCapability>>,
    pub agent: Option<Grade>,
    pub node: Option<Grade>,
    pub operator: Option<Grade>,
    pub quota: Option<Grade>,
    pub plugin: Option<Grade>,
}

/// The rule for the objects whose names match a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule<C> {
    /// In which `*` matches any text.
    pub name: String,
    /// The short form, as it is written; it may be empty.
    pub policy: String,
    /// Those that are listed, then those of `policy`.
    pub capabilities: Vec<C>,
    /// Only in rules for namespaces.
    pub variables: Vec<PathRule>,
    /// The same.
    pub intentions: Vec<Intentions>,
}

/// Which services may connect to the services whose names match a pattern, through the proxies of the
/// service mesh.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Intentions {
    pub destination: String,
    /// Patterns of names, or of `namespace/name`.
    pub sources: Vec<String>,
}

/// The rule for variables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathRule {
    /// In which `*` matches any text.
    pub path: String,
    pub capabilities: Vec<VariableCapability>,
}

/// What is permitted for objects without names. The later of two grades counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grade {
    List,
    Read,
    Write,
    Deny,
}

impl Grade {
    const ALL: [Self; 4] = [Self::List, Self::Read, Self::Write, Self::Deny];

    /// The name in policies.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::List => "list",
            Self::Read => "read",
            Self::Write => "write",
            Self::Deny => "deny",
        }
    }
}

/// Why a text is not a policy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct PolicyError(String);

fn invalid<T>(text: String) -> Result<T, PolicyError> {
    Err(PolicyError(text))
}

impl Policy {
    /// Parses the rules. An empty text has none.
    pub fn parse(text: &str) -> Result<Self, PolicyError> {
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        let blocks = syntax::parse(text);
        let blocks = blocks.map_err(|e| PolicyError(format!("Failed to parse ACL Policy: {e}")))?;
        let mut policy = Self::default();
        for block in &blocks {
            policy.add(block)?;
        }
        Ok(policy)
    }

    fn add(&mut self, block: &Block) -> Result<(), PolicyError> {
        let single = match block.kind.as_str() {
            "namespace" => {
                self.namespaces.push(namespace(block)?);
                return Ok(());
            }
            "node_pool" => {
                self.node_pools.push(node_pool(block)?);
                return Ok(());
            }
            "host_volume" => {
                self.host_volumes.push(host_volume(block)?);
                return Ok(());
            }
            "agent" => &mut self.agent,
            "node" => &mut self.node,
            "operator" => &mut self.operator,
            "quota" => &mut self.quota,
            "plugin" => &mut self.plugin,
            other => return invalid(format!("Invalid policy: there are no rules for {other:?}")),
        };
        let kind = &block.kind;
        if single.is_some() {
            return invalid(format!("Invalid policy: it has more than one {kind} rule"));
        }
        *single = Some(grade(block)?);
        Ok(())
    }
}

/// Returns an error for arguments and blocks with other names.
fn check_names(block: &Block, names: &[&str]) -> Result<(), PolicyError> {
    let arguments = block.arguments.iter().map(|(name, _)| name);
    let mut all = arguments.chain(block.blocks.iter().map(|inner| &inner.kind));
    match all.find(|name| !names.contains(&name.as_str())) {
        Some(name) => invalid(format!("Invalid {} rule: {name:?} is unknown", block.kind)),
        None => Ok(()),
    }
}

fn text<'b>(block: &'b Block, name: &str) -> Result<&'b str, PolicyError> {
    match block.arguments.iter().find(|(given, _)| given == name) {
        None => Ok(""),
        Some((_, Value::String(text))) => Ok(text),
        Some(_) => invalid(format!(
            "Invalid {} rule: {name} must be a text",
            block.kind
        )),
    }
}

/// The capabilities that a rule lists.
fn listed<C>(block: &Block, named: fn(&str) -> Option<C>) -> Result<Vec<C>, PolicyError> {
    let mut given = block.arguments.iter();
    let items = match given.find(|(name, _)| name == "capabilities") {
        None => return Ok(Vec::new()),
        Some((_, Value::Array(items))) => items,
        Some(_) => {
            return invalid(format!(
                "Invalid {} rule: capabilities must be a list",
                block.kind
            ));
        }
    };
    let mut found = Vec::new();
    for item in items {
        let name = item.as_str().unwrap_or_default();
        match named(name) {
            Some(capability) => found.push(capability),
            None => {
                let (kind, label) = (&block.kind, block.label.as_deref().unwrap_or_default());
                return invalid(format!(
                    "Invalid {kind} capability '{name}': {kind} {label:?}"
                ));
            }
        }
    }
    Ok(found)
}

/// A rule with a label. `short` returns the capabilities that a short form stands for.
fn rule<C>(
    block: &Block,
    named: fn(&str) -> Option<C>,
    short: impl Fn(&str) -> Option<Vec<C>>,
) -> Result<Rule<C>, PolicyError> {
    let kind = &block.kind;
    // A namespace rule without a label is for the default namespace.
    let name = match &block.label {
        Some(label) => label.clone(),
        None if kind == "namespace" => "default".to_string(),
        None => return invalid(format!("Invalid {kind} rule: it needs a label")),
    };
    let fits = |c: char| c.is_ascii_alphanumeric() || "-_*.".contains(c);
    if name.is_empty() || name.len() > 128 || !name.chars().all(fits) {
        return invalid(format!("Invalid {kind} name: {name:?}"));
    }
    let mut capabilities = listed(block, named)?;
    let policy = text(block, "policy")?;
    if !policy.is_empty() {
        match short(policy) {
            Some(more) => capabilities.extend(more),
            None => return invalid(format!("Invalid {kind} policy: {policy:?} for {name:?}")),
        }
    }
    Ok(Rule {
        name,
        policy: policy.to_string(),
        capabilities,
        variables: Vec::new(),
        intentions: Vec::new(),
    })
}

fn namespace(block: &Block) -> Result<Rule<Capability>, PolicyError> {
    check_names(
        block,
        &["policy", "capabilities", "variables", "intentions"],
    )?;
    let mut rule = rule(block, Capability::named, |policy| {
        Some(match policy {
            "deny" => vec![C::Deny],
            "read" => READ.to_vec(),
            "write" => [READ, WRITE].concat(),
            "scale" => SCALE.to_vec(),
            _ => return None,
        })
    })?;
    let (intentions, variables): (Vec<_>, Vec<_>) =
        (block.blocks.iter()).partition(|inner| inner.kind == "intentions");
    for inner in intentions {
        rule.intentions.push(self::intentions(inner)?);
    }
    for variables in variables {
        check_names(variables, &["path"])?;
        for path in &variables.blocks {
            check_names(path, &["capabilities"])?;
            let Some(label) = path.label.clone().filter(|label| !label.is_empty()) else {
                return invalid("Invalid variables rule: a path needs a label".to_string());
            };
            rule.variables.push(PathRule {
                path: label,
                capabilities: listed(path, VariableCapability::named)?,
            });
        }
    }
    Ok(rule)
}

fn intentions(block: &Block) -> Result<Intentions, PolicyError> {
    check_names(block, &["sources"])?;
    let Some(destination) = block.label.clone().filter(|label| !label.is_empty()) else {
        return invalid("Invalid intentions rule: it needs the name of a service".to_string());
    };
    let given = block.arguments.iter().find(|(name, _)| name == "sources");
    let Some((_, Value::Array(sources))) = given else {
        return invalid(format!(
            "Invalid intentions rule: {destination:?} needs a list of sources"
        ));
    };
    let sources = sources.iter().map(|one| one.as_str().map(str::to_string));
    match sources.collect() {
        Some(sources) => Ok(Intentions {
            destination,
            sources,
        }),
        None => invalid("Invalid intentions rule: a source must be a text".to_string()),
    }
}

fn node_pool(block: &Block) -> Result<Rule<PoolCapability>, PolicyError> {
    use PoolCapability as P;
    check_names(block, &["policy", "capabilities"])?;
    rule(block, P::named, |policy| {
        Some(match policy {
            "deny" => vec![P::Deny],
            "read" => vec![P::Read],
            "write" => vec![P::Delete, P::Read, P::Write],
            _ => return None,
        })
    })
}

fn host_volume(block: &Block) -> Result<Rule<VolumeCapability>, PolicyError> {
    use VolumeCapability as V;
    check_names(block, &["policy", "capabilities"])?;
    rule(block, V::named, |policy| {
        Some(match policy {
            "deny" => vec![V::Deny],
            "read" => vec![V::MountReadOnly],
            "write" => vec![V::MountReadOnly, V::MountReadWrite],
            _ => return None,
        })
    })
}

fn grade(block: &Block) -> Result<Grade, PolicyError> {
    check_names(block, &["policy"])?;
    let kind = &block.kind;
    if let Some(label) = &block.label {
        return invalid(format!(
            "Invalid {kind} rule: it has no label, but {label:?} is given"
        ));
    }
    let policy = text(block, "policy")?;
    let found = Grade::ALL
        .into_iter()
        .find(|grade| grade.as_str() == policy);
    match found {
        Some(Grade::List) if kind != "plugin" => None,
        found => found,
    }
    .ok_or_else(|| PolicyError(format!("Invalid {kind} policy: {policy:?}")))
}
