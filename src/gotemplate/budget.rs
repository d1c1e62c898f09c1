//! Limits the work, the memory and the output of a template.
//!
//! The evaluator makes every call through [`Budget::call`], which counts the arguments before it
//! and the result after it. That suffices for a function whose work is proportional to its
//! arguments. One that multiplies them, such as `repeat`, counts the product itself.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::Value;
use super::value::DEPTH_MAX;

/// What a template may use.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of steps: each evaluated expression, and every 32 bytes that a function reads or
    /// 8 bytes that it creates.
    pub steps: u64,
    /// The length of the output in bytes. The size of a call's arguments follows from it: see
    /// [`Cost`].
    pub output: usize,
}

impl Default for Limits {
    /// Enough for a file of megabytes; an endless template stops after about a second.
    fn default() -> Self {
        Self {
            steps: 10_000_000,
            output: 16 << 20,
        }
    }
}

/// What a function does with its arguments. The default is safe for any function.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Cost {
    /// It reads strings, and passes lists and maps on or looks something up in them.
    Lookup,
    /// It copies the items of lists and maps, but does not look into them.
    Copy,
    /// It reads everything, and creates at most a few times as much. The arguments may be twice as
    /// large as the output.
    Scan,
    /// It may create a value for every byte. The arguments may be a quarter as large as the output.
    #[default]
    Expand,
}

const READ_BYTES_PER_STEP: u64 = 32;
const CREATED_BYTES_PER_STEP: u64 = 8;

/// About what the allocator and the counts add to each string, list, map and struct.
const ALLOCATION_BYTES: usize = 24;
/// The smallest node of a map that has entries.
const MAP_NODE_BYTES: usize = 480;
/// An entry of a map, or a field, without what it refers to.
const ENTRY_BYTES: usize = size_of::<(&str, Value)>();

/// The steps that are left.
#[derive(Debug)]
pub struct Budget {
    limits: Limits,
    /// `None`: they were exceeded, which nothing can undo.
    steps: Cell<Option<u64>>,
}

impl Budget {
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            steps: Cell::new(Some(limits.steps)),
        }
    }

    /// Counts `steps`.
    pub fn spend(&self, steps: u64) -> Result<(), String> {
        let left = self.steps.get().and_then(|left| left.checked_sub(steps));
        self.steps.set(left);
        match left {
            Some(_) => Ok(()),
            None => Err("the template does too much work or needs too much memory".to_string()),
        }
    }

    /// Counts `bytes` that a function is about to look at.
    pub fn scan(&self, bytes: u64) -> Result<(), String> {
        self.spend(bytes / READ_BYTES_PER_STEP)
    }

    /// Counts a value that a function is about to read once more.
    pub fn read(&self, value: &Value) -> Result<(), String> {
        self.scan(value.size())
    }

    /// Counts `bytes` that a function is about to create.
    pub fn create(&self, bytes: usize) -> Result<(), String> {
        self.spend(bytes as u64 / CREATED_BYTES_PER_STEP)
    }

    /// Counts what is new in a result. A function that keeps a reference to its result calls this
    /// before: then the result no longer looks new.
    pub fn keep(&self, result: &Value) -> Result<(), String> {
        self.create(Created::default().bytes(result))
    }

    /// Returns an error if a result of `bytes` could not be paid for. For one that grows: it is
    /// counted when it is returned.
    pub fn fits(&self, bytes: usize) -> Result<(), String> {
        let steps = bytes as u64 / CREATED_BYTES_PER_STEP;
        match self.steps.get() {
            Some(left) if steps <= left => Ok(()),
            _ => self.spend(steps),
        }
    }

    /// Counts `added` bytes of output, which then has `length` bytes.
    pub(super) fn write(&self, added: usize, length: usize) -> Result<(), String> {
        if length > self.limits.output {
            let max = self.limits.output >> 20;
            return Err(format!("the output is larger than {max} MiB"));
        }
        self.create(added)
    }

    /// Runs a function or method, if its arguments can be paid for, and counts its result.
    pub(super) fn call(
        &self,
        cost: Cost,
        arguments: &[Value],
        function: impl FnOnce() -> Result<Value, String>,
    ) -> Result<Value, String> {
        let sizes = arguments.iter().map(|value| match (cost, value) {
            (Cost::Lookup, Value::List(_) | Value::Map(_)) => 0,
            (Cost::Copy, Value::List(list)) => size_of_val(list.items()) as u64,
            (Cost::Copy, Value::Map(map)) => (map.entries.len() * ENTRY_BYTES) as u64,
            (Cost::Lookup | Cost::Copy, Value::Struct(_)) => {
                value.as_str().map_or(0, str::len) as u64
            }
            _ => value.size(),
        });
        let size = sizes.fold(0, u64::saturating_add);
        self.scan(size)?;
        let max = match cost {
            Cost::Lookup | Cost::Copy | Cost::Scan => self.limits.output.saturating_mul(2),
            Cost::Expand => self.limits.output / 4,
        };
        if size > max as u64 {
            return Err(format!("the arguments are larger than {} MiB", max >> 20));
        }
        let value = function()?;
        if value.depth() > DEPTH_MAX {
            return Err(format!(
                "lists and maps are nested deeper than {DEPTH_MAX} levels"
            ));
        }
        self.keep(&value)?;
        Ok(value)
    }
}

/// Finds the parts of a result that are new: those to which nothing outside of it refers.
#[derive(Default)]
struct Created {
    /// How many references were found to each part that has several.
    seen: BTreeMap<*const (), usize>,
}

impl Created {
    fn bytes(&mut self, value: &Value) -> usize {
        let inner = match value {
            Value::String(text) => return self.text(text),
            Value::Bytes(bytes) if self.is_last(bytes) => bytes.len(),
            Value::List(list) if self.is_last(list) => {
                let items = list.items().iter().map(|item| self.bytes(item));
                items.sum::<usize>() + size_of_val(list.items())
            }
            Value::Map(map) if self.is_last(map) => {
                let entry = |(key, item)| self.text(key) + self.bytes(item) + ENTRY_BYTES;
                let entries: usize = map.entries.iter().map(entry).sum();
                entries + self.fields(&map.methods) + MAP_NODE_BYTES
            }
            Value::Struct(structure) if self.is_last(structure) => {
                let text = structure.text.as_ref().map_or(0, |text| self.text(text));
                text + self.fields(&structure.fields) + self.fields(&structure.methods)
            }
            _ => return 0,
        };
        inner + ALLOCATION_BYTES
    }

    fn fields(&mut self, fields: &[(&'static str, Value)]) -> usize {
        let sizes = fields.iter().map(|(_, value)| self.bytes(value));
        sizes.sum::<usize>() + size_of_val(fields)
    }

    fn text(&mut self, text: &Rc<str>) -> usize {
        if self.is_last(text) {
            text.len() + ALLOCATION_BYTES
        } else {
            0
        }
    }

    /// Whether all references to `part` were found now.
    fn is_last<T: ?Sized>(&mut self, part: &Rc<T>) -> bool {
        let references = Rc::strong_count(part);
        references == 1 || {
            let seen = self.seen.entry(Rc::as_ptr(part).cast()).or_default();
            *seen += 1;
            *seen == references
        }
    }
}
