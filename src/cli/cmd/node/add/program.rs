//! The program to install.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use sha2::{Digest, Sha256};

use super::elf::Needs;
use super::place::PACKAGED;

const GZIP_MAGIC: &[u8] = b"\x1f\x8b";

#[derive(Debug, thiserror::Error)]
pub(super) enum ProgramError {
    #[error("the path of this program is unknown: {0}")]
    OwnPath(io::Error),
    #[error("`{0}`: {1}")]
    Read(PathBuf, io::Error),
    #[error("`{0}` is not a tarball of Tumen: it lacks {PACKAGED}")]
    OtherArchive(PathBuf),
    #[error("`{0}` is neither a whole program for Linux nor a tarball of Tumen")]
    NoProgram(PathBuf),
}

#[derive(Default)]
pub(super) struct Program {
    pub(super) path: PathBuf,
    /// Whether the user has named it.
    pub(super) is_given: bool,
    pub(super) content: Vec<u8>,
    pub(super) hash: String,
    pub(super) needs: Needs,
}

impl Program {
    /// Reads a program or the one in a tarball; without a path, this one.
    pub(super) fn read(given: Option<&Path>) -> Result<Self, ProgramError> {
        let path = match given {
            Some(path) => path.to_owned(),
            None => std::env::current_exe().map_err(ProgramError::OwnPath)?,
        };
        let unreadable = |error| ProgramError::Read(path.clone(), error);
        let mut content = std::fs::read(&path).map_err(unreadable)?;
        if content.starts_with(GZIP_MAGIC) {
            let found = unpack(&content).map_err(unreadable)?;
            content = found.ok_or_else(|| ProgramError::OtherArchive(path.clone()))?;
        }
        let of_script = || content.starts_with(b"#!").then(Needs::default);
        let Some(needs) = Needs::of(&content).or_else(of_script) else {
            return Err(ProgramError::NoProgram(path));
        };
        let hash = Sha256::digest(&content);
        Ok(Self {
            path,
            is_given: given.is_some(),
            content,
            hash: hash.iter().map(|b| format!("{b:02x}")).collect(),
            needs,
        })
    }
}

/// The program in a tarball.
fn unpack(tarball: &[u8]) -> io::Result<Option<Vec<u8>>> {
    for entry in tar::Archive::new(GzDecoder::new(tarball)).entries()? {
        let mut entry = entry?;
        if Path::new("/").join(entry.path()?) == Path::new(PACKAGED) {
            let mut content = Vec::new();
            entry.read_to_end(&mut content)?;
            return Ok(Some(content));
        }
    }
    Ok(None)
}
