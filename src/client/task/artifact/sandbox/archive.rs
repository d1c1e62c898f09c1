//! Recognises archives and reads their entries.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use bzip2::read::MultiBzDecoder;
use flate2::read::MultiGzDecoder;
use lzma_rust2::XzReader;
use zip::ZipArchive;

use super::unpack::Unpacker;
use super::zstd::MultiZstdDecoder;
use crate::task::artifact::request::Failure;
use tumen_model::job::artifact::ArchiveChoice;

/// The type of an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Archive {
    Tar(Compression),
    Zip,
    /// A compressed file, which gets this name.
    Single(Compression, String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Compression {
    None,
    Gzip,
    Bzip2,
    Xz,
    Zstd,
}

use Compression::{Bzip2, Gzip, Xz, Zstd};

const TARS: [(&str, Compression); 9] = [
    ("tar", Compression::None),
    ("tar.gz", Gzip),
    ("tgz", Gzip),
    ("tar.bz2", Bzip2),
    ("tbz2", Bzip2),
    ("tar.xz", Xz),
    ("txz", Xz),
    ("tar.zst", Zstd),
    ("tzst", Zstd),
];
const SINGLES: [(&str, Compression); 4] = [("gz", Gzip), ("bz2", Bzip2), ("xz", Xz), ("zst", Zstd)];

impl Archive {
    /// The type of the file `name`; `None` if it is not unpacked.
    pub(super) fn of(choice: &ArchiveChoice, name: &str) -> Result<Option<Self>, String> {
        match choice {
            ArchiveChoice::Never => Ok(None),
            ArchiveChoice::Always(kind) => match Self::by_ending(&format!("{name}.{kind}")) {
                // The name may have the ending already.
                Some(_) if name.ends_with(&format!(".{kind}")) => Ok(Self::by_ending(name)),
                Some(archive) => Ok(Some(archive)),
                None => Err(format!("archives of the type {kind:?} cannot be unpacked")),
            },
            ArchiveChoice::ByName => Ok(Self::by_ending(name)),
        }
    }

    fn by_ending(name: &str) -> Option<Self> {
        let stem = |ending: &str| name.strip_suffix(ending)?.strip_suffix('.');
        if stem("zip").is_some() {
            return Some(Self::Zip);
        }
        if let Some((_, compression)) = TARS.iter().find(|(ending, _)| stem(ending).is_some()) {
            return Some(Self::Tar(*compression));
        }
        let mut singles = SINGLES.into_iter();
        singles.find_map(|(ending, c)| Some(Self::Single(c, stem(ending)?.to_string())))
    }
}

/// Unpacks `file`.
pub(super) fn unpack(archive: &Archive, file: &Path, to: &mut Unpacker) -> Result<(), Failure> {
    let failed = |error: io::Error| format!("it cannot be unpacked: {error}");
    let reader = BufReader::new(File::open(file).map_err(failed)?);
    match archive {
        Archive::Tar(compression) => {
            let reader = decompress(*compression, reader);
            unpack_tar(reader, to)
        }
        Archive::Zip => unpack_zip(reader, to),
        Archive::Single(compression, name) => {
            let mut reader = decompress(*compression, reader);
            Ok(to.file(Path::new(name), 0o644, &mut reader)?)
        }
    }
}

fn decompress(compression: Compression, from: impl BufRead + 'static) -> Box<dyn Read> {
    match compression {
        Compression::None => Box::new(from),
        Gzip => Box::new(MultiGzDecoder::new(from)),
        Bzip2 => Box::new(MultiBzDecoder::new(from)),
        Xz => Box::new(XzReader::new(from, true)),
        Zstd => Box::new(MultiZstdDecoder::new(from)),
    }
}

fn unpack_tar(from: impl Read, to: &mut Unpacker) -> Result<(), Failure> {
    let failed = |error: io::Error| format!("it is not a valid tar archive: {error}");
    let mut archive = tar::Archive::new(from);
    for entry in archive.entries().map_err(failed)? {
        let mut entry = entry.map_err(failed)?;
        let path = entry.path().map_err(failed)?.into_owned();
        let target = entry.link_name().map_err(failed)?.map(|t| t.into_owned());
        let mode = entry.header().mode().unwrap_or(0o644);
        let kind = entry.header().entry_type();
        match target {
            Some(target) if kind.is_symlink() => to.link(&path, &target)?,
            Some(target) if kind.is_hard_link() => to.hard_link(&path, &target)?,
            _ if kind.is_dir() => to.dir(&path)?,
            _ if kind.is_file() || kind.is_gnu_sparse() => to.file(&path, mode, &mut entry)?,
            // Comments about the archive, as Git writes them.
            _ if kind.is_pax_global_extensions() => {}
            _ => {
                let message = format!("{} is neither a file nor a directory", path.display());
                return Err(message.into());
            }
        }
    }
    Ok(())
}

fn unpack_zip(from: BufReader<File>, to: &mut Unpacker) -> Result<(), Failure> {
    let failed = |error: zip::result::ZipError| format!("it is not a valid zip archive: {error}");
    let mut archive = ZipArchive::new(from).map_err(failed)?;
    for index in 0..archive.len() {
        let mut entry = archive.by_index(index).map_err(failed)?;
        let path = Path::new(&*entry.name().map_err(failed)?).to_owned();
        if entry.is_dir() {
            to.dir(&path)?;
        } else if entry.is_symlink() {
            let mut target = String::new();
            let read = entry.by_ref().take(4096).read_to_string(&mut target);
            read.map_err(|error| format!("it cannot be unpacked: {error}"))?;
            to.link(&path, Path::new(&target))?;
        } else {
            let mode = entry.unix_mode().unwrap_or(0o644);
            to.file(&path, mode, &mut entry)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn archives_are_recognised_by_name_or_option() {
        let by_name = |name| Archive::of(&ArchiveChoice::ByName, name).unwrap();
        assert_eq!(by_name("a.tar.gz"), Some(Archive::Tar(Gzip)));
        assert_eq!(by_name("a.tzst"), Some(Archive::Tar(Zstd)));
        assert_eq!(by_name("a.zip"), Some(Archive::Zip));
        assert_eq!(
            by_name("a.txt.xz"),
            Some(Archive::Single(Xz, "a.txt".to_string()))
        );
        assert_eq!(by_name("zip"), None);
        let option = |kind: &str, name| Archive::of(&ArchiveChoice::Always(kind.to_string()), name);
        assert_eq!(option("zip", "latest"), Ok(Some(Archive::Zip)));
        assert_eq!(
            option("gz", "a"),
            Ok(Some(Archive::Single(Gzip, "a".to_string())))
        );
        assert_eq!(
            option("gz", "a.gz"),
            Ok(Some(Archive::Single(Gzip, "a".to_string())))
        );
        assert!(option("rar", "a").is_err());
        assert_eq!(Archive::of(&ArchiveChoice::Never, "a.zip"), Ok(None));
    }
}
