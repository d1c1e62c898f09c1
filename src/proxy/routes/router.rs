//! Reads the options that routers of all protocols have.
//!
//! Pure.

use std::sync::Arc;

use super::definitions::Definitions;
use super::entry::entry_point;
use super::error::RouterError;
use super::labels::Kind;
use super::middleware::Middleware;
use super::options::{OptionError, Options};

/// How many middlewares a router may have, with those in chains, which may contain each other.
const MIDDLEWARES_MAX: usize = 100;

/// Whose a name is, by what follows its `@`.
pub(super) enum Name<'a> {
    /// Without `@`: it is where the one is that uses it.
    Near(&'a str),
    Tags(&'a str),
    File(&'a str),
}

impl<'a> Name<'a> {
    pub(super) fn parse(name: &'a str) -> Result<Self, RouterError> {
        match name.split_once('@') {
            None => Ok(Self::Near(name)),
            Some((name, "consulcatalog" | "nomad")) => Ok(Self::Tags(name)),
            Some((name, "file")) => Ok(Self::File(name)),
            Some(_) => Err(RouterError::Provider(name.to_string())),
        }
    }
}

/// Gives each different definition of a name.
type FindInTags<'a> = &'a dyn Fn(&str) -> Vec<Options>;

/// Where the middlewares of one protocol are found.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) file: &'a Definitions,
    pub(super) kind: Kind,
    /// `None`: the names are in the operator's file, which no job's tags may complete.
    pub(super) tags: Option<FindInTags<'a>>,
}

impl<'a> Scope<'a> {
    pub(super) fn of_file(file: &'a Definitions, kind: Kind) -> Self {
        Self {
            file,
            kind,
            tags: None,
        }
    }

    /// The options of a middleware, and the scope of the names in them.
    fn find<'n>(&self, name: &'n str) -> Result<(&'n str, Options, Self), RouterError> {
        match (Name::parse(name)?, self.tags) {
            (Name::Near(name) | Name::Tags(name), Some(find)) => {
                let small = name.to_ascii_lowercase();
                let mut found = find(&small);
                let error = match (found.pop(), found.is_empty()) {
                    (Some(only), true) => return Ok((name, only, *self)),
                    (Some(_), false) => RouterError::Disputed,
                    _ if self.file.middlewares[self.kind].contains_key(&small) => {
                        RouterError::OnlyInFile
                    }
                    _ => RouterError::NoMiddleware,
                };
                Err(error(name.to_string()))
            }
            (Name::Tags(_), None) => Err(RouterError::NoMiddleware(name.to_string())),
            (Name::Near(name) | Name::File(name), _) => {
                let options = self.file.middlewares[self.kind].get(&name.to_ascii_lowercase());
                let options = options.ok_or_else(|| not_in_file("middleware", name))?;
                Ok((name, options.clone(), Self::of_file(self.file, self.kind)))
            }
        }
    }
}

fn not_in_file(kind: &'static str, name: &str) -> RouterError {
    let name = name.to_string();
    RouterError::NotInFile { kind, name }
}

/// The middlewares with these names, with those of chains in their place.
pub(super) fn middlewares(
    names: &[String],
    scope: &Scope<'_>,
) -> Result<Vec<Middleware>, RouterError> {
    let mut all = Vec::new();
    let mut open: Vec<_> = names
        .iter()
        .rev()
        .map(|name| (name.clone(), *scope))
        .collect();
    for _ in 0..=MIDDLEWARES_MAX {
        let Some((name, scope)) = open.pop() else {
            return Ok(all);
        };
        let (name, options, inner) = scope.find(&name)?;
        let parsed = Middleware::parse(&options).map_err(|reason| RouterError::Middleware {
            name: name.to_string(),
            reason,
        });
        match parsed? {
            Middleware::Chain(names) => open.extend(names.into_iter().rev().map(|n| (n, inner))),
            Middleware::InFlightConn(_) if scope.kind == Kind::Http => {
                return Err(RouterError::OnlyForTcp);
            }
            one => all.push(one),
        }
    }
    Err(RouterError::TooManyMiddlewares)
}

/// What a router says about TLS.
#[derive(Default)]
pub(super) struct Tls {
    pub(super) is_enabled: bool,
    pub(super) domains: Vec<String>,
    pub(super) resolver: Option<String>,
    /// Those that it names, or else the operator's `default`.
    pub(super) options: Option<Arc<Options>>,
}

impl Tls {
    pub(super) fn take(router: &mut Options, file: &Definitions) -> Result<Self, RouterError> {
        let enabled = router.take_bool("tls")?;
        let mut tls: Options = router.take_all("tls.").into_iter().collect();
        let is_enabled = enabled.unwrap_or(!tls.is_empty());
        let named = tls.take("options").filter(|name| !name.is_empty());
        let options = match named.as_deref().map(Name::parse).transpose()? {
            None | Some(Name::Near("default") | Name::File("default")) => {
                file.tls_options.get("default")
            }
            Some(Name::Near(name) | Name::Tags(name) | Name::File(name)) => {
                let found = file.tls_options.get(&name.to_ascii_lowercase());
                Some(found.ok_or_else(|| not_in_file("tls.options", name))?)
            }
        };
        let resolver = tls.take("certresolver");
        let lists = tls.take_all("domains[");
        let domains = lists.iter().flat_map(|(_, names)| names.split(','));
        if let Some((name, _)) = tls.take_all("").pop() {
            return Err(OptionError::Unsupported(format!("tls.{name}")).into());
        }
        Ok(Self {
            is_enabled,
            domains: domains
                .map(|name| name.trim().to_ascii_lowercase())
                .collect(),
            resolver,
            options: options.cloned(),
        })
    }
}

pub(super) fn take_entry_points(router: &mut Options) -> Vec<String> {
    let names = router.take_list("entrypoints");
    names.iter().map(|name| entry_point(name)).collect()
}

/// By default, the longest rule has the highest priority.
pub(super) fn take_priority(router: &mut Options, rule: &str) -> Result<i64, OptionError> {
    let given = router.take_number("priority")?.filter(|given| *given != 0);
    Ok(given.unwrap_or(i64::try_from(rule.len()).unwrap_or(i64::MAX)))
}
