//! Checks that the stored and sent types stay compatible with those of released commits.
//!
//! Postcard writes values without any names, so the fields and variants of a [`Level`] must keep
//! their order and their types for as long as anybody has the data or runs the release. The files
//! `tests/golden/types-*.txt` record both for each released level.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::{golden, trace};
use tumen_model::Level;

/// Types by name. A type is written as its name or as one of
/// `u8 Bytes String Option<T> Vec<T> Map<K, V> (T, U) [T; 4]`.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Types {
    /// The type of each top-level value that is stored or sent, by name.
    pub(crate) roots: BTreeMap<String, String>,
    pub(crate) named: BTreeMap<String, Vec<Variant>>,
}

/// A variant of an enum. A struct has a single one without a name.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Variant {
    pub(crate) name: String,
    /// (name, type)
    pub(crate) fields: Vec<(String, String)>,
}

impl fmt::Display for Types {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (root, ty) in &self.roots {
            writeln!(f, "root {root}: {ty}")?;
        }
        for (name, variants) in &self.named {
            let is_struct = variants[0].name.is_empty();
            let (kind, indent) = if is_struct {
                ("struct", "  ")
            } else {
                ("enum", "    ")
            };
            writeln!(f, "\n{kind} {name}")?;
            for variant in variants {
                if !is_struct {
                    writeln!(f, "  {}", variant.name)?;
                }
                for (field, ty) in &variant.fields {
                    writeln!(f, "{indent}{field}: {ty}")?;
                }
            }
        }
        Ok(())
    }
}

impl Types {
    /// Parses the output of [`Display`](fmt::Display).
    fn parse(text: &str) -> Self {
        let mut types = Self::default();
        let mut variants = &mut Vec::new();
        for line in text
            .lines()
            .filter(|l| !l.is_empty() && !l.starts_with('#'))
        {
            if let Some(root) = line.strip_prefix("root ") {
                let (root, ty) = root.split_once(": ").unwrap();
                types.roots.insert(root.to_owned(), ty.to_owned());
            } else if let Some(name) = line.strip_prefix("struct ") {
                variants = types.named.entry(name.to_owned()).or_default();
                variants.push(Variant::default());
            } else if let Some(name) = line.strip_prefix("enum ") {
                variants = types.named.entry(name.to_owned()).or_default();
            } else if let Some((field, ty)) = line.trim().split_once(": ") {
                let fields = &mut variants.last_mut().unwrap().fields;
                fields.push((field.to_owned(), ty.to_owned()));
            } else {
                variants.push(Variant {
                    name: line.trim().to_owned(),
                    fields: Vec::new(),
                });
            }
        }
        types
    }

    /// The values that postcard writes for a type, in order. Structs, tuples and arrays add no
    /// bytes of their own.
    fn leaves<'a>(&'a self, path: String, ty: &'a str, found: &mut Vec<Leaf<'a>>) {
        let inside = |open: &str, close: &str| ty.strip_prefix(open)?.strip_suffix(close);
        let kind = if let Some(variants) = self.named.get(ty) {
            match &variants[..] {
                [only] if only.name.is_empty() => return self.fields(&path, only, found),
                variants => Kind::Enum(variants),
            }
        } else if let Some(items) = inside("(", ")") {
            for (at, item) in split(items).into_iter().enumerate() {
                self.leaves(format!("{path}.{at}"), item, found);
            }
            return;
        } else if let Some((item, count)) = inside("[", "]").and_then(|i| i.rsplit_once("; ")) {
            for at in 0..count.parse().unwrap() {
                self.leaves(format!("{path}[{at}]"), item, found);
            }
            return;
        } else if let Some(item) = inside("Option<", ">") {
            Kind::Option(item)
        } else if let Some(items) = inside("Vec<", ">").or(inside("Map<", ">")) {
            Kind::List(split(items))
        } else if ty == "Bytes" {
            Kind::List(vec!["u8"])
        } else {
            Kind::Plain
        };
        found.push(Leaf { path, ty, kind });
    }

    fn fields<'a>(&'a self, path: &str, variant: &'a Variant, found: &mut Vec<Leaf<'a>>) {
        for (field, ty) in &variant.fields {
            self.leaves(format!("{path}.{field}"), ty, found);
        }
    }
}

/// Splits at the commas outside of brackets.
fn split(items: &str) -> Vec<&str> {
    let mut depth = 0;
    let parts = items.split(|c| {
        match c {
            '(' | '[' | '<' => depth += 1,
            ')' | ']' | '>' => depth -= 1,
            _ => {}
        }
        c == ',' && depth == 0
    });
    let parts = parts.map(str::trim);
    parts.filter(|part| !part.is_empty()).collect()
}

/// One value that postcard writes, with its path from the root.
struct Leaf<'a> {
    path: String,
    ty: &'a str,
    kind: Kind<'a>,
}

enum Kind<'a> {
    Plain,
    Option(&'a str),
    /// A length, then items that each consist of these values. Also used for bytes and maps.
    List(Vec<&'a str>),
    Enum(&'a [Variant]),
}

/// Finds incompatible changes.
struct Comparison<'a> {
    released: &'a Types,
    current: &'a Types,
    root: &'a str,
    /// Pairs of types that were compared or are being compared.
    compared: BTreeSet<(&'a str, &'a str)>,
    /// The messages about the differences.
    differences: Vec<String>,
}

impl<'a> Comparison<'a> {
    fn of(released: &'a Types, current: &'a Types) -> Vec<String> {
        let mut it = Self {
            released,
            current,
            root: "",
            compared: BTreeSet::new(),
            differences: Vec::new(),
        };
        for (root, was) in &released.roots {
            it.root = root;
            match current.roots.get(root) {
                Some(is) => it.types((was, &[was]), (is, &[is])),
                None => it.differ(was, "no `postcard_types.rs` names this root"),
            }
        }
        it.differences
    }

    fn differ(&mut self, was: &str, is: &str) {
        let root = self.root;
        let difference = format!("{root}\n    released: {was}\n    current:  {is}");
        self.differences.push(difference);
    }

    /// Compares two lists of types, each with the path to them.
    fn types(&mut self, was: (&str, &[&'a str]), is: (&str, &[&'a str])) {
        let leaves = |types: &'a Types, (path, items): (&str, &[&'a str])| {
            let mut found = Vec::new();
            for item in items {
                types.leaves(path.to_owned(), item, &mut found);
            }
            found
        };
        self.leaves(&leaves(self.released, was), &leaves(self.current, is));
    }

    /// Compares two lists of values, up to the first difference.
    fn leaves(&mut self, was: &[Leaf<'a>], is: &[Leaf<'a>]) {
        let shown = |leaf: Option<&Leaf<'_>>| match leaf {
            Some(leaf) => format!("{}: {}", leaf.path, leaf.ty),
            None => "nothing more".to_owned(),
        };
        for at in 0..was.len().max(is.len()) {
            let same_kind = match (was.get(at), is.get(at)) {
                (Some(was), Some(is)) => self.leaf(was, is),
                _ => false,
            };
            if !same_kind {
                return self.differ(&shown(was.get(at)), &shown(is.get(at)));
            }
        }
    }

    /// Whether both have the same kind. Differences inside them are recorded separately.
    fn leaf(&mut self, was: &Leaf<'a>, is: &Leaf<'a>) -> bool {
        let first = |it: &mut Self| it.compared.insert((was.ty, is.ty));
        match (&was.kind, &is.kind) {
            (Kind::Plain, Kind::Plain) => return was.ty == is.ty,
            (Kind::Option(inner), Kind::Option(current)) => {
                if first(self) {
                    self.types((&was.path, &[inner]), (&is.path, &[current]));
                }
            }
            (Kind::List(items), Kind::List(current)) => {
                if first(self) {
                    let paths = [was, is].map(|leaf| format!("{}[]", leaf.path));
                    self.types((&paths[0], items), (&paths[1], current));
                }
            }
            (Kind::Enum(variants), Kind::Enum(current)) => {
                if first(self) {
                    self.variants((&was.path, variants), (&is.path, current));
                }
            }
            _ => return false,
        }
        true
    }

    /// Compares two enums.
    fn variants(&mut self, was: (&str, &'a [Variant]), is: (&str, &'a [Variant])) {
        for (at, released) in was.1.iter().enumerate() {
            let path = format!("{}::{}", was.0, released.name);
            let Some(current) = is.1.get(at) else {
                return self.differ(&path, "no such variant");
            };
            let (mut old, mut new) = (Vec::new(), Vec::new());
            self.released.fields(&path, released, &mut old);
            let path = format!("{}::{}", is.0, current.name);
            self.current.fields(&path, current, &mut new);
            self.leaves(&old, &new);
        }
        if let Some(new) = is.1.get(was.1.len()) {
            self.differ("no such variant", &format!("{}::{}", is.0, new.name));
        }
    }
}

/// Each released level, with the first commit that has it, and its record.
const RECORDS: [(&str, u16, &str); 5] = [
    ("8a3ccab", 1, "types-8a3ccab.txt"),
    ("a0a4178", 2, "types-level-2.txt"),
    ("a0a4178", 3, "types-level-3.txt"),
    ("a0a4178", 4, "types-level-4.txt"),
    ("a0a4178", 5, "types-level-5.txt"),
];

#[test]
fn released_types_stay_compatible() {
    for (commit, level, file) in RECORDS {
        let current = trace(Level::new(level).unwrap()).types;
        assert_eq!(Types::parse(&current.to_string()), current);
        let released = Types::parse(&golden(file));
        let differences = Comparison::of(&released, &current);
        assert!(
            differences.is_empty(),
            "data that {commit} stored or sends at level {level} cannot be read or written any more:\n\n{}\n\n\
             Names may change, nothing else: put fields and variants back into their old order, \
             with their old types. Declare a new field with `Since`, and a new variant behind the \
             last one with `VariantSince` or `UnitSince`: see src/model/level.rs. Never edit the \
             record.",
            differences.join("\n\n")
        );
    }
}

#[test]
fn only_names_may_change() {
    let released = "root r: S\nstruct S\n a: u8\n b: Vec<E>\nenum E\n A\n B\n  c: String\n  d: S";
    let differences = |current: &str| {
        let (released, current) = (Types::parse(released), Types::parse(current));
        Comparison::of(&released, &current).join("\n")
    };
    for same in [
        released,
        "root r: T\nstruct T\n x: u8\n y: Vec<F>\nenum F\n X\n Y\n  x: String\n  y: T",
        "root r: (u8, Vec<E>)\nenum E\n A\n B\n  0: P\nstruct P\n c: String\n d: (u8, Vec<E>)",
    ] {
        assert_eq!(differences(same), "");
    }
    for (from, to, shown) in [
        ("a: u8\n b: Vec<E>", "b: Vec<E>\n a: u8", "S.a: u8"),
        ("a: u8", "a: u16", "S.a: u16"),
        (" a: u8\n", "", "S.a: u8"),
        ("Vec<E>", "Vec<E>\n e: u8", "nothing more"),
        (" A\n", "", "S.b[]::B.c: String"),
        ("d: S", "d: S\n C", "S.b[]::C"),
        (
            "c: String\n  d: S",
            "d: S\n  c: String",
            "S.b[]::B.c: String",
        ),
        ("root r", "root other", "postcard_types.rs"),
    ] {
        let found = differences(&released.replace(from, to));
        assert!(found.starts_with("r\n"), "{from} → {to}: {found}");
        assert!(found.contains(shown), "{from} → {to}: {found}");
    }
}
