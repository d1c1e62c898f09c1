//! Builds a Docker image of this program, so that the demo needs no registry.
//!
//! It contains the program and its shared libraries, nothing else.

use std::io;
use std::path::{Path, PathBuf};

use crate::program::{SELF_EXE, libraries};
use tumen_env::files::archive::{dir_header, file_header};

/// Path of the program in the image.
pub const PROGRAM: &str = "/tumen";

/// Why the image was not built.
#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    #[error("could not read `{}`", .path.display())]
    Read {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("could not list the shared libraries of this program")]
    Libraries(#[source] io::Error),
    #[error("could not write the archive")]
    Write(#[from] io::Error),
    #[error("Docker could not import the image: {0}")]
    Import(String),
}

/// Builds the image's file system as a tar archive.
pub fn archive() -> Result<Vec<u8>, ImageError> {
    let read = |path: &Path| {
        std::fs::read(path).map_err(|source| ImageError::Read {
            path: path.to_owned(),
            source,
        })
    };
    let program = read(Path::new(SELF_EXE))?;
    let mut tar = tar::Builder::new(Vec::with_capacity(program.len() + (8 << 20)));
    tar.append_data(&mut dir_header(0o1777), "tmp", io::empty())?;
    let mut add = |path: &str, content: &[u8]| {
        let path = path.trim_start_matches('/');
        tar.append_data(&mut file_header(0o755, content.len()), path, content)
    };
    add(PROGRAM, &program)?;
    for library in libraries().map_err(ImageError::Libraries)? {
        add(&library.to_string_lossy(), &read(&library)?)?;
    }
    Ok(tar.into_inner()?)
}
