//! One file of the simulated disk: its durable and unsynced sectors and length, and what survives a crash.
//!
//! The crash model:
//! * Each unsynced sector independently keeps its synced content or any later version. A file system journal commit for
//!   another file may have persisted an intermediate version or length.
//! * Length changes reach the disk in order.
//! * A lost truncation also loses later writes beyond it, and may leave zeros to the end of its block, as on XFS.
//! * Data that a failed sync covered stays readable, but no later sync makes it durable, as with the page cache.
//!   A direct read bypasses that cache, so the data that it returns has reached the device, and the next sync covers it.

use super::rng::Rng;
use crate::mem::BLOCK;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The unit that a power cut never tears, in bytes.
pub(super) const SECTOR: usize = 512;

/// Content of a sector; `None` is all zeros.
type Sector = Option<Rc<[u8; SECTOR]>>;

/// A sector's content after one write or truncation.
#[derive(Clone)]
struct Version {
    data: Sector,
    /// The sequence number of that change.
    seq: u64,
    /// A sync that covered it failed; no later one will make it durable.
    abandoned: bool,
    /// A truncation removed the sector. If that survives, no older version does.
    is_truncation: bool,
}

/// A change of the length.
#[derive(Clone, Copy)]
struct LengthChange {
    seq: u64,
    bytes: u64,
    is_truncation: bool,
}

#[derive(Default)]
pub(super) struct FileData {
    durable: BTreeMap<u64, Sector>,
    /// The sequence number of the change that a synchronous write made durable, by sector. A sync that was submitted
    /// earlier must not overwrite it.
    synced_by_write: BTreeMap<u64, u64>,
    /// How many syncs were submitted, and the number of the latest that has completed. Syncs can overtake each other.
    sync_count: u64,
    last_completed_sync: u64,
    /// Versions since the last sync of each sector that has some, oldest first; the last is what readers see.
    volatile: BTreeMap<u64, Vec<Version>>,
    pub(super) len: u64,
    durable_len: u64,
    /// Changes of the length since the last sync, oldest first.
    lengths: Vec<LengthChange>,
    /// Sectors with a latent error.
    pub(super) latent: BTreeSet<u64>,
}

/// A snapshot of what a sync makes durable, taken when it is submitted.
pub(super) struct SyncSnapshot {
    number: u64,
    sectors: Vec<(u64, u64, Sector)>,
    len: u64,
    /// The last change of the length that is covered.
    lengths_upto: u64,
}

impl FileData {
    fn sector(&self, index: u64) -> Sector {
        match self.volatile.get(&index).and_then(|versions| versions.last()) {
            Some(version) => version.data.clone(),
            None => self.durable.get(&index).cloned().flatten(),
        }
    }

    fn put(&mut self, index: u64, bytes: &[u8; SECTOR], seq: u64) {
        let is_zero = *bytes == [0; SECTOR];
        if is_zero && !self.volatile.contains_key(&index) && !self.durable.contains_key(&index) {
            return;
        }
        let data = (!is_zero).then(|| Rc::new(*bytes));
        self.latent.remove(&index);
        self.volatile.entry(index).or_default().push(Version { data, seq, abandoned: false, is_truncation: false });
    }

    /// Writes the sectors for which `keep` returns true.
    pub(super) fn write(&mut self, at: u64, bytes: &[u8], seq: u64, mut keep: impl FnMut() -> bool) {
        let mut done = 0;
        while done < bytes.len() {
            let at = at + done as u64;
            let (index, skip) = (at / SECTOR as u64, (at % SECTOR as u64) as usize);
            let count = (SECTOR - skip).min(bytes.len() - done);
            let piece = &bytes[done..done + count];
            done += count;
            if !keep() {
                continue;
            }
            if let Ok(whole) = piece.try_into() {
                self.put(index, whole, seq);
                continue;
            }
            let mut sector = self.sector(index).map_or([0; SECTOR], |data| *data);
            sector[skip..skip + count].copy_from_slice(piece);
            self.put(index, &sector, seq);
        }
        self.grow(at + bytes.len() as u64, seq);
    }

    /// Makes the file at least `end` bytes long.
    pub(super) fn grow(&mut self, end: u64, seq: u64) {
        if end > self.len {
            self.len = end;
            self.lengths.push(LengthChange { seq, bytes: end, is_truncation: false });
        }
    }

    /// Undoes the growth from write `seq`, back to `len` bytes.
    pub(super) fn forget_growth(&mut self, len: u64, seq: u64) {
        self.len = len;
        self.lengths.retain(|change| change.seq != seq);
    }

    pub(super) fn read(&self, at: u64, bytes_max: usize) -> Vec<u8> {
        let end = self.len.min(at.saturating_add(bytes_max as u64));
        let mut out = Vec::with_capacity(end.saturating_sub(at) as usize);
        while at + (out.len() as u64) < end {
            let at = at + out.len() as u64;
            let (index, skip) = (at / SECTOR as u64, (at % SECTOR as u64) as usize);
            let count = (SECTOR - skip).min((end - at) as usize);
            match self.sector(index) {
                Some(data) => out.extend_from_slice(&data[skip..skip + count]),
                None => out.resize(out.len() + count, 0),
            }
        }
        out
    }

    pub(super) fn set_len(&mut self, len: u64, seq: u64) {
        if len >= self.len {
            return self.grow(len, seq);
        }

        let tail = (SECTOR as u64 - len % SECTOR as u64) % SECTOR as u64;
        let truncated_in_sector = tail.min(self.len - len) as usize;
        self.write(len, &[0; SECTOR][..truncated_in_sector], seq, || true);

        let first = len.div_ceil(SECTOR as u64);
        let gone: BTreeSet<u64> =
            self.durable.range(first..).map(|e| *e.0).chain(self.volatile.range(first..).map(|e| *e.0)).collect();
        // XFS zeroes the rest of the block before it truncates, and the zeros survive even if the truncation is lost.
        let zeroed = len.next_multiple_of(BLOCK as u64) / SECTOR as u64;
        for index in gone {
            if index < zeroed {
                self.put(index, &[0; SECTOR], seq);
            }
            let truncation = Version { data: None, seq, abandoned: false, is_truncation: true };
            self.volatile.entry(index).or_default().push(truncation);
        }

        self.len = len;
        self.lengths.push(LengthChange { seq, bytes: len, is_truncation: true });
    }

    pub(super) fn sync_snapshot(&mut self) -> SyncSnapshot {
        self.sync_count += 1;
        let last = self.volatile.iter().filter_map(|(index, versions)| Some((*index, versions.last()?)));
        let live = last.filter(|(_, version)| !version.abandoned);
        let sectors = live.map(|(index, version)| (index, version.seq, version.data.clone())).collect();
        let lengths_upto = self.lengths.last().map_or(0, |change| change.seq);
        SyncSnapshot { number: self.sync_count, sectors, len: self.len, lengths_upto }
    }

    pub(super) fn sync(&mut self, snapshot: SyncSnapshot) {
        if snapshot.number < self.last_completed_sync {
            return;
        }
        self.last_completed_sync = snapshot.number;
        for (index, seq, data) in snapshot.sectors {
            if self.synced_by_write.get(&index).is_some_and(|newer| *newer > seq) {
                continue;
            }
            self.synced_by_write.remove(&index);
            self.durable.insert(index, data);
            if let Some(versions) = self.volatile.get_mut(&index) {
                versions.retain(|version| version.seq > seq);
            }
        }
        self.volatile.retain(|_, versions| !versions.is_empty());

        // A sync that completed meanwhile may have made a later length durable.
        if self.lengths.first().is_some_and(|change| change.seq <= snapshot.lengths_upto) {
            self.lengths.retain(|change| change.seq > snapshot.lengths_upto);
            self.durable_len = snapshot.len;
        }
    }

    /// Makes the last version of the sectors in `at..at + len` durable, and the file length too if that is needed to
    /// read them.
    pub(super) fn sync_range(&mut self, at: u64, len: u64) {
        let end = at + len;
        for index in at / SECTOR as u64..end.div_ceil(SECTOR as u64) {
            let Some(last) = self.volatile.get(&index).and_then(|versions| versions.last()) else { continue };
            if !last.abandoned {
                let (data, seq) = (last.data.clone(), last.seq);
                self.durable.insert(index, data);
                self.synced_by_write.insert(index, seq);
                self.volatile.remove(&index);
            }
        }

        // Even if the durable length covers these sectors, an unsynced truncation since then would remove them.
        if end > self.durable_len || self.lengths.iter().any(|change| end > change.bytes) {
            self.durable_len = self.len;
            self.lengths.clear();
        }
    }

    /// A sync of a direct file failed. There are no dirty pages: some of the writes are lost from the device at once,
    /// as reads then show, and the others stay unsynced.
    pub(super) fn sync_failed_direct(&mut self, snapshot: &SyncSnapshot, rng: &mut Rng) {
        for (index, seq, _) in &snapshot.sectors {
            if rng.coin()
                && let Some(versions) = self.volatile.get_mut(index)
            {
                versions.retain(|version| version.seq > *seq || version.is_truncation);
            }
        }
        self.volatile.retain(|_, versions| !versions.is_empty());
    }

    /// A sync of a buffered file failed.
    pub(super) fn sync_failed(&mut self, snapshot: &SyncSnapshot) {
        for (index, seq, _) in &snapshot.sectors {
            let versions = self.volatile.get_mut(index).into_iter().flatten();
            versions.filter(|version| version.seq <= *seq).for_each(|version| version.abandoned = true);
        }
    }

    /// A direct read has returned `at..at + len`. Whatever a failed sync covered there has reached the device after all.
    pub(super) fn record_direct_read(&mut self, at: u64, len: u64) {
        let sectors = at / SECTOR as u64..(at + len).div_ceil(SECTOR as u64);
        for last in self.volatile.range_mut(sectors).filter_map(|(_, versions)| versions.last_mut()) {
            last.abandoned = false;
        }
    }

    /// Flips one bit, both on the device and in the cache.
    pub(super) fn flip_bit(&mut self, at: u64, bit: u8) {
        let (index, skip) = (at / SECTOR as u64, (at % SECTOR as u64) as usize);
        let flip = |sector: &Sector| {
            let mut bytes = sector.as_ref().map_or([0; SECTOR], |data| **data);
            bytes[skip] ^= 1 << bit;
            Some(Rc::new(bytes))
        };
        let durable = self.durable.get(&index).cloned().flatten();
        self.durable.insert(index, flip(&durable));
        for version in self.volatile.get_mut(&index).into_iter().flatten() {
            version.data = flip(&version.data);
        }
    }

    /// The length after the first `kept` changes of it.
    fn length_after(&self, kept: usize) -> u64 {
        kept.checked_sub(1).and_then(|last| self.lengths.get(last)).map_or(self.durable_len, |change| change.bytes)
    }

    /// A sector's possible contents if exactly the first `kept` length changes survive: the content without any write,
    /// and the versions that may have replaced it.
    fn outcomes_of(&self, index: u64, kept: usize) -> (Sector, Vec<&Version>) {
        let versions = self.volatile.get(&index).map_or(&[][..], Vec::as_slice);
        let survives = |seq: u64| self.lengths[..kept].iter().any(|change| change.seq == seq);
        let lost = |seq: u64| self.lengths[kept..].iter().any(|change| change.seq == seq && change.is_truncation);
        let end =
            versions.iter().position(|version| version.is_truncation && lost(version.seq)).unwrap_or(versions.len());
        match versions[..end].iter().rposition(|version| version.is_truncation && survives(version.seq)) {
            Some(truncation) => (None, versions[truncation + 1..end].iter().collect()),
            None => {
                let written = versions[..end].iter().filter(|version| !version.is_truncation).collect();
                (self.durable.get(&index).cloned().flatten(), written)
            }
        }
    }

    /// Simulates a power failure.
    pub(super) fn crash(&mut self, rng: &mut Rng) {
        let kept = match rng.below(3) {
            0 => 0,
            1 => self.lengths.len(),
            _ => rng.below(self.lengths.len() as u64 + 1) as usize,
        };

        // Sometimes all writes are kept or lost. Usually each sector is independent, and favours its last version.
        let mode = rng.below(4);
        let indexes: Vec<u64> = self.volatile.keys().copied().collect();
        for index in indexes {
            let (base, versions) = self.outcomes_of(index, kept);
            let keeps = mode == 0 || (mode > 1 && rng.coin());
            let chosen = match versions.last() {
                Some(last) if keeps && (mode == 0 || rng.coin()) => last.data.clone(),
                Some(_) if keeps => versions[rng.below(versions.len() as u64) as usize].data.clone(),
                _ => base,
            };
            self.durable.insert(index, chosen);
        }

        self.len = self.length_after(kept);
        self.durable_len = self.len;
        self.volatile.clear();
        self.synced_by_write.clear();
        self.lengths.clear();
        self.durable.split_off(&self.len.div_ceil(SECTOR as u64));
    }

    /// Checks that a crash now could leave exactly `bytes`.
    pub(super) fn allows(&self, bytes: &[u8]) -> Result<(), String> {
        let mut why = format!("{} bytes; it had {} at the last sync", bytes.len(), self.durable_len);
        why.extend(self.lengths.iter().map(|change| format!(", then {}", change.bytes)));
        for kept in (0..=self.lengths.len()).filter(|kept| self.length_after(*kept) == bytes.len() as u64) {
            let wrong = bytes.chunks(SECTOR).enumerate().find(|(index, seen)| !self.allows_sector(*index, seen, kept));
            match wrong {
                None => return Ok(()),
                Some((index, seen)) => {
                    why = format!("sector {index} of {} bytes begins {:?}", bytes.len(), &seen[..4.min(seen.len())])
                }
            }
        }
        Err(why)
    }

    fn allows_sector(&self, index: usize, seen: &[u8], kept: usize) -> bool {
        let fits = |data: &Sector| match data {
            Some(data) => data[..seen.len()] == *seen,
            None => seen.iter().all(|byte| *byte == 0),
        };
        let (base, versions) = self.outcomes_of(index as u64, kept);
        fits(&base) || versions.iter().any(|version| fits(&version.data))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn file_with(durable: &[u8], then: impl Fn(&mut FileData)) -> FileData {
        let mut file = FileData::default();
        file.write(0, durable, 1, || true);
        let snapshot = file.sync_snapshot();
        file.sync(snapshot);
        then(&mut file);
        file
    }

    /// Every outcome that crashes with many seeds lead to.
    fn outcomes(durable: &[u8], then: impl Fn(&mut FileData)) -> BTreeSet<Vec<u8>> {
        (0..400)
            .map(|seed| {
                let mut file = file_with(durable, &then);
                file.crash(&mut Rng::new(seed));
                file.read(0, 1 << 20)
            })
            .collect()
    }

    #[test]
    fn synced_bytes_survive_every_crash() {
        assert_eq!(outcomes(b"safe", |_| ()), BTreeSet::from([b"safe".to_vec()]));
    }

    #[test]
    fn a_synchronous_write_makes_only_its_own_sectors_durable() {
        let got = outcomes(&[b'o'; 2 * SECTOR], |file| {
            file.write(0, &[b'n'; 2 * SECTOR], 2, || true);
            file.sync_range(0, SECTOR as u64);
        });
        let halves: BTreeSet<_> = got.iter().map(|bytes| (bytes[0], bytes[SECTOR])).collect();
        assert_eq!(halves, BTreeSet::from([(b'n', b'o'), (b'n', b'n')]));
        let longer = outcomes(b"a", |file| {
            file.write(0, &[b'n'; SECTOR], 2, || true);
            file.sync_range(0, SECTOR as u64);
        });
        assert_eq!(longer, BTreeSet::from([vec![b'n'; SECTOR]]), "the length that is needed to read it");
    }

    #[test]
    fn a_sync_that_was_submitted_before_does_not_undo_a_synced_write() {
        let got = outcomes(b"a", |file| {
            file.write(0, b"b", 2, || true);
            let snapshot = file.sync_snapshot();
            file.write(0, b"c", 3, || true);
            file.sync_range(0, 1);
            file.sync(snapshot);
            assert_eq!(file.read(0, 1), b"c");
        });
        assert_eq!(got, BTreeSet::from([b"c".to_vec()]));
    }

    #[test]
    fn no_earlier_length_cuts_off_a_synchronous_write() {
        let write = |file: &mut FileData| {
            file.write(BLOCK as u64, &[b'n'; BLOCK], 3, || true);
            file.sync_range(BLOCK as u64, BLOCK as u64);
        };
        let expected = BTreeSet::from([[[b'o'; BLOCK], [b'n'; BLOCK]].concat()]);

        let after_truncation = outcomes(&[b'o'; 2 * BLOCK], |file| {
            file.set_len(BLOCK as u64, 2);
            write(file);
        });
        assert_eq!(after_truncation, expected);

        let during_sync = outcomes(&[b'o'; BLOCK], |file| {
            let snapshot = file.sync_snapshot();
            write(file);
            file.sync(snapshot);
        });
        assert_eq!(during_sync, expected);
    }

    #[test]
    fn unsynced_sectors_survive_independently() {
        let got = outcomes(&[b'o'; 2 * SECTOR], |file| file.write(0, &[b'n'; 2 * SECTOR], 2, || true));
        let halves: BTreeSet<_> = got.iter().map(|bytes| (bytes[0], bytes[SECTOR])).collect();
        assert_eq!(halves, BTreeSet::from([(b'o', b'o'), (b'o', b'n'), (b'n', b'o'), (b'n', b'n')]));
        assert!(got.iter().all(|bytes| bytes[..SECTOR].iter().all(|byte| *byte == bytes[0])), "no torn sector");
    }

    #[test]
    fn a_write_after_the_sync_was_submitted_is_not_covered() {
        let got = outcomes(b"a", |file| {
            file.write(0, b"b", 2, || true);
            let snapshot = file.sync_snapshot();
            file.write(0, b"c", 3, || true);
            file.sync(snapshot);
        });
        assert_eq!(got, BTreeSet::from([b"b".to_vec(), b"c".to_vec()]));
    }

    #[test]
    fn a_sync_that_was_overtaken_undoes_nothing() {
        let got = outcomes(b"a", |file| {
            file.write(0, b"b", 2, || true);
            let earlier = file.sync_snapshot();
            file.write(0, b"c", 3, || true);
            let later = file.sync_snapshot();
            [later, earlier].into_iter().for_each(|snapshot| file.sync(snapshot));
        });
        assert_eq!(got, BTreeSet::from([b"c".to_vec()]));
    }

    #[test]
    fn a_sync_after_a_failed_one_covers_nothing_old() {
        let got = outcomes(b"a", |file| {
            file.write(0, b"b", 2, || true);
            let failed = file.sync_snapshot();
            file.sync_failed(&failed);
            assert_eq!(file.read(0, 1), b"b", "still readable");
            let snapshot = file.sync_snapshot();
            file.sync(snapshot);
        });
        assert_eq!(got, BTreeSet::from([b"a".to_vec(), b"b".to_vec()]));
    }

    #[test]
    fn truncation_at_a_block_is_whole_or_did_not_happen() {
        let long = [b'x'; 3 * BLOCK];
        let got = outcomes(&long, |file| file.set_len(BLOCK as u64, 2));
        assert_eq!(got, BTreeSet::from([long.to_vec(), long[..BLOCK].to_vec()]));
    }

    /// XFS behaves like this after a real power failure.
    #[test]
    fn a_lost_truncation_may_leave_zeros_up_to_its_block() {
        let long = [b'x'; 2 * BLOCK];
        let got = outcomes(&long, |file| file.set_len((BLOCK - SECTOR) as u64, 2));
        let mut zeroed = long.to_vec();
        zeroed[BLOCK - SECTOR..BLOCK].fill(0);
        assert_eq!(got, BTreeSet::from([long.to_vec(), zeroed, long[..BLOCK - SECTOR].to_vec()]));
    }

    #[test]
    fn any_length_and_version_since_the_sync_may_survive() {
        let got = outcomes(b"a", |file| {
            file.write(0, b"bb", 2, || true);
            file.write(0, b"ccc", 3, || true);
        });
        for expected in ["a", "b", "c", "bb", "cc", "a\0", "a\0\0", "bb\0", "ccc"] {
            assert!(got.contains(expected.as_bytes()), "{expected:?} is missing in {got:?}");
        }
        assert_eq!(got.len(), 9, "{got:?}");
    }

    #[test]
    fn a_truncated_and_regrown_file_is_zeroed_or_unchanged() {
        let got = outcomes(&[b'x'; 2 * SECTOR], |file| {
            file.set_len(0, 2);
            file.grow(2 * SECTOR as u64, 3);
        });
        assert_eq!(got, BTreeSet::from([vec![b'x'; 2 * SECTOR], Vec::new(), vec![0; 2 * SECTOR]]));
    }

    /// `crash` and `allows` implement the same model.
    #[test]
    fn every_crash_is_allowed_and_nothing_else_is() {
        let then = |file: &mut FileData| {
            file.write(SECTOR as u64 - 2, b"1234", 2, || true);
            file.set_len(SECTOR as u64 + 1, 3);
            file.write(3 * SECTOR as u64, b"far", 4, || true);
        };
        let file = file_with(&[b'o'; SECTOR], then);
        for bytes in outcomes(&[b'o'; SECTOR], then) {
            assert_eq!(file.allows(&bytes), Ok(()));
        }
        assert!(file.allows(&[b'n'; SECTOR]).is_err(), "bytes that were never there");
        assert!(file.allows(&[b'o'; SECTOR - 1]).is_err(), "a length that it never had");
    }

    #[test]
    fn truncated_data_does_not_reappear_when_the_file_grows() {
        let mut file = file_with(&[b'x'; 2 * SECTOR], |_| ());
        file.set_len(10, 2);
        file.set_len(2 * SECTOR as u64, 3);
        assert!(file.read(10, 2 * SECTOR).iter().all(|byte| *byte == 0));
    }
}
