//! A broker's side of its log directories' [generations](crate::controller::generations). The [watchdog](super::health)'s probes write
//! them, so they cost no flush of their own.

use crate::controller::generations::{Generation, Generations};
use crate::log_dirs::DirId;
use protocol::btree::CollectBTree;
use protocol::messages::RegisterBrokerRecord;
use protocol::{Reader, Uuid};

/// The probe file of each log directory. Calling order for each probe: [`ProbeFiles::begin`], [`ProbeFiles::contents`], and
/// [`ProbeFiles::confirm`] if it succeeds.
#[derive(Debug, Default)]
pub(crate) struct ProbeFiles(Vec<File>);

#[derive(Debug)]
struct File {
    /// What was read at startup.
    found: Contents,
    /// What the latest probe writes.
    written: Contents,
    /// What this process has made durable.
    flushed: Option<Generation>,
}

#[derive(Clone, Copy, Debug)]
enum Contents {
    Generation(Generation),
    /// The process with this [`fingerprint`] found no generation, and had not registered yet. The directory was new, or its file was
    /// torn, lost or written by a release up to 0.3.
    Unregistered(u32),
}

impl ProbeFiles {
    /// From the contents of the files at startup, in the order of the log directories. `incarnation` is this process's.
    pub(crate) fn new(contents: &[Vec<u8>], incarnation: Uuid) -> ProbeFiles {
        let own = Contents::Unregistered(fingerprint(incarnation));
        let found = contents.iter().map(|bytes| Contents::decode(bytes).unwrap_or(own));
        ProbeFiles(found.map(|found| File { found, written: found, flushed: None }).collect())
    }

    /// A generation does not advance until the broker has registered. An old copy could otherwise catch up with its
    /// original.
    pub(crate) fn begin(&mut self, dir: DirId, broker_epoch: Option<i64>) {
        if let (Some(file), Some(broker_epoch)) = (self.0.get_mut(usize::from(dir.0)), broker_epoch) {
            let count = file.flushed.map_or(0, |it| it.count).saturating_add(1);
            file.written = Contents::Generation(Generation { broker_epoch, count });
        }
    }

    pub(crate) fn contents(&self, dir: DirId) -> Vec<u8> {
        self.0.get(usize::from(dir.0)).map_or(Contents::Unregistered(0), |file| file.written).encode()
    }

    pub(crate) fn confirm(&mut self, dir: DirId) {
        if let Some(file) = self.0.get_mut(usize::from(dir.0))
            && file.written.generation() != file.found.generation()
        {
            file.flushed = file.written.generation();
        }
    }

    /// For the registration that follows `last`. `ids` are those of the log directories, and `incarnations` those of the earlier
    /// processes, newest first.
    ///
    /// A file that `last`'s process or an earlier one wrote before it registered is older than every probe under `last`. So a copy
    /// from before a directory's first generation is recognized too. A later process may have found the original's file torn.
    pub(crate) fn found(
        &self,
        ids: &[Uuid],
        last: Option<&RegisterBrokerRecord<'_>>,
        incarnations: &[Uuid],
    ) -> Generations {
        let generation = |file: &File| match file.found {
            Contents::Generation(generation) => Some(generation),
            Contents::Unregistered(writer) => {
                let last = last?;
                let earlier = incarnations.iter().skip_while(|it| **it != last.incarnation_id);
                let is_older = earlier.chain([&last.incarnation_id]).any(|it| fingerprint(*it) == writer);
                is_older.then_some(Generation { broker_epoch: last.broker_epoch, count: 0 })
            }
        };
        Generations(ids.iter().zip(&self.0).filter_map(|(id, file)| Some((*id, generation(file)?))).collect_map())
    }

    /// For a heartbeat.
    pub(crate) fn flushed(&self, ids: &[Uuid]) -> Generations {
        Generations(ids.iter().zip(&self.0).filter_map(|(id, file)| Some((*id, file.flushed?))).collect_map())
    }
}

impl Contents {
    fn generation(self) -> Option<Generation> {
        if let Contents::Generation(generation) = self { Some(generation) } else { None }
    }

    fn encode(self) -> Vec<u8> {
        match self {
            Contents::Generation(generation) => generation.encode(),
            Contents::Unregistered(writer) => Generation { broker_epoch: -1, count: writer }.encode(),
        }
    }

    fn decode(bytes: &[u8]) -> Option<Contents> {
        let mut reader = Reader::new(bytes);
        let (broker_epoch, count) = (reader.i64().ok()?, reader.i32().ok()?.cast_unsigned());
        if broker_epoch < 0 {
            return Some(Contents::Unregistered(count));
        }
        Some(Contents::Generation(Generation { broker_epoch, count }))
    }
}

/// What this process writes to a probe file that it finds without a generation, until it has registered.
pub(crate) fn first_contents(incarnation: Uuid) -> Vec<u8> {
    Contents::Unregistered(fingerprint(incarnation)).encode()
}

/// An incarnation id, folded to the size of a count.
fn fingerprint(incarnation: Uuid) -> u32 {
    incarnation.0.as_chunks::<4>().0.iter().fold(0, |sum: u32, word| sum.rotate_left(5) ^ u32::from_be_bytes(*word))
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: [Uuid; 1] = [Uuid([1; 16])];
    const DIR: DirId = DirId(0);

    fn process(number: u128) -> Uuid {
        Uuid(number.to_be_bytes())
    }

    #[test]
    fn only_a_flushed_probe_of_a_registered_broker_is_reported() {
        let old = Generation { broker_epoch: 4, count: 90 };
        let mut files = ProbeFiles::new(&[old.encode()], process(1));
        let flushed = |files: &ProbeFiles| files.flushed(&IDS).0.values().next().map(|it| (it.broker_epoch, it.count));

        files.begin(DIR, None);
        files.confirm(DIR);
        assert_eq!((files.contents(DIR), flushed(&files)), (old.encode(), None));

        files.begin(DIR, Some(9));
        files.confirm(DIR);
        files.begin(DIR, Some(9));
        assert_eq!(flushed(&files), Some((9, 1)));
        files.confirm(DIR);
        assert_eq!((flushed(&files), files.found(&IDS, None, &[]).0[&IDS[0]]), (Some((9, 2)), old));
    }

    #[test]
    fn a_copy_from_before_the_first_generation_is_behind_it_unless_its_writer_came_later() {
        let mut original = ProbeFiles::new(&[Vec::new()], process(2));
        original.begin(DIR, None);
        let copy = original.contents(DIR);
        original.confirm(DIR);
        original.begin(DIR, Some(9));
        original.confirm(DIR);
        let reached = original.flushed(&IDS).0[&IDS[0]];

        // A start that does not get to register changes nothing.
        let copy = ProbeFiles::new(&[copy], process(4)).contents(DIR);
        let is_behind = |contents: &[u8], registered: u128| {
            let last =
                RegisterBrokerRecord { incarnation_id: process(registered), broker_epoch: 9, ..Default::default() };
            let found =
                ProbeFiles::new(&[contents.to_vec()], process(5)).found(&IDS, Some(&last), &[4, 3, 2, 1].map(process));
            found.0.get(&IDS[0]).map(|it| *it < reached)
        };
        assert_eq!([3, 2, 1].map(|registered| is_behind(&copy, registered)), [Some(true), Some(true), None]);
        assert_eq!((is_behind(&original.contents(DIR), 2), is_behind(&[], 2)), (Some(false), None));
    }
}
