//! Rejects files that a newer release wrote. Mistaking one for corrupt would replace or remove it, and lose whatever
//! only it records.
//!
//! Indexes, snapshots and identity files are not checked: they are rebuilt from the log.

use super::envelope;
use super::journal::block::Link;
use super::journal::block_index::BlockIndex;
use super::journal::live_records;
use crate::log::disk::names;
use crate::log::limits::BLOCK_BYTES;
use std::io;
use std::path::Path;

/// Fails if `file`, the content of `path`, has a format version that this release does not know. Corruption is not an
/// error here.
///
/// The first block of a journal is enough to recognize one that a newer release has created.
pub fn check_version(path: &Path, file: &[u8]) -> io::Result<()> {
    if path.as_os_str().as_encoded_bytes().ends_with(names::JOURNAL.as_bytes()) {
        let is_link = Link::decode(file).is_some();
        return if is_link { Ok(()) } else { check_journal_version(path, &BlockIndex::of(file)) };
    }

    // Some files have a second copy at a block boundary.
    let mut copies = (0..file.len()).step_by(BLOCK_BYTES as usize);
    reject(path, copies.find_map(|at| envelope::newer_version(&file[at..])), "Start that release instead")
}

pub(crate) fn check_journal_version(path: &Path, file: &BlockIndex) -> io::Result<()> {
    let remedy = "It may hold acknowledged records: start that release and stop it cleanly, which empties the journal. \
                  If no newer release has run here, the file is corrupt";
    reject(path, live_records::unknown_version(file), remedy)
}

fn reject(path: &Path, unknown_version: Option<u16>, remedy: &str) -> io::Result<()> {
    let Some(version) = unknown_version else { return Ok(()) };
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let message =
        format!("{name} has the unknown format version {version}, so a newer release of Ringlog wrote it. {remedy}");
    Err(io::Error::new(io::ErrorKind::InvalidData, message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use envelope::Kind;

    fn is_rejected(file: &[u8]) -> bool {
        check_version(Path::new("file"), file).is_err()
    }

    #[test]
    fn an_intact_copy_of_a_newer_version_is_rejected() {
        for kind in Kind::ALL {
            let mut file = envelope::encode(kind, b"payload");
            assert!(!is_rejected(&file));

            envelope::set_version(&mut file, kind.version() + 1);
            assert!(is_rejected(&file));
            assert!(is_rejected(&[&[0xff; BLOCK_BYTES as usize][..], &file].concat()), "after a corrupt copy");
        }
    }

    #[test]
    fn a_flipped_bit_is_not_a_newer_version() {
        let file = envelope::encode(Kind::Copy, b"payload");
        for bit in 0..file.len() * 8 {
            let mut corrupt = file.clone();
            corrupt[bit / 8] ^= 1 << (bit % 8);
            assert!(!is_rejected(&corrupt), "bit {bit}");
        }
    }
}
