//! Evaluates expressions.
//!
//! An error is reported once and results in [`Value::Unknown`]. What is computed from that is
//! unknown too, without further errors. A reference that only the client can resolve (`attr`,
//! `node`, `NOMAD_…`) evaluates to its source text in `${…}`.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use hcl_edit::Span as _;
use hcl_edit::expr::{
    BinaryOp, BinaryOperator, Conditional, Expression, ForExpr, Object, ObjectKey, UnaryOp,
    UnaryOperator,
};

use super::HostAccess;
use super::call::call_span;
use super::diag::{DIAGNOSTICS_MAX, Diagnostic, Lines, Location, Source};
use super::scope::Scope;
use super::value::{Number, Value};

/// The maximum number of bytes that the evaluation of a job file may allocate, including those that
/// it frees again. It protects servers, which evaluate untrusted files. Real job files need less.
pub(super) const BUDGET: usize = 64 << 20;
/// The cost of an error, in bytes.
const ERROR_BYTES: usize = 512;
/// The maximum nesting depth of a value that is stored or read. Variables and locals can extend
/// each other, and each level uses stack space.
const DEPTH_MAX: usize = 128;

/// Evaluates the expressions of one source text and collects the errors.
pub(super) struct Eval<'a> {
    pub(super) source: &'a Source,
    pub(super) host: &'a dyn HostAccess,
    pub(super) diags: Vec<Diagnostic>,
    /// Declared variables without a value. Using one is an error.
    pub(super) unset: BTreeSet<String>,
    /// The errors for uses of such variables, reported after all others.
    pub(super) unset_used: Vec<Diagnostic>,
    /// Whether spans refer to the source. In the JSON syntax they do not.
    pub(super) spans: bool,
    /// The unused part of [`BUDGET`].
    budget: usize,
    /// How many [`try_value`](Self::try_value) are in progress.
    trying: usize,
    /// How many splats are in progress.
    pub(super) splats: usize,
    lines: OnceCell<Lines>,
}

impl<'a> Eval<'a> {
    pub(super) fn new(source: &'a Source, host: &'a dyn HostAccess) -> Self {
        Self {
            source,
            host,
            diags: Vec::new(),
            unset: BTreeSet::new(),
            unset_used: Vec::new(),
            spans: true,
            budget: BUDGET,
            trying: 0,
            splats: 0,
            lines: OnceCell::new(),
        }
    }

    /// Reports an error at `span`.
    pub(super) fn error(
        &mut self,
        span: Option<Range<usize>>,
        summary: &str,
        detail: impl Into<String>,
    ) {
        if self.trying > 0 {
            // It will only be counted.
            if self.spend(ERROR_BYTES) {
                self.diags.push(Diagnostic::error(None, summary, ""));
            }
        } else if self.is_full() {
            self.budget = 0; // nothing more would be reported
        } else {
            let location = self.location(span);
            self.diags
                .push(Diagnostic::error(location, summary, detail));
        }
    }

    /// Whether there are more errors than are reported.
    fn is_full(&self) -> bool {
        let mut errors = self.diags.iter().filter(|diag| diag.is_error());
        errors.nth(DIAGNOSTICS_MAX).is_some()
    }

    /// The location of `span`, or the whole source if there is none.
    pub(super) fn location(&self, span: Option<Range<usize>>) -> Location {
        match span.filter(|_| self.spans) {
            Some(span) => {
                let lines = self.lines.get_or_init(|| self.source.lines());
                self.source.locate(lines, span)
            }
            None => self.source.whole(),
        }
    }

    /// Reports an error and returns the unknown value.
    pub(super) fn fail(
        &mut self,
        span: Option<Range<usize>>,
        summary: &str,
        detail: impl Into<String>,
    ) -> Value {
        self.error(span, summary, detail);
        Value::Unknown
    }

    /// Uses up `amount` bytes of the budget. Returns `false` if it is exhausted, which is reported
    /// once.
    pub(super) fn spend(&mut self, amount: usize) -> bool {
        if self.budget == 0 {
            return false;
        }
        self.budget = self.budget.saturating_sub(amount);
        if self.budget == 0 && self.trying == 0 {
            self.report_exhaustion();
        }
        self.budget > 0
    }

    fn report_exhaustion(&mut self) {
        let detail = "The expressions of this file produce too much text or too many elements.";
        self.error(None, "Too much to evaluate", detail);
    }

    /// Uses up the size of `value`. Returns `value`, or the unknown value if the budget is
    /// exhausted or it is too deep.
    pub(super) fn charge(&mut self, value: Value) -> Value {
        if self.spend(value.size()) {
            self.shallow(value, None)
        } else {
            Value::Unknown
        }
    }

    /// Returns `value`, unless it is nested too deeply.
    pub(super) fn shallow(&mut self, value: Value, span: Option<Range<usize>>) -> Value {
        if value.depth() > DEPTH_MAX {
            let detail = format!("Lists and maps may be nested at most {DEPTH_MAX} deep.");
            return self.fail(span, "Value nested too deeply", detail);
        }
        value
    }

    /// Evaluates an expression.
    pub(super) fn value(&mut self, expr: &Expression, scope: &Scope<'_>) -> Value {
        if !self.spend(1) {
            return Value::Unknown;
        }
        let value = match expr {
            Expression::Null(_) => Value::Null,
            Expression::Bool(b) => Value::Bool(*b.value()),
            Expression::Number(n) => Value::Number(number(n.value())),
            Expression::String(s) => Value::text(s.as_str()),
            Expression::Array(items) => {
                let items = items.iter().map(|item| self.value(item, scope)).collect();
                Value::List(items)
            }
            Expression::Object(object) => self.object(object, scope),
            Expression::StringTemplate(template) => self.template(template.iter(), scope),
            Expression::HeredocTemplate(heredoc) => self.template(heredoc.template.iter(), scope),
            Expression::Parenthesis(inner) => self.value(inner.inner(), scope),
            Expression::Variable(name) => match scope.get(name.as_str()) {
                Some(value) => self.charge(value.clone()),
                None => runtime_reference(expr),
            },
            Expression::Conditional(cond) => self.conditional(cond, scope),
            Expression::FuncCall(call) => self.call(call, scope),
            Expression::Traversal(traversal) => self.traversal(traversal, expr, scope),
            Expression::UnaryOp(op) => self.unary(op, scope),
            Expression::BinaryOp(op) => self.binary(op, scope),
            Expression::ForExpr(for_expr) => self.for_expr(for_expr, scope),
        };
        // The values in it are already counted.
        if self.spend(value.own_size()) {
            value
        } else {
            Value::Unknown
        }
    }

    /// Evaluates an expression without reporting errors. Returns `None` if there are any. For
    /// `can`, `try` and the other branch of a conditional.
    pub(super) fn try_value(&mut self, expr: &Expression, scope: &Scope<'_>) -> Option<Value> {
        let (reported, had_budget) = (self.diags.len(), self.budget > 0);
        self.trying += 1;
        let value = self.value(expr, scope);
        self.trying -= 1;
        let failed = self.diags.len() > reported || value.has_unknown();
        self.diags.truncate(reported);
        // An exhausted budget is not an error of this expression.
        if had_budget && self.budget == 0 && self.trying == 0 {
            self.report_exhaustion();
        }
        (!failed).then_some(value)
    }

    fn object(&mut self, object: &Object, scope: &Scope<'_>) -> Value {
        let mut entries = BTreeMap::new();
        let mut known = true;
        for (key, value) in object {
            let name = match key {
                ObjectKey::Ident(ident) => Some(ident.as_str().to_string()),
                ObjectKey::Expression(expr) => self.key_text(expr, scope),
            };
            let value = self.value(value.expr(), scope);
            match name {
                Some(name) => {
                    entries.insert(name, value);
                }
                None => known = false,
            }
        }
        if known {
            Value::Object(entries)
        } else {
            Value::Unknown
        }
    }

    /// Evaluates a key of an object, or returns `None` after an error.
    fn key_text(&mut self, expr: &Expression, scope: &Scope<'_>) -> Option<String> {
        let value = self.value(expr, scope);
        if value == Value::Unknown {
            return None;
        }
        let text = value.to_text();
        if text.is_none() {
            let detail = "Can't use this value as a key: string required.";
            self.error(self.start_of(expr), "Incorrect key type", detail);
        }
        text
    }

    fn conditional(&mut self, cond: &Conditional, scope: &Scope<'_>) -> Value {
        let test = self.value(&cond.cond_expr, scope);
        if test == Value::Unknown {
            return Value::Unknown;
        }
        let Some(test_is_true) = test.to_bool() else {
            let detail = "The condition expression must be of type bool.";
            return self.fail(
                self.start_of(&cond.cond_expr),
                "Incorrect condition type",
                detail,
            );
        };
        let (taken, other) = if test_is_true {
            (&cond.true_expr, &cond.false_expr)
        } else {
            (&cond.false_expr, &cond.true_expr)
        };
        let value = self.value(taken, scope);
        // Both branches have the same type: a number is converted if the other branch is a string.
        match (&value, self.try_value(other, scope)) {
            (Value::Number(_) | Value::Bool(_), Some(Value::String(_))) => {
                value.to_text().map_or(value, Value::String)
            }
            _ => value,
        }
    }

    fn unary(&mut self, op: &UnaryOp, scope: &Scope<'_>) -> Value {
        let value = self.value(&op.expr, scope);
        if value == Value::Unknown {
            return Value::Unknown;
        }
        let result = match op.operator.value() {
            UnaryOperator::Neg => value.to_number().map(|n| {
                let zero = Number::Int(0);
                Value::Number(zero.combine(n, i64::checked_sub, |a, b| a - b))
            }),
            UnaryOperator::Not => value.to_bool().map(|b| Value::Bool(!b)),
        };
        let expected = match op.operator.value() {
            UnaryOperator::Neg => "a number",
            UnaryOperator::Not => "bool",
        };
        result.unwrap_or_else(|| {
            let detail = format!("Unsuitable value for unary operand: {expected} is required.");
            self.fail(self.start_of(&op.expr), "Invalid operand", detail)
        })
    }

    fn binary(&mut self, op: &BinaryOp, scope: &Scope<'_>) -> Value {
        let left = self.value(&op.lhs_expr, scope);
        let right = self.value(&op.rhs_expr, scope);
        if left == Value::Unknown || right == Value::Unknown {
            return Value::Unknown;
        }
        match op.operator.value() {
            BinaryOperator::Eq => Value::Bool(left == right),
            BinaryOperator::NotEq => Value::Bool(left != right),
            BinaryOperator::And | BinaryOperator::Or => {
                let left = self.operand("left", &op.lhs_expr, left.to_bool(), "bool");
                let right = self.operand("right", &op.rhs_expr, right.to_bool(), "bool");
                match (left, right, op.operator.value()) {
                    (Some(a), Some(b), BinaryOperator::And) => Value::Bool(a && b),
                    (Some(a), Some(b), _) => Value::Bool(a || b),
                    _ => Value::Unknown,
                }
            }
            operator => {
                let left = self.operand("left", &op.lhs_expr, left.to_number(), "a number");
                let right = self.operand("right", &op.rhs_expr, right.to_number(), "a number");
                match (left, right) {
                    (Some(a), Some(b)) => arithmetic(*operator, a, b),
                    _ => Value::Unknown,
                }
            }
        }
    }

    /// Returns the converted operand, or reports an error if the conversion has failed.
    fn operand<T>(
        &mut self,
        side: &str,
        expr: &Expression,
        converted: Option<T>,
        expected: &str,
    ) -> Option<T> {
        if converted.is_none() {
            let detail = format!("Unsuitable value for {side} operand: {expected} is required.");
            self.error(self.start_of(expr), "Invalid operand", detail);
        }
        converted
    }

    fn for_expr(&mut self, for_expr: &ForExpr, scope: &Scope<'_>) -> Value {
        let collection = self.value(&for_expr.intro.collection_expr, scope);
        let Some(pairs) = self.pairs(collection, &for_expr.intro.collection_expr) else {
            return Value::Unknown;
        };
        let key_name = for_expr.intro.key_var.as_ref().map(|k| k.as_str());
        let value_name = for_expr.intro.value_var.as_str();
        let mut list = Vec::new();
        let mut object: BTreeMap<String, Value> = BTreeMap::new();
        for (key, value) in pairs {
            if !self.spend(1) {
                return Value::Unknown;
            }
            let mut inner = scope.inner();
            if let Some(name) = key_name {
                inner.set(name, key);
            }
            inner.set(value_name, value);
            if let Some(cond) = &for_expr.cond {
                match self.value(&cond.expr, &inner).to_bool() {
                    Some(true) => {}
                    Some(false) => continue,
                    None => {
                        let detail = "The 'if' clause value is invalid: bool is required.";
                        return self.fail(
                            self.start_of(&cond.expr),
                            "Invalid 'for' condition",
                            detail,
                        );
                    }
                }
            }
            let value = self.value(&for_expr.value_expr, &inner);
            let Some(key_expr) = &for_expr.key_expr else {
                list.push(value);
                continue;
            };
            let Some(key) = self.key_text(key_expr, &inner) else {
                return Value::Unknown;
            };
            if for_expr.grouping {
                match object.entry(key).or_insert_with(|| Value::List(Vec::new())) {
                    Value::List(group) => group.push(value),
                    other => *other = Value::Unknown,
                }
            } else if object.insert(key.clone(), value).is_some() {
                let detail = format!(
                    "Two different items produced the key {key:?} in this 'for' expression. If \
                     duplicates are expected, use the ellipsis (...) after the value expression \
                     to enable grouping by key."
                );
                return self.fail(self.start_of(key_expr), "Duplicate object key", detail);
            }
        }
        match for_expr.key_expr {
            Some(_) => Value::Object(object),
            None => Value::List(list),
        }
    }

    /// The keys and values to iterate over, or `None` after an error.
    pub(super) fn pairs(
        &mut self,
        collection: Value,
        expr: &Expression,
    ) -> Option<Vec<(Value, Value)>> {
        match collection {
            Value::List(items) => Some(
                items
                    .into_iter()
                    .enumerate()
                    .map(|(i, item)| (Value::count(i), item))
                    .collect(),
            ),
            Value::Object(entries) => Some(
                entries
                    .into_iter()
                    .map(|(key, value)| (Value::String(key), value))
                    .collect(),
            ),
            Value::Unknown => None,
            other => {
                let detail = format!(
                    "A value of type {} cannot be used as the collection in a 'for' expression.",
                    other.type_name()
                );
                self.error(
                    self.start_of(expr),
                    "Iteration over non-iterable value",
                    detail,
                );
                None
            }
        }
    }

    /// The span that errors about `expr` refer to.
    pub(super) fn start_of(&self, expr: &Expression) -> Option<Range<usize>> {
        start_span(expr, self.source)
    }
}

/// The span that errors about `expr` refer to: the start of an operation, the brace of an object,
/// the name of a function, the content of a quoted string.
fn start_span(expr: &Expression, source: &Source) -> Option<Range<usize>> {
    let span = expr.span()?;
    let first = || Some(span.start..span.start + 1);
    match expr {
        Expression::String(s) if !s.is_empty() => Some(span.start + 1..span.end - 1),
        Expression::StringTemplate(template) => match template.iter().next() {
            Some(element) if template.len() > 1 => element.span(),
            _ => Some(span.clone()),
        },
        Expression::HeredocTemplate(heredoc) => {
            heredoc.template.iter().next().and_then(|e| e.span())
        }
        Expression::Array(_) | Expression::Object(_) | Expression::ForExpr(_) => first(),
        Expression::FuncCall(call) => call_span(call, source),
        Expression::BinaryOp(op) => start_span(&op.lhs_expr, source),
        Expression::Conditional(cond) => start_span(&cond.cond_expr, source),
        Expression::UnaryOp(op) => op.operator.span(),
        _ => Some(span),
    }
}

/// A reference that the client resolves, as its source text in `${…}`.
pub(super) fn runtime_reference(expr: &Expression) -> Value {
    let mut expr = expr.clone();
    hcl_edit::Decorate::decor_mut(&mut expr).clear();
    Value::String(format!("${{{}}}", expr.to_string().trim()))
}

fn number(n: &hcl_edit::Number) -> Number {
    n.as_i64().map_or_else(
        || Number::from_f64(n.as_f64().unwrap_or(f64::NAN)),
        Number::Int,
    )
}

fn arithmetic(operator: BinaryOperator, a: Number, b: Number) -> Value {
    let number = |n: Number| Value::Number(n);
    match operator {
        BinaryOperator::Plus => number(a.combine(b, i64::checked_add, |x, y| x + y)),
        BinaryOperator::Minus => number(a.combine(b, i64::checked_sub, |x, y| x - y)),
        BinaryOperator::Mul => number(a.combine(b, i64::checked_mul, |x, y| x * y)),
        BinaryOperator::Div => number(a.combine(b, exact_div, |x, y| x / y)),
        BinaryOperator::Mod => number(a.combine(b, i64::checked_rem, |x, y| x % y)),
        BinaryOperator::Less => Value::Bool(a < b),
        BinaryOperator::LessEq => Value::Bool(a <= b),
        BinaryOperator::Greater => Value::Bool(a > b),
        BinaryOperator::GreaterEq => Value::Bool(a >= b),
        BinaryOperator::Eq => Value::Bool(a == b),
        BinaryOperator::NotEq => Value::Bool(a != b),
        // The caller handles these.
        BinaryOperator::And | BinaryOperator::Or => Value::Unknown,
    }
}

/// The quotient, if it is an integer.
fn exact_div(a: i64, b: i64) -> Option<i64> {
    (b != 0 && a.checked_rem(b)? == 0).then(|| a / b)
}
