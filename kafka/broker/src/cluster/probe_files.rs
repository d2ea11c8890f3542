//! A broker's side of its log directories' [generations](crate::controller::generations): counters by which the
//! controller detects a directory that was restored from an old copy. The [watchdog](super::health)'s periodic test
//! write stores the counter in the directory's *probe file*, so the counter costs no flush of its own.

use crate::controller::generations::{Generation, Generations};
use crate::log_dirs::DirId;
use protocol::btree::CollectBTree;
use protocol::{Reader, Uuid};

/// The generation of a directory in which no registered broker has written a probe. It is lower than every generation
/// that the controller has stored.
const FIRST: Generation = Generation { broker_epoch: 0, count: 0 };
/// Stands for a generation that could not be read. It does not decode.
const UNKNOWN: Generation = Generation { broker_epoch: -1, count: 0 };

/// The probe file of each log directory. Calling order for each probe: [`ProbeFiles::begin`], [`ProbeFiles::contents`], and
/// [`ProbeFiles::confirm`] if it succeeds.
#[derive(Debug, Default)]
pub(crate) struct ProbeFiles(Vec<File>);

#[derive(Debug)]
struct File {
    /// The generation that was read at startup. `None` if the read failed, which must not make the directory look like
    /// an old copy.
    found: Option<Generation>,
    /// What the latest probe writes.
    written: Option<Generation>,
    /// What this process has made durable.
    flushed: Option<Generation>,
}

impl ProbeFiles {
    /// From the contents of the files at startup, in the order of the log directories.
    pub(crate) fn new(contents: &[Vec<u8>]) -> ProbeFiles {
        let found = contents.iter().map(|bytes| Generation::decode(&mut Reader::new(bytes)));
        ProbeFiles(found.map(|found| File { found, written: found, flushed: None }).collect())
    }

    /// A generation does not advance until the broker has registered. An old copy could otherwise catch up with its
    /// original.
    pub(crate) fn begin(&mut self, dir: DirId, broker_epoch: Option<i64>) {
        if let (Some(file), Some(broker_epoch)) = (self.0.get_mut(usize::from(dir.0)), broker_epoch) {
            let count = file.flushed.map_or(0, |it| it.count).saturating_add(1);
            file.written = Some(Generation { broker_epoch, count });
        }
    }

    /// The bytes that the next probe writes. A node without a configured quorum tracks no probe files, and always
    /// writes the first generation.
    pub(crate) fn contents(&self, dir: DirId) -> Vec<u8> {
        self.0.get(usize::from(dir.0)).map_or(FIRST, |file| file.written.unwrap_or(UNKNOWN)).encode()
    }

    pub(crate) fn confirm(&mut self, dir: DirId) {
        if let Some(file) = self.0.get_mut(usize::from(dir.0))
            && file.written != file.found
        {
            file.flushed = file.written;
        }
    }

    /// The generations that were read at startup, for BrokerRegistration. `ids` are the ids of the log directories.
    pub(crate) fn startup_generations(&self, ids: &[Uuid]) -> Generations {
        Generations(ids.iter().zip(&self.0).filter_map(|(id, file)| Some((*id, file.found?))).collect_map())
    }

    /// As [`ProbeFiles::startup_generations`], without the directories that have no generation yet.
    pub(crate) fn startup_generations_except_initial(&self, ids: &[Uuid]) -> Generations {
        let mut found = self.startup_generations(ids);
        found.0.retain(|_, generation| *generation != FIRST);
        found
    }

    /// The generations that this process has flushed, for BrokerHeartbeat.
    pub(crate) fn flushed(&self, ids: &[Uuid]) -> Generations {
        Generations(ids.iter().zip(&self.0).filter_map(|(id, file)| Some((*id, file.flushed?))).collect_map())
    }
}

/// The contents that a missing or short probe file stands for.
pub(crate) fn first_contents() -> Vec<u8> {
    FIRST.encode()
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: [Uuid; 1] = [Uuid([1; 16])];
    const DIR: DirId = DirId(0);

    #[test]
    fn only_a_flushed_probe_of_a_registered_broker_is_reported() {
        let old = Generation { broker_epoch: 4, count: 90 };
        let mut files = ProbeFiles::new(&[old.encode()]);
        let flushed = |files: &ProbeFiles| files.flushed(&IDS).0.values().next().map(|it| (it.broker_epoch, it.count));

        files.begin(DIR, None);
        files.confirm(DIR);
        assert_eq!((files.contents(DIR), flushed(&files)), (old.encode(), None));

        files.begin(DIR, Some(9));
        files.confirm(DIR);
        files.begin(DIR, Some(9));
        assert_eq!(flushed(&files), Some((9, 1)));
        files.confirm(DIR);
        assert_eq!((flushed(&files), files.startup_generations(&IDS).0[&IDS[0]]), (Some((9, 2)), old));
    }

    #[test]
    fn an_unregistered_broker_does_not_change_a_first_or_unknown_generation() {
        for (contents, expected) in [(first_contents(), Some(FIRST)), (Vec::new(), None)] {
            let mut files = ProbeFiles::new(&[contents]);
            files.begin(DIR, None);
            files.confirm(DIR);
            assert_eq!(files.flushed(&IDS), Generations::default());

            let next = ProbeFiles::new(&[files.contents(DIR)]);
            assert_eq!(next.startup_generations(&IDS).0.get(&IDS[0]).copied(), expected);
        }
    }
}
