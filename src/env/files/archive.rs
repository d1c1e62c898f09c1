//! Snapshot archives, as `operator snapshot save` writes them, in the layout of Nomad's.
//!
//! A gzipped tar archive of `meta.json` (the snapshot's index, term and servers), `state.bin` (the
//! state) and `SHA256SUMS` (of the other two).

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

const META: &str = "meta.json";
const STATE: &str = "state.bin";
const SUMS: &str = "SHA256SUMS";

/// The maximum unpacked size of an archive, in bytes.
const UNPACKED_MAX: u64 = 4 << 30;

/// A snapshot of a cluster's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Archive {
    pub meta: Meta,
    pub state: Vec<u8>,
}

/// The content of `meta.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Meta {
    pub version: u32,
    /// `<term>-<index>-<milliseconds since the epoch>`
    #[serde(rename = "ID")]
    pub id: String,
    pub index: u64,
    pub term: u64,
    /// Always null, but Nomad's tools require the key.
    pub peers: Option<String>,
    pub configuration: Configuration,
    pub configuration_index: u64,
    /// The length of `state.bin` in bytes.
    pub size: u64,
}

/// The Raft configuration when the snapshot was taken.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Configuration {
    pub servers: Vec<Server>,
}

/// A server of that configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Server {
    /// 0 for a voter, 1 for a non-voter.
    pub suffrage: u8,
    #[serde(rename = "ID")]
    pub id: String,
    pub address: String,
}

/// Why a file is not a valid snapshot archive.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error("it cannot be unpacked: {0}")]
    Unpack(#[from] io::Error),
    #[error("it unpacks to more than {} GiB", UNPACKED_MAX >> 30)]
    TooLarge,
    #[error("it does not contain `{0}`")]
    Missing(&'static str),
    #[error("the checksum of `{0}` does not match")]
    Sum(&'static str),
    #[error("`{META}` cannot be parsed: {0}")]
    Meta(#[from] serde_json::Error),
}

impl Archive {
    /// Writes an archive; returns the file's bytes.
    pub fn pack(meta: &Meta, state: &[u8]) -> io::Result<Vec<u8>> {
        let meta = serde_json::to_vec(meta)?;
        let sums = format!("{}{}", sum_line(META, &meta), sum_line(STATE, state));
        pack_files([(META, &meta[..]), (STATE, state), (SUMS, sums.as_bytes())])
    }

    /// Reads an archive and verifies its checksums.
    pub fn unpack(file: &[u8]) -> Result<Self, ArchiveError> {
        let mut archive = tar::Archive::new(GzDecoder::new(file).take(UNPACKED_MAX + 1));
        let files = read_files(&mut archive);
        let mut rest = archive.into_inner();
        // gzip's own checksum is at the very end.
        let end = io::copy(&mut rest, &mut io::sink());
        if rest.limit() == 0 {
            return Err(ArchiveError::TooLarge);
        }
        let mut files = files?;
        end?;
        let mut take = |name| files.remove(name).ok_or(ArchiveError::Missing(name));
        let sums = take(SUMS)?;
        let sums = String::from_utf8_lossy(&sums);
        let mut verified = |name| {
            let content = take(name)?;
            let expected = sum_line(name, &content);
            let valid = sums.lines().any(|sum| sum == expected.trim_end());
            valid.then_some(content).ok_or(ArchiveError::Sum(name))
        };
        Ok(Self {
            meta: serde_json::from_slice(&verified(META)?)?,
            state: verified(STATE)?,
        })
    }
}

/// Reads the three files that belong to a snapshot; skips all others.
fn read_files(
    archive: &mut tar::Archive<impl Read>,
) -> io::Result<BTreeMap<&'static str, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let name = [META, STATE, SUMS]
            .into_iter()
            .find(|name| path == PathBuf::from(name));
        if let Some(name) = name.filter(|name| !files.contains_key(name)) {
            let mut content = Vec::new();
            entry.read_to_end(&mut content)?;
            files.insert(name, content);
        }
    }
    Ok(files)
}

/// The tar header of a file that root owns.
pub fn file_header(mode: u32, size: usize) -> tar::Header {
    let mut header = tar::Header::new_ustar();
    header.set_mode(mode);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header.set_size(size as u64);
    header
}

/// The tar header of a directory that root owns.
pub fn dir_header(mode: u32) -> tar::Header {
    let mut header = file_header(mode, 0);
    header.set_entry_type(tar::EntryType::Directory);
    header
}

/// Writes a compressed archive with these files; returns its bytes.
pub fn pack_files<'a>(files: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> io::Result<Vec<u8>> {
    let mut tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    for (name, content) in files {
        tar.append_data(&mut file_header(0o600, content.len()), name, content)?;
    }
    tar.into_inner()?.finish()
}

/// A file's line in `SHA256SUMS`.
fn sum_line(name: &str, content: &[u8]) -> String {
    format!("{:x}  {name}\n", Sha256::digest(content))
}

/// The value of the header `Digest` that goes with `body`.
pub fn digest(body: &[u8]) -> String {
    format!("sha-256={}", STANDARD.encode(Sha256::digest(body)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(file: &[u8]) -> String {
        Archive::unpack(file).unwrap_err().to_string()
    }

    #[test]
    fn a_snapshot_of_an_earlier_release_can_be_read() {
        let file = include_bytes!("../../../tests/golden/cluster-v3.snap");
        let archive = Archive::unpack(file).unwrap();
        assert_eq!(archive.state.len() as u64, archive.meta.size);
        // The same content packs to the same tar fields, so earlier releases open it too.
        let headers = |file: &[u8]| {
            let mut tar = tar::Archive::new(GzDecoder::new(file));
            let entries = tar.entries().unwrap().map(|entry| {
                let entry = entry.unwrap();
                let header = entry.header();
                let path = entry.path().unwrap().into_owned();
                let format = header.as_ustar().is_some();
                (path, format, header.entry_type(), header.mode().unwrap())
            });
            entries.collect::<Vec<_>>()
        };
        let packed = Archive::pack(&archive.meta, &archive.state).unwrap();
        assert_eq!(headers(&packed), headers(file));
    }

    #[test]
    fn a_state_is_unpacked_and_damage_is_detected() {
        let meta = Meta {
            version: 1,
            id: "2-9-1".to_owned(),
            index: 9,
            ..Meta::default()
        };
        let state: Vec<u8> = (0..9_000u32).map(|n| (n * n / 8) as u8).collect();
        let file = Archive::pack(&meta, &state).unwrap();
        let archive = Archive::unpack(&file).unwrap();
        assert_eq!((&archive.meta, &archive.state), (&meta, &state));
        for at in (0..file.len()).step_by(97) {
            assert!(Archive::unpack(&file[..at]).is_err(), "cut at {at}");
            let mut broken = file.clone();
            broken[at] ^= 0x10;
            // A few bits of the gzip header have no effect.
            let read = Archive::unpack(&broken).ok();
            assert!(read.is_none_or(|read| read == archive), "flipped at {at}");
        }

        let sums = sum_line(META, b"other");
        let wrong_sum = pack_files([(META, &b"{}"[..]), (SUMS, sums.as_bytes())]).unwrap();
        assert_eq!(
            error(&wrong_sum),
            "the checksum of `meta.json` does not match"
        );
        let meta = serde_json::to_vec(&meta).unwrap();
        let sums = sum_line(META, &meta);
        let no_state = pack_files([(META, &meta[..]), (SUMS, sums.as_bytes())]).unwrap();
        assert_eq!(error(&no_state), "it does not contain `state.bin`");
    }
}
