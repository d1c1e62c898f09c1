//! Builds the syntax tree from tokens.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::ast::{Branch, Command, Node, Operand, Pipeline, Term};
use super::lexer::{Kind, Token};
use super::{Fault, Functions, Value, builtins};

/// Blocks and parentheses can be nested this deep.
const DEPTH_MAX: usize = 60;
/// This many variables can be visible at once.
const VARIABLES_MAX: usize = 2000;

pub(super) struct Parser<'f> {
    tokens: Vec<Token>,
    next: usize,
    functions: &'f dyn Functions,
    /// The variables that are declared here.
    variables: Vec<Rc<str>>,
    defined: BTreeMap<String, Rc<[Node]>>,
    depth: usize,
    /// The number of `range` blocks around.
    ranges: usize,
}

/// What ended a list of nodes.
#[derive(Clone, Copy, PartialEq)]
enum Stop {
    Source,
    /// `{{end}}`
    End,
    /// `{{else`, without its delimiter
    Else,
}

type Parsed = (Rc<[Node]>, BTreeMap<String, Rc<[Node]>>);

impl<'f> Parser<'f> {
    pub(super) fn new(tokens: Vec<Token>, functions: &'f dyn Functions) -> Self {
        Self {
            tokens,
            next: 0,
            functions,
            variables: vec!["$".into()],
            defined: BTreeMap::new(),
            depth: 0,
            ranges: 0,
        }
    }

    /// The main template, and those that it defines.
    pub(super) fn parse(mut self) -> Result<Parsed, Fault> {
        let (nodes, stop, at) = self.nodes(true)?;
        match stop {
            Stop::Source => Ok((nodes.into(), self.defined)),
            Stop::End => Err(Fault::new(at, "unexpected {{end}}")),
            Stop::Else => Err(Fault::new(at, "unexpected {{else}}")),
        }
    }

    fn peek(&self) -> &Token {
        &self.tokens[self.next]
    }

    fn take(&mut self) -> Token {
        let token = self.tokens[self.next].clone();
        // The last token is the end, which stays.
        self.next = (self.next + 1).min(self.tokens.len() - 1);
        token
    }

    fn expect(&mut self, kind: &Kind, place: &str) -> Result<(), Fault> {
        let token = self.take();
        if token.kind == *kind {
            return Ok(());
        }
        Err(unexpected(&token, place))
    }

    /// Nodes up to an `end`, an `else` or the end of the source, with the offset of that.
    fn nodes(&mut self, top: bool) -> Result<(Vec<Node>, Stop, usize), Fault> {
        let mut nodes = Vec::new();
        loop {
            let token = self.take();
            match token.kind {
                Kind::Text(text) => {
                    nodes.push(Node::Text(text));
                    continue;
                }
                Kind::End => return Ok((nodes, Stop::Source, token.at)),
                Kind::Open => {}
                _ => return Err(unexpected(&token, "the template")),
            }
            let keyword = match &self.peek().kind {
                Kind::Name(name) => name.clone(),
                _ => String::new(),
            };
            match keyword.as_str() {
                "end" => {
                    self.take();
                    self.expect(&Kind::Close, "end")?;
                    return Ok((nodes, Stop::End, token.at));
                }
                "else" => {
                    self.take();
                    return Ok((nodes, Stop::Else, token.at));
                }
                "define" if top => self.define()?,
                "define" => return Err(Fault::new(token.at, "define is not allowed in a block")),
                _ => nodes.push(self.action(&keyword)?),
            }
        }
    }

    fn action(&mut self, keyword: &str) -> Result<Node, Fault> {
        let at = self.peek().at;
        match keyword {
            "if" | "with" | "range" => {
                self.take();
                self.block(keyword, at)
            }
            "template" => {
                self.take();
                let name = self.name("template")?;
                let dot = match self.peek().kind {
                    Kind::Close => None,
                    _ => Some(self.pipeline(false)?),
                };
                self.expect(&Kind::Close, "template")?;
                Ok(Node::Template { at, name, dot })
            }
            "block" => {
                self.take();
                let name = self.name("block")?;
                let dot = Some(self.pipeline(false)?);
                self.expect(&Kind::Close, "block")?;
                self.body(name.clone(), at)?;
                Ok(Node::Template { at, name, dot })
            }
            "break" | "continue" => {
                self.take();
                self.expect(&Kind::Close, keyword)?;
                if self.ranges == 0 {
                    return Err(Fault::new(at, format!("{keyword} outside of a range")));
                }
                Ok(if keyword == "break" {
                    Node::Break
                } else {
                    Node::Continue
                })
            }
            _ => {
                let pipeline = self.pipeline(false)?;
                self.expect(&Kind::Close, "a command")?;
                Ok(Node::Action(pipeline))
            }
        }
    }

    /// The rest of an `if`, `with` or `range` up to its `end`.
    fn block(&mut self, keyword: &str, at: usize) -> Result<Node, Fault> {
        self.enter(at)?;
        let scope = self.variables.len();
        let is_range = keyword == "range";
        let condition = self.pipeline(is_range)?;
        self.expect(&Kind::Close, keyword)?;
        self.ranges += usize::from(is_range);
        let (then, stop, _) = self.nodes(false)?;
        self.ranges -= usize::from(is_range);
        let otherwise = match stop {
            Stop::End => Vec::new(),
            Stop::Source => return Err(Fault::new(at, format!("{keyword} has no {{{{end}}}}"))),
            Stop::Else => self.otherwise(keyword, at)?,
        };
        self.variables.truncate(scope);
        self.depth -= 1;
        let branch = Branch {
            condition,
            then,
            otherwise,
        };
        Ok(match keyword {
            "if" => Node::If(branch),
            "with" => Node::With(branch),
            _ => Node::Range(branch),
        })
    }

    /// What follows `else`: `if` and `with` continue the chain and share its `end`.
    fn otherwise(&mut self, keyword: &str, at: usize) -> Result<Vec<Node>, Fault> {
        let next = self.take();
        match next.kind {
            Kind::Close => {}
            Kind::Name(name) if name == keyword && keyword != "range" => {
                return Ok(vec![self.block(keyword, next.at)?]);
            }
            _ => return Err(unexpected(&next, "else")),
        }
        match self.nodes(false)? {
            (nodes, Stop::End, _) => Ok(nodes),
            (_, Stop::Else, at) => Err(Fault::new(at, "a second else")),
            (_, Stop::Source, _) => Err(Fault::new(at, format!("{keyword} has no {{{{end}}}}"))),
        }
    }

    fn define(&mut self) -> Result<(), Fault> {
        let at = self.take().at;
        let name = self.name("define")?;
        self.expect(&Kind::Close, "define")?;
        self.body(name, at)
    }

    /// The body of a defined template, which sees no variables of the others.
    fn body(&mut self, name: String, at: usize) -> Result<(), Fault> {
        self.enter(at)?;
        let variables = std::mem::replace(&mut self.variables, vec!["$".into()]);
        let ranges = std::mem::take(&mut self.ranges);
        let (nodes, stop, _) = self.nodes(false)?;
        if stop != Stop::End {
            return Err(Fault::new(
                at,
                format!("the template {name:?} has no {{{{end}}}}"),
            ));
        }
        (self.variables, self.ranges) = (variables, ranges);
        self.depth -= 1;
        // Blank definitions give way to others.
        match self.defined.get(&name).filter(|old| !is_blank(old)) {
            Some(_) if is_blank(&nodes) => {}
            Some(_) => return Err(Fault::new(at, format!("{name:?} is defined twice"))),
            None => {
                self.defined.insert(name, nodes.into());
            }
        }
        Ok(())
    }

    fn enter(&mut self, at: usize) -> Result<(), Fault> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Fault::new(
                at,
                format!("nested deeper than {DEPTH_MAX} levels"),
            ));
        }
        Ok(())
    }

    /// The name of a template, in quotes.
    fn name(&mut self, place: &str) -> Result<String, Fault> {
        let token = self.take();
        match &token.kind {
            Kind::String(Value::String(name)) => Ok(name.to_string()),
            _ => Err(unexpected(&token, place)),
        }
    }

    fn pipeline(&mut self, is_range: bool) -> Result<Pipeline, Fault> {
        let at = self.peek().at;
        let (variables, declares) = self.assignment(is_range)?;
        let mut commands = vec![self.command()?];
        while self.peek().kind == Kind::Pipe {
            self.take();
            let command = self.command()?;
            let is_value = matches!(
                command.first.term,
                Term::Dot | Term::Nil | Term::Constant(_)
            );
            if is_value && command.first.fields.is_empty() {
                let why = "only a function or method can follow a |";
                return Err(Fault::new(command.first.at, why));
            }
            commands.push(command);
        }
        if declares {
            self.variables.extend(variables.iter().cloned());
            if self.variables.len() > VARIABLES_MAX {
                let why = format!("more than {VARIABLES_MAX} variables are declared");
                return Err(Fault::new(at, why));
            }
        }
        Ok(Pipeline {
            at,
            variables,
            declares,
            commands,
        })
    }

    /// `$x :=`, `$x =` or, in a range, `$i, $x :=`.
    fn assignment(&mut self, is_range: bool) -> Result<(Vec<Rc<str>>, bool), Fault> {
        let kinds = self.tokens[self.next..].iter().map(|token| &token.kind);
        let (names, length, declares) = match kinds.take(4).collect::<Vec<_>>()[..] {
            [Kind::Variable(name), Kind::Declare, ..] => (vec![name.as_str()], 2, true),
            [Kind::Variable(name), Kind::Assign, ..] => (vec![name.as_str()], 2, false),
            [
                Kind::Variable(key),
                Kind::Comma,
                Kind::Variable(value),
                Kind::Declare,
            ] => (vec![key.as_str(), value.as_str()], 4, true),
            [
                Kind::Variable(key),
                Kind::Comma,
                Kind::Variable(value),
                Kind::Assign,
            ] => (vec![key.as_str(), value.as_str()], 4, false),
            _ => return Ok((Vec::new(), false)),
        };
        let at = self.peek().at;
        if length == 4 && !is_range {
            return Err(Fault::new(at, "only a range sets two variables"));
        }
        let unknown = names.iter().find(|name| !self.is_declared(name));
        if let Some(name) = unknown.filter(|_| !declares) {
            return Err(Fault::new(at, format!("undefined variable {name}")));
        }
        let names = names.into_iter().map(Rc::from).collect();
        self.next += length;
        Ok((names, declares))
    }

    fn is_declared(&self, name: &str) -> bool {
        self.variables.iter().any(|own| **own == *name)
    }

    fn command(&mut self) -> Result<Command, Fault> {
        let first = self.operand()?;
        if matches!(first.term, Term::Nil) {
            return Err(Fault::new(first.at, "nil is no command"));
        }
        let mut arguments = Vec::new();
        loop {
            let token = self.peek();
            match token.kind {
                Kind::Pipe | Kind::Close | Kind::CloseParen => break,
                _ if !token.spaced => return Err(unexpected(token, "a command")),
                _ => arguments.push(self.operand()?),
            }
        }
        if !arguments.is_empty() && first.fields.is_empty() {
            let what = match &first.term {
                Term::Function(_) => None,
                Term::Nil | Term::Dot | Term::Constant(_) => Some("a value"),
                Term::Variable(_) => Some("a variable"),
                Term::Pipeline(_) => Some("the result of parentheses"),
            };
            if let Some(what) = what {
                return Err(Fault::new(
                    first.at,
                    format!("{what} cannot have arguments"),
                ));
            }
        }
        Ok(Command { first, arguments })
    }

    fn operand(&mut self) -> Result<Operand, Fault> {
        let token = self.take();
        let at = token.at;
        let mut fields = Vec::new();
        let term = match &token.kind {
            Kind::Dot => Term::Dot,
            Kind::Field(name) => {
                fields.push(name.as_str().into());
                Term::Dot
            }
            Kind::String(value) | Kind::Number(value) => Term::Constant(value.clone()),
            Kind::Variable(name) if self.is_declared(name) => Term::Variable(name.as_str().into()),
            Kind::Variable(name) => {
                return Err(Fault::new(at, format!("undefined variable {name}")));
            }
            Kind::Name(name) => self.named(name, at)?,
            Kind::OpenParen => {
                self.enter(at)?;
                let pipeline = self.pipeline(false)?;
                self.expect(&Kind::CloseParen, "parentheses")?;
                self.depth -= 1;
                Term::Pipeline(pipeline)
            }
            _ => return Err(unexpected(&token, "a command")),
        };
        while !self.peek().spaced
            && let Kind::Field(name) = &self.peek().kind
        {
            if matches!(term, Term::Nil | Term::Constant(_)) {
                return Err(Fault::new(self.peek().at, "a constant has no fields"));
            }
            fields.push(name.as_str().into());
            self.take();
        }
        Ok(Operand { at, term, fields })
    }

    /// A constant or function.
    fn named(&self, name: &str, at: usize) -> Result<Term, Fault> {
        match name {
            "true" | "false" => Ok(Term::Constant(Value::Bool(name == "true"))),
            "nil" => Ok(Term::Nil),
            _ if builtins::is_builtin(name) => Ok(Term::Function(name.into())),
            _ => match self.functions.check(name) {
                Ok(()) => Ok(Term::Function(name.into())),
                Err(why) => Err(Fault::new(at, why)),
            },
        }
    }
}

fn is_blank(nodes: &[Node]) -> bool {
    let mut nodes = nodes.iter();
    nodes.all(|node| matches!(node, Node::Text(text) if text.trim().is_empty()))
}

fn unexpected(token: &Token, place: &str) -> Fault {
    let what = match &token.kind {
        Kind::Text(_) => "text",
        Kind::Open => "{{",
        Kind::Close => "the end of the action",
        Kind::Name(name) | Kind::Field(name) | Kind::Variable(name) => name,
        Kind::String(_) => "string",
        Kind::Number(_) => "number",
        Kind::Dot => ".",
        Kind::Pipe => "|",
        Kind::Comma => ",",
        Kind::Declare => ":=",
        Kind::Assign => "=",
        Kind::OpenParen => "(",
        Kind::CloseParen => ")",
        Kind::End => "the end of the template",
    };
    Fault::new(token.at, format!("unexpected {what} in {place}"))
}
