//! What the functions of one rendering share.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use crate::data::{Data, Dependency, Values, Variable};
use crate::render::Context;
use tumen_gotemplate::{Budget, Value};

/// Shorter values are not hidden in messages: that would make them unreadable.
const SECRET_LENGTH_MIN: usize = 3;

pub(crate) struct Scope<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) budget: &'a Budget,
    /// Whether the template seems to read the nodes of services. If not, it need not be rendered
    /// again whenever a node changes.
    pub(super) shows_nodes: bool,
    values: &'a dyn Values,
    reads: RefCell<BTreeSet<Dependency>>,
    missing: RefCell<BTreeSet<Dependency>>,
    /// The values of variables, which no message may contain.
    secrets: RefCell<BTreeSet<String>>,
    pub(super) scratch: Rc<RefCell<BTreeMap<Rc<str>, Value>>>,
    /// How many random values were taken.
    pub(super) random: Cell<u64>,
}

impl<'a> Scope<'a> {
    pub(crate) fn new(
        source: &str,
        context: &'a Context<'a>,
        values: &'a dyn Values,
        budget: &'a Budget,
    ) -> Self {
        Self {
            context,
            budget,
            shows_nodes: source.contains(".Node"),
            values,
            reads: RefCell::default(),
            missing: RefCell::default(),
            secrets: RefCell::default(),
            scratch: Rc::default(),
            random: Cell::default(),
        }
    }

    /// What was read, and what of it is missing.
    pub(crate) fn dependencies(&self) -> (BTreeSet<Dependency>, BTreeSet<Dependency>) {
        (self.reads.take(), self.missing.take())
    }

    /// Hides the values of variables in a message, the longest first.
    pub(crate) fn redact(&self, message: String) -> String {
        let secrets = self.secrets.take();
        let mut secrets: Vec<_> = secrets.iter().collect();
        secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        let hide = |text: String, secret: &&String| text.replace(secret.as_str(), "[redacted]");
        secrets.iter().fold(message, hide)
    }

    /// The value of `dependency`. If it is not known yet, it is missing.
    pub(super) fn read(&self, dependency: &Dependency) -> Option<Arc<Data>> {
        self.reads.borrow_mut().insert(dependency.clone());
        let data = self.values.get(dependency);
        if data.is_none() {
            self.miss(dependency.clone());
        }
        data
    }

    /// The task waits for `dependency`.
    pub(super) fn miss(&self, dependency: Dependency) {
        self.missing.borrow_mut().insert(dependency);
    }

    /// Passes a variable to `f`, if it exists.
    pub(super) fn variable<T>(
        &self,
        dependency: &Dependency,
        f: impl FnOnce(&Variable) -> T,
    ) -> Option<T> {
        match &*self.read(dependency)? {
            Data::Variable(Some(variable)) => {
                let secrets = variable
                    .items
                    .values()
                    .filter(|v| v.len() >= SECRET_LENGTH_MIN);
                self.secrets.borrow_mut().extend(secrets.cloned());
                Some(f(variable))
            }
            _ => None,
        }
    }

    /// Hides a value in messages.
    pub(super) fn hide(&self, value: &str) {
        if value.len() >= SECRET_LENGTH_MIN {
            self.secrets.borrow_mut().insert(value.to_string());
        }
    }

    /// A value of the task's environment.
    pub(super) fn env(&self, name: &str) -> Option<&'a String> {
        self.context.env.get(name)
    }

    /// Returns an error if `region` is another one than the task's. Empty: the task's.
    pub(super) fn check_region(&self, region: &str) -> Result<(), String> {
        match self.env("NOMAD_REGION") {
            Some(own) if !region.is_empty() && own != region => Err(format!(
                "the region {region:?} cannot be read from region {own:?}"
            )),
            _ => Ok(()),
        }
    }
}

impl Drop for Scope<'_> {
    /// The store may contain itself.
    fn drop(&mut self) {
        self.scratch.take();
    }
}
