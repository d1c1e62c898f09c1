//! Evaluates input variables and locals.
//!
//! Precedence of the values of a variable, lowest first: its default, the environment
//! (`NOMAD_VAR_name`), variables files in order, `-var` arguments in order.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use hcl_edit::Span as _;
use hcl_edit::expr::{Expression, Traversal, TraversalOperator};
use hcl_edit::structure::{Block, Body, Structure};
use hcl_edit::visit::{Visit, visit_expr, visit_traversal};
use hcl_edit::visit_mut::VisitMut as _;

use super::HostAccess;
use super::diag::{DIAGNOSTICS_MAX, Diagnostic, Location, Severity, Source, did_you_mean, limited};
use super::eval::Eval;
use super::scope::Scope;
use super::strip::TemplateTrimmer;
use super::types::Type;
use super::value::Value;
use super::{json, syntax};

/// The prefix of environment variables that set input variables.
pub const ENV_PREFIX: &str = "NOMAD_VAR_";

/// The values that the user sets for the variables of a job file.
#[derive(Clone, Debug, Default)]
pub struct Variables {
    env: BTreeMap<String, String>,
    files: Vec<FileValue>,
    flags: Vec<(String, String)>,
    /// Whether undeclared variables are warnings instead of errors.
    lenient: bool,
}

/// A value from a variables file.
#[derive(Clone, Debug)]
struct FileValue {
    name: String,
    value: Value,
    location: Location,
}

impl Variables {
    /// Adds the `NOMAD_VAR_…` variables of an environment.
    pub fn add_env(&mut self, env: impl IntoIterator<Item = (String, String)>) {
        self.env.extend(env.into_iter().filter_map(|(key, value)| {
            let name = key.strip_prefix(ENV_PREFIX)?.to_string();
            Some((name, value))
        }));
    }

    /// Adds a `-var` argument, `name=value`.
    pub fn add_flag(&mut self, argument: &str) -> Result<(), String> {
        let Some((name, value)) = argument.split_once('=') else {
            return Err(format!("-var needs the form name=value, not {argument:?}"));
        };
        self.flags
            .push((name.trim().to_string(), value.to_string()));
        Ok(())
    }

    /// Adds a `-var-file`, which is JSON if it is named `….json` or starts with `{`, otherwise HCL.
    pub fn add_file(&mut self, source: &Source, host: &dyn HostAccess) -> Vec<Diagnostic> {
        let is_json = source.name.ends_with(".json") || source.text.trim_start().starts_with('{');
        let parsed = if is_json {
            json::parse_values(source)
        } else {
            syntax::parse(source)
        };
        let body = match parsed {
            Ok(body) => body,
            Err(diags) => return diags,
        };
        let mut eval = Eval::new(source, host);
        for structure in &body {
            match structure {
                Structure::Attribute(attribute) => {
                    let value = eval.value(&attribute.value, &Scope::default());
                    self.files.push(FileValue {
                        name: attribute.key.to_string(),
                        value,
                        location: eval.location(attribute.key.span().filter(|_| !is_json)),
                    });
                }
                Structure::Block(block) => {
                    let detail = "A variables file may contain only arguments (name = value).";
                    eval.error(block.ident.span(), "Unsupported block type", detail);
                }
            }
        }
        limited(eval.diags)
    }

    /// Whether undeclared variables in files and arguments are errors (the default) or warnings.
    pub fn set_strict(&mut self, strict: bool) {
        self.lenient = !strict;
    }
}

/// The declaration of a variable in the job file.
struct Declaration<'b> {
    kind: Type,
    default: Option<(Value, Option<Range<usize>>)>,
    validations: Vec<&'b Block>,
    span: Option<Range<usize>>,
}

impl Eval<'_> {
    /// The scope with `var` and `local`. Values with errors are unknown.
    pub(super) fn root_scope(&mut self, body: &Body, inputs: &Variables) -> Scope<'static> {
        let mut scope = Scope::default();
        let declared = self.declarations(body);
        let values = self.resolve(&declared, inputs);
        scope.set("var", Value::Object(values));
        self.locals(body, &mut scope);
        scope
    }

    fn declarations<'b>(&mut self, body: &'b Body) -> BTreeMap<String, Declaration<'b>> {
        let mut declared = BTreeMap::new();
        for block in body.blocks() {
            let found = match block.ident.as_str() {
                "variable" => self.declaration(block).into_iter().collect(),
                "variables" => self.shorthand(block),
                _ => continue,
            };
            for (name, declaration) in found {
                let span = declaration.span.clone();
                if declared.insert(name.clone(), declaration).is_some() {
                    let detail = format!("Variable {name:?} was already declared.");
                    self.error(span, "Duplicate variable", detail);
                }
            }
        }
        declared
    }

    /// `variables { name = default … }`.
    fn shorthand<'b>(&mut self, block: &'b Block) -> Vec<(String, Declaration<'b>)> {
        let mut found = Vec::new();
        for attribute in block.body.attributes() {
            let value = self.value(&attribute.value, &Scope::default());
            let declaration = Declaration {
                kind: Type::of(&value),
                default: Some((value, attribute.value.span())),
                validations: Vec::new(),
                span: attribute.key.span(),
            };
            found.push((attribute.key.to_string(), declaration));
        }
        found
    }

    fn declaration<'b>(&mut self, block: &'b Block) -> Option<(String, Declaration<'b>)> {
        let span = block.ident.span();
        let [label] = &block.labels[..] else {
            let detail = "All variable blocks must have 1 labels (name).";
            self.error(span, "Missing name for variable", detail);
            return None;
        };
        let mut declared = Declaration {
            kind: Type::Any,
            default: None,
            validations: Vec::new(),
            span,
        };
        let mut default = None;
        for structure in &block.body {
            match structure {
                Structure::Attribute(attribute) => match attribute.key.as_str() {
                    "type" => match Type::from_expr(&attribute.value) {
                        Ok(kind) => declared.kind = kind,
                        Err(why) => self.error(
                            self.start_of(&attribute.value),
                            "Invalid type specification",
                            why,
                        ),
                    },
                    "default" => default = Some(&attribute.value),
                    "description" | "sensitive" => {}
                    other => {
                        let known = ["type", "default", "description", "sensitive"];
                        let hint = did_you_mean(other, known);
                        let detail =
                            format!("An argument named {other:?} is not expected here.{hint}");
                        self.error(attribute.key.span(), "Unsupported argument", detail);
                    }
                },
                Structure::Block(inner) if inner.ident.as_str() == "validation" => {
                    declared.validations.push(inner);
                }
                Structure::Block(inner) => {
                    let name = inner.ident.as_str();
                    let detail = format!("Blocks of type {name:?} are not expected here.");
                    self.error(inner.ident.span(), "Unsupported block type", detail);
                }
            }
        }
        if let Some(expr) = default {
            let value = self
                .value_as(expr, &declared.kind, &Scope::default())
                .unwrap_or(Value::Unknown);
            if block.body.get_attribute("type").is_none() {
                declared.kind = Type::of(&value);
            }
            declared.default = Some((value, self.start_of(expr)));
        }
        Some((label.as_str().to_string(), declared))
    }

    /// The values of all declared variables.
    fn resolve(
        &mut self,
        declared: &BTreeMap<String, Declaration<'_>>,
        inputs: &Variables,
    ) -> BTreeMap<String, Value> {
        self.check_undeclared(declared, inputs);
        // The last one wins.
        let files: BTreeMap<_, _> = inputs.files.iter().map(|g| (&g.name, g)).collect();
        let mut values = BTreeMap::new();
        for (name, declaration) in declared {
            let file = files.get(name).copied();
            let (value, origin, span) = match self.input_value(name, declaration, inputs, file) {
                Some((value, origin)) => (value, origin, declaration.span.clone()),
                None => match &declaration.default {
                    Some((value, span)) => (value.clone(), "default", span.clone()),
                    None => {
                        self.unset.insert(name.clone());
                        values.insert(name.clone(), Value::Unknown);
                        continue;
                    }
                },
            };
            self.validate(name, &value, declaration, origin, span);
            values.insert(name.clone(), value);
        }
        values
    }

    /// The user's value with the highest precedence, converted to the declared type.
    fn input_value(
        &mut self,
        name: &str,
        declared: &Declaration<'_>,
        inputs: &Variables,
        file: Option<&FileValue>,
    ) -> Option<(Value, &'static str)> {
        let flag = inputs.flags.iter().rev().find(|(n, _)| n == name);
        let (value, origin) = match (flag, file, inputs.env.get(name)) {
            (Some((_, text)), _, _) => (self.parse_text(name, text, declared), "-var"),
            (None, Some(file), _) => (file.value.clone(), "-var-file"),
            (None, None, Some(text)) => (self.parse_text(name, text, declared), "environment"),
            (None, None, None) => return None,
        };
        match declared.kind.convert(value) {
            Ok(value) => Some((value, origin)),
            Err(why) => {
                let detail = format!("The value given by {origin} for variable {name:?}: {why}.");
                self.error(declared.span.clone(), "Invalid value for variable", detail);
                Some((Value::Unknown, origin))
            }
        }
    }

    /// Parses a value from the command line or environment: as an expression if the type requires
    /// one, otherwise literally.
    fn parse_text(&mut self, name: &str, text: &str, declared: &Declaration<'_>) -> Value {
        if declared.kind.parses_literally() {
            return Value::text(text);
        }
        let source = Source::new(format!("<value for var.{name}>"), text.trim());
        match hcl_edit::parser::parse_expr(&source.text) {
            Ok(mut expr) => {
                TemplateTrimmer::of_hcl(&source.text).visit_expr_mut(&mut expr);
                let mut eval = Eval::new(&source, self.host);
                let value = eval.value(&expr, &Scope::default());
                self.diags.append(&mut eval.diags);
                value
            }
            Err(error) => {
                let detail = format!("{text:?} is not a valid expression: {}.", error.message());
                let location = source.whole();
                self.diags.push(Diagnostic::error(
                    location,
                    "Invalid value for variable",
                    detail,
                ));
                Value::Unknown
            }
        }
    }

    fn check_undeclared(
        &mut self,
        declared: &BTreeMap<String, Declaration<'_>>,
        inputs: &Variables,
    ) {
        // Each is compared with every name that is not declared.
        let known = || declared.keys().map(String::as_str).take(500);
        let severity = if inputs.lenient {
            Severity::Warning
        } else {
            Severity::Error
        };
        for (name, _) in inputs
            .flags
            .iter()
            .filter(|(n, _)| !declared.contains_key(n))
            .take(DIAGNOSTICS_MAX + 1)
        {
            let detail = format!(
                "A {name:?} variable was passed in the command line but was not found in known \
                 variables. To declare variable {name:?}, add a variable block to the job \
                 file.{}",
                did_you_mean(name, known())
            );
            let diag = Diagnostic::error(None, "Undefined -var variable", detail);
            self.diags.push(Diagnostic { severity, ..diag });
        }
        for line in inputs
            .files
            .iter()
            .filter(|g| !declared.contains_key(&g.name))
            .take(DIAGNOSTICS_MAX + 1)
        {
            let name = &line.name;
            let detail = format!(
                "A {name:?} variable was set but was not found in known variables. To declare \
                 variable {name:?}, add a variable block to the job file.{}",
                did_you_mean(name, known())
            );
            let diag = Diagnostic::error(line.location.clone(), "Undefined variable", detail);
            self.diags.push(Diagnostic { severity, ..diag });
        }
    }

    /// Checks the `validation` blocks of a variable.
    fn validate(
        &mut self,
        name: &str,
        value: &Value,
        declared: &Declaration<'_>,
        origin: &str,
        span: Option<Range<usize>>,
    ) {
        if value.has_unknown() {
            return;
        }
        let mut scope = Scope::default();
        let only = BTreeMap::from([(name.to_string(), value.clone())]);
        scope.set("var", Value::Object(only));
        for rule in &declared.validations {
            let Some(condition) = rule.body.get_attribute("condition") else {
                let detail = "The argument \"condition\" is required, but no definition was found.";
                self.error(rule.ident.span(), "Missing required argument", detail);
                continue;
            };
            match self.value_as(&condition.value, &Type::Bool, &scope) {
                Some(Value::Bool(false)) => {}
                _ => continue,
            }
            let message = rule
                .body
                .get_attribute("error_message")
                .and_then(|a| self.value_as(&a.value, &Type::String, &scope))
                .and_then(|v| v.to_text())
                .unwrap_or_default();
            let rule_place = self.location(rule.ident.span());
            let detail =
                format!("{message}\n\nThis was checked by the validation rule at {rule_place}.");
            let summary = format!("Invalid value for {origin} variable");
            self.error(span.clone(), &summary, detail);
        }
    }

    /// Evaluates locals in the order of their dependencies.
    fn locals(&mut self, body: &Body, scope: &mut Scope<'static>) {
        let (mut found, mut waiting) = (Vec::new(), BTreeMap::new());
        for block in body.blocks().filter(|b| b.ident.as_str() == "locals") {
            for attribute in block.body.attributes() {
                let name = attribute.key.as_str();
                if waiting.insert(name, found.len()).is_some() {
                    let detail = format!("Local value {name:?} was already defined.");
                    self.error(attribute.key.span(), "Duplicate value in locals", detail);
                }
                let mut references = References::default();
                references.visit_expr(&attribute.value);
                found.push((name, &attribute.value, references));
            }
        }
        scope.set("local", Value::Object(BTreeMap::new()));
        let order = dependency_order(&found, &waiting);
        for i in &order {
            let (name, expr, _) = &found[*i];
            let value = self.value(expr, scope);
            let value = self.shallow(value, self.start_of(expr));
            scope.set_in("local", name, value);
            waiting.remove(name);
        }
        // The remaining locals have cyclic dependencies, which is reported once.
        let left: Vec<usize> = waiting.into_values().collect();
        if let Some(last) = left.iter().max() {
            let (name, expr, _) = &found[*last];
            let reported = self.diags.len();
            self.value(expr, scope);
            if self.diags.len() == reported {
                let detail = format!("Local value {name:?} refers to itself through other locals.");
                self.error(self.start_of(expr), "Self-referencing local value", detail);
            }
        }
        for i in left {
            scope.set_in("local", found[i].0, Value::Unknown);
        }
    }
}

/// Sorts the locals so that each follows its dependencies. Omits those in a cycle.
fn dependency_order(
    found: &[(&str, &Expression, References)],
    index: &BTreeMap<&str, usize>,
) -> Vec<usize> {
    let mut missing: Vec<usize> = Vec::with_capacity(found.len());
    let mut needed_by: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (i, (_, _, references)) in found.iter().enumerate() {
        let known = references
            .names
            .iter()
            .filter_map(|n| index.get(n.as_str()));
        let mut count = 0;
        for need in known {
            needed_by.entry(*need).or_default().push(i);
            count += 1;
        }
        // A local that refers to all locals also refers to itself.
        missing.push(if references.all { usize::MAX } else { count });
    }
    let mut order: Vec<usize> = Vec::new();
    let ready = missing.iter().enumerate().filter(|(_, n)| **n == 0);
    let mut queue: std::collections::VecDeque<usize> = ready.map(|(i, _)| i).collect();
    while let Some(i) = queue.pop_front() {
        order.push(i);
        for waiting in needed_by.remove(&i).unwrap_or_default() {
            missing[waiting] -= 1;
            if missing[waiting] == 0 {
                queue.push_back(waiting);
            }
        }
    }
    order
}

/// The locals that an expression refers to.
#[derive(Default)]
struct References {
    names: BTreeSet<String>,
    /// Whether it refers to `local` itself, and so to all locals.
    all: bool,
}

impl Visit for References {
    fn visit_traversal(&mut self, node: &Traversal) {
        let is_local = node
            .expr
            .as_variable()
            .is_some_and(|v| v.as_str() == "local");
        match node.operators.first().map(|o| o.value()) {
            Some(TraversalOperator::GetAttr(name)) if is_local => {
                self.names.insert(name.as_str().to_string());
                for operator in &node.operators[1..] {
                    self.visit_traversal_operator(operator);
                }
            }
            _ => visit_traversal(self, node),
        }
    }

    fn visit_expr(&mut self, node: &Expression) {
        if node.as_variable().is_some_and(|v| v.as_str() == "local") {
            self.all = true;
        }
        visit_expr(self, node);
    }
}
