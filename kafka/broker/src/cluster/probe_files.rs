//! A broker's side of its log directories' [generations](crate::controller::generations). The [watchdog](super::health)'s probes write
//! them, so they cost no flush of their own.

use crate::controller::generations::{Generation, Generations};
use crate::log_dirs::DirId;
use protocol::btree::CollectBTree;
use protocol::{Reader, Uuid};

/// The value for a directory that has no generation.
const NONE: Generation = Generation { broker_epoch: -1, count: 0 };

/// The probe file of each log directory. Calling order for each probe: [`ProbeFiles::begin`], [`ProbeFiles::contents`], and
/// [`ProbeFiles::confirm`] if it succeeds.
#[derive(Debug, Default)]
pub(crate) struct ProbeFiles(Vec<File>);

#[derive(Debug)]
struct File {
    /// The generation that was read at startup.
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
            let count = file.flushed.map_or(0, |it| it.count.saturating_add(1));
            file.written = Some(Generation { broker_epoch, count });
        }
    }

    pub(crate) fn contents(&self, dir: DirId) -> Vec<u8> {
        self.0.get(usize::from(dir.0)).and_then(|file| file.written).unwrap_or(NONE).encode()
    }

    pub(crate) fn confirm(&mut self, dir: DirId) {
        if let Some(file) = self.0.get_mut(usize::from(dir.0)).filter(|file| file.written != file.found) {
            file.flushed = file.written;
        }
    }

    /// For the registration. `ids` are those of the log directories.
    pub(crate) fn found(&self, ids: &[Uuid]) -> Generations {
        Generations(ids.iter().zip(&self.0).filter_map(|(id, file)| Some((*id, file.found?))).collect_map())
    }

    /// For a heartbeat.
    pub(crate) fn flushed(&self, ids: &[Uuid]) -> Generations {
        Generations(ids.iter().zip(&self.0).filter_map(|(id, file)| Some((*id, file.flushed?))).collect_map())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_flushed_probe_of_a_registered_broker_is_reported() {
        let (ids, dir, old) = ([Uuid([1; 16])], DirId(0), Generation { broker_epoch: 4, count: 90 });
        let mut files = ProbeFiles::new(&[old.encode()]);
        let flushed = |files: &ProbeFiles| files.flushed(&ids).0.values().next().map(|it| (it.broker_epoch, it.count));

        files.begin(dir, None);
        files.confirm(dir);
        assert_eq!((files.contents(dir), flushed(&files)), (old.encode(), None));

        files.begin(dir, Some(9));
        files.confirm(dir);
        files.begin(dir, Some(9));
        assert_eq!(flushed(&files), Some((9, 0)));
        files.confirm(dir);
        assert_eq!((flushed(&files), files.found(&ids).0[&ids[0]]), (Some((9, 1)), old));
    }
}
