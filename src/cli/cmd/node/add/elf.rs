//! What a program needs of a machine, read from its ELF file.

use std::fmt;

const MAGIC: &[u8] = b"\x7fELF";
/// After the magic number: 64 bits, little-endian.
const LAYOUT: &[u8] = &[2, 1];
/// The type of the segment with the path of the loader.
const PT_INTERP: usize = 3;
/// The type of the section that lists the needed versions of libraries.
const SHT_GNU_VERNEED: usize = 0x6fff_fffe;
/// The flag of a version without which the program starts, too.
const VER_FLG_WEAK: usize = 2;

/// A version of glibc.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Glibc(u32, u32);

impl Glibc {
    /// Reads `2.34` or `2.2.5`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split('.').map(str::parse);
        Some(Self(numbers.next()?.ok()?, numbers.next()?.ok()?))
    }
}

impl fmt::Display for Glibc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

/// What is unknown, or not needed, is `None`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Needs {
    /// As `uname` calls it.
    pub(super) architecture: Option<&'static str>,
    /// The path of the dynamic loader.
    pub(super) loader: Option<String>,
    pub(super) glibc: Option<Glibc>,
}

impl Needs {
    /// `None` if this is no ELF file, or one that is cut off.
    pub(super) fn of(file: &[u8]) -> Option<Self> {
        if !file.strip_prefix(MAGIC)?.starts_with(LAYOUT) {
            return Some(Self::default());
        }
        let file = Part(file);
        let architecture = match file.number(18, 2)? {
            62 => Some("x86_64"),
            183 => Some("aarch64"),
            _ => None,
        };
        let loader = match of_type(&file.table(32, 54)?, 0, PT_INTERP) {
            Some(segment) => Some(file.text(segment.number(8, 8)?)?.to_owned()),
            None => None,
        };
        let sections = file.table(40, 58)?;
        let glibc = match of_type(&sections, 4, SHT_GNU_VERNEED) {
            Some(section) => {
                let content = |section: Part| file.after(section.number(24, 8)?);
                let names = *sections.get(section.number(40, 4)?)?;
                let versions = versions(content(section)?, content(names)?)?.into_iter();
                let of_glibc = |name: &str| Glibc::parse(name.strip_prefix("GLIBC_")?);
                versions.filter_map(of_glibc).max()
            }
            None => None,
        };
        Some(Self {
            architecture,
            loader,
            glibc,
        })
    }
}

/// The first entry of a table that has this type at the offset `at`.
fn of_type<'a>(table: &[Part<'a>], at: usize, kind: usize) -> Option<Part<'a>> {
    let mut entries = table.iter().copied();
    entries.find(|entry| entry.number(at, 4) == Some(kind))
}

/// The names of the versions of all libraries without which the program does not start.
fn versions<'a>(libraries: Part<'_>, names: Part<'a>) -> Option<Vec<&'a str>> {
    let mut found = Vec::new();
    for library in libraries.chain()? {
        for version in library.after(library.number(8, 4)?)?.chain()? {
            if version.number(4, 2)? & VER_FLG_WEAK == 0 {
                found.push(names.text(version.number(8, 4)?)?);
            }
        }
    }
    Some(found)
}

/// A file from some offset on. Whatever is beyond its end is `None`.
#[derive(Clone, Copy)]
struct Part<'a>(&'a [u8]);

impl<'a> Part<'a> {
    fn after(self, offset: usize) -> Option<Self> {
        self.0.get(offset..).map(Self)
    }

    fn number(self, at: usize, len: usize) -> Option<usize> {
        let mut bytes = [0; 8];
        bytes[..len].copy_from_slice(self.after(at)?.0.get(..len)?);
        u64::from_le_bytes(bytes).try_into().ok()
    }

    fn text(self, at: usize) -> Option<&'a str> {
        let text = std::ffi::CStr::from_bytes_until_nul(self.after(at)?.0);
        text.ok()?.to_str().ok()
    }

    /// The entries of a table. The header has its offset at `offset_at`, and the size and number of
    /// the entries at `size_at`.
    fn table(self, offset_at: usize, size_at: usize) -> Option<Vec<Self>> {
        let start = self.after(self.number(offset_at, 8)?)?;
        let (size, count) = (self.number(size_at, 2)?, self.number(size_at + 2, 2)?);
        let entry = |n: usize| start.0.get(n * size..(n + 1) * size).map(Self);
        (0..count).map(entry).collect()
    }

    /// The entries of a list in which each ends with the distance to the next one.
    fn chain(mut self) -> Option<Vec<Self>> {
        let mut entries = vec![self];
        while let next @ 1.. = self.number(12, 4)? {
            self = self.after(next)?;
            entries.push(self);
        }
        Some(entries)
    }
}
