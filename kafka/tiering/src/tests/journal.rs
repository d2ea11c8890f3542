//! The backup journal: its format, what a restore finds in it, and what garbage collection deletes.

use super::formats::mutate;
use super::rig::{Rig, base_offsets, batch, extent, partition, summary};
use super::world::{Fault, World};
use crate::bucket::Condition;
use crate::format::Span;
use crate::format::journal::{decode_trailer, encode};
use crate::journal::{
    Footer, Index, JournalRequest, NewObject, NewSection, Plan, Progress, Run, StreamId, Survey, Writer,
};
use crate::request::{Failure, NewExtent, Operation, Request, Response};
use crate::restore::BackupRead;
use crate::summary::EpochStart;
use records::crc::crc32c;
use std::ops::Range;

/// A shard that leads the one partition. Its stream's number is its leader epoch.
pub(super) struct Leader {
    pub(super) progress: Progress,
    pub(super) sequence: u64,
}

impl Leader {
    pub(super) fn new(leader_epoch: i32) -> Leader {
        let writer = Writer { leader_epoch, stream: StreamId { number: leader_epoch as u64, random: 9 } };
        let (partition, runs) = (partition(), Vec::new());
        let progress = Progress { partition, writer, log_start: 0, tiered_end: 0, runs, last_epoch: -1, log_end: 0 };
        Leader { progress, sequence: 0 }
    }

    /// A leader that shares this one's log up to `end`.
    pub(super) fn successor(&self, leader_epoch: i32, end: i64) -> Leader {
        let mut next = Leader::new(leader_epoch);
        let runs = self.progress.runs.iter().filter(|run| run.offsets.start < end);
        let runs = runs.map(|run| Run { offsets: run.offsets.start..run.offsets.end.min(end), ..*run }).collect();
        next.progress = Progress { writer: next.progress.writer, runs, log_end: end, ..self.progress.clone() };
        next
    }

    /// The next object, with a batch for each offset up to `end`.
    fn object(&mut self, end: i64) -> NewObject {
        let (offsets, Writer { leader_epoch, stream }) = (self.progress.end()..end, self.progress.writer);
        let batches = Vec::from_iter(offsets.clone().flat_map(|offset| batch(offset, leader_epoch, 1)));
        let section = NewSection { partition: partition(), leader_epoch, offsets, bytes: 0..batches.len() };
        let sections = Vec::from_iter((!batches.is_empty()).then_some(section));

        self.progress.extend(end, leader_epoch);
        self.progress.log_end = self.progress.log_end.max(end);
        self.sequence += 1;
        let progress = vec![self.progress.clone()];
        NewObject { stream, sequence: self.sequence, written_ms: self.sequence as i64, batches, sections, progress }
    }

    fn try_write(&mut self, rig: &Rig, end: i64) -> Result<Response, Failure> {
        rig.request(Request::Journal(JournalRequest::Write("cluster".into(), self.object(end))))
    }

    pub(super) fn write(&mut self, rig: &Rig, ends: impl IntoIterator<Item = i64>) {
        ends.into_iter().for_each(|end| drop(self.try_write(rig, end).unwrap()));
    }

    /// Uploads an extent, and reports it in a footer.
    pub(super) fn cut(&mut self, rig: &Rig, offsets: Range<i64>) {
        let tiered_end = rig.append(self.progress.writer.leader_epoch, offsets).unwrap().offsets.end;
        self.progress.cover(0, tiered_end);
        self.write(rig, [0]);
    }
}

impl Rig {
    fn index(&self) -> Index {
        self.world.run(self.service.read_journal_index("cluster")).unwrap()
    }

    pub(super) fn plan(&self) -> Plan {
        self.index().plan(&partition(), &self.describe())
    }

    /// The extents' offsets, and the offset and the leader epoch of each batch from the journal.
    fn restore(&self) -> (Range<i64>, Vec<(i64, i32)>) {
        let plan = self.plan();
        assert_eq!(plan.missing, []);
        let read = |piece| self.world.run(self.service.read_journal_piece(piece)).unwrap().unwrap();
        let batches = Vec::from_iter(plan.pieces.iter().flat_map(read));
        let batches = records::batch::iter_batches(&batches).flatten();
        (plan.extents.clone(), batches.map(|batch| (batch.base_offset(), batch.leader_epoch())).collect())
    }

    fn survey(&self) -> Survey {
        match self.request(Request::Journal(JournalRequest::Survey("cluster".into()))) {
            Ok(Response::Survey(survey)) => survey,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the stream and the sequence of each object that stays.
    fn collect(&self, overdue_before_ms: i64) -> Vec<(u64, u64)> {
        let request = JournalRequest::Collect { cluster_id: "cluster".into(), overdue_before_ms };
        self.request(Request::Journal(request)).unwrap();
        let names = self.keys(".journal").into_iter().filter_map(|key| crate::keys::journal_name("cluster", &key));
        names.map(|(stream, sequence)| (stream.number, sequence)).collect()
    }
}

#[test]
fn the_bytes_are_those_of_the_specification() {
    let longs = |values: &[usize]| values.iter().flat_map(|value| (*value as u64).to_be_bytes()).collect::<Vec<u8>>();
    let span = |bytes: &[u8], position| [longs(&[position, bytes.len()]), crc32c(bytes).to_be_bytes().into()].concat();
    let (batch, one, epoch) = (batch(0, 2, 1), 1u32.to_be_bytes(), 2u32.to_be_bytes());
    let name = [&b"\0\0\0\x07cluster\0\0\0\x06orders"[..], &[7; 16], &[0; 4]].concat();
    let writer = [&epoch[..], &longs(&[2, 9])].concat();

    let section = [&name[..], &epoch, &longs(&[0, 1]), &span(&batch, 0)].concat();
    let progress = [&name[..], &writer, &[0; 16], &one, &writer, &longs(&[0, 1]), &epoch, &longs(&[1])].concat();
    let footer = [&b"RLJN\0\x01"[..], &longs(&[2, 9, 1, 1]), &one, &section, &one, &progress].concat();
    let object = [&batch[..], &footer, &span(&footer, batch.len()), b"RLJN"].concat();
    assert_eq!(encode(Leader::new(2).object(1)).unwrap(), object);
}

#[test]
fn a_footer_survives_a_round_trip_and_a_mutated_one_is_rejected_or_usable() {
    let mut first = Leader::new(1);
    first.object(3);
    let mut second = first.successor(2, 3);
    let object = encode(second.object(5)).unwrap();
    let span = decode_trailer(&object[object.len() - 24..], object.len() as u64).unwrap();
    let bytes = &object[span.position as usize..object.len() - 24];

    let name = (second.progress.writer.stream, 1);
    let footer = Footer::decode(bytes, span.position, name).unwrap();
    assert_eq!((&footer.progress[0], &footer.sections[0].offsets), (&second.progress, &(3..5)));
    assert_eq!(Span::of(bytes, span.position as usize), span);
    assert!(Footer::decode(bytes, span.position, (name.0, 2)).is_err());

    // Without the checksum, only the rules of the format stand between the bytes and the planner.
    let (random, manifest) = (World::default(), Rig::new().describe());
    for _ in 0..5000 {
        let Ok(footer) = Footer::decode(&mutate(bytes, &random), span.position, name) else { continue };
        let mut index = Index::default();
        index.add("key", footer);
        let plan = index.plan(&partition(), &manifest);
        let mut parts = Vec::from_iter(plan.pieces.into_iter().map(|piece| piece.offsets).chain(plan.missing));
        parts.sort_by_key(|part| part.start);
        let end = parts.iter().try_fold(plan.extents.end, |end, part| (part.start == end).then_some(part.end));
        assert_eq!(end, Some(plan.offsets.end));
    }
}

#[test]
fn damage_anywhere_in_an_object_is_found() {
    let rig = Rig::new();
    Leader::new(0).write(&rig, [1]);
    let key = rig.keys(".journal").remove(0);
    let object = rig.world.store().object(&key).unwrap();

    for position in 0..object.len() {
        let mut damaged = object.to_vec();
        damaged[position] ^= 1;
        rig.world.store().put_now(&key, damaged.into(), &Condition::None).unwrap();
        match &rig.plan().pieces[..] {
            [] => assert_eq!((rig.index().damaged().len(), rig.collect(0).len()), (1, 1), "{position}"),
            [piece, ..] => assert!(rig.world.run(rig.service.read_journal_piece(piece)).is_err(), "{position}"),
        }
    }
}

#[test]
fn a_write_is_one_request_and_a_survey_reads_one_footer_per_stream() {
    let (rig, mut first) = (Rig::new(), Leader::new(1));
    assert_eq!((rig.survey().new_stream.number, rig.world.take_calls()), (0, vec!["list".to_owned()]));
    first.write(&rig, [2, 4]);
    assert_eq!(rig.world.take_calls(), ["put"; 2]);

    let mut second = first.successor(2, 4);
    second.write(&rig, [5, 6]);
    first.write(&rig, [4]);
    rig.world.take_calls();
    let survey = rig.survey();
    assert_eq!((survey.new_stream.number, survey.progress), (3, vec![second.progress]));
    assert_eq!(rig.world.take_calls(), ["list", "get", "get", "get", "get"]);
}

#[test]
fn a_restore_skips_duplicates_and_diverged_records_even_if_they_land_late() {
    let (rig, mut first) = (Rig::new(), Leader::new(1));
    first.write(&rig, [2]);
    let before = first.progress.clone();
    rig.world.inject("put", &[Fault::LandLate; 3]);
    assert!(first.try_write(&rig, 3).is_err());
    first.progress = before;
    first.write(&rig, [6]);

    // The second leader is elected uncleanly, and the third has the first one's log.
    let mut second = first.successor(2, 4);
    second.write(&rig, [5]);
    rig.world.land_late_writes();
    assert_eq!(rig.restore(), (0..0, vec![(0, 1), (1, 1), (2, 1), (3, 1), (4, 2)]));
    first.successor(3, 5).write(&rig, [6]);
    second.write(&rig, [9]);
    assert_eq!(rig.restore().1[3..], [(3, 1), (4, 1), (5, 3)]);

    // A leader without a footer has written other records to the manifest.
    rig.append(4, 0..2).unwrap();
    assert_eq!(rig.restore(), (0..2, vec![]));
}

#[test]
fn a_missing_object_is_reported() {
    let (rig, mut leader) = (Rig::new(), Leader::new(0));
    leader.write(&rig, [2, 4, 6, 6]);
    let (keys, piece) = (rig.keys(".journal"), rig.plan().pieces.remove(0));
    rig.world.store().delete_now(&[keys[0].clone(), keys[2].clone()]);
    assert_eq!((rig.plan().missing, rig.plan().offsets), (vec![0..2, 4..6], 0..6));
    assert_eq!(rig.world.run(rig.service.read_journal_piece(&piece)), Ok(None));
}

#[test]
fn objects_are_deleted_once_extents_or_the_log_start_cover_them() {
    let (rig, mut leader) = (Rig::new(), Leader::new(0));
    leader.write(&rig, [2, 4, 6]);
    assert_eq!(rig.collect(0), [(0, 1), (0, 2), (0, 3)]);

    leader.cut(&rig, 0..3);
    assert_eq!(rig.collect(0), [(0, 2), (0, 3), (0, 4)]);
    assert_eq!(rig.restore(), (0..3, vec![(3, 0), (4, 0), (5, 0)]));

    // The newest footer stays, since only it has the log start offset.
    leader.progress.cover(6, 0);
    leader.write(&rig, [6]);
    assert_eq!((rig.collect(0), rig.restore()), (vec![(0, 5)], (6..6, vec![])));
}

#[test]
fn a_later_leader_frees_the_streams_of_earlier_ones_but_not_what_another_may_continue() {
    let (rig, mut first) = (Rig::new(), Leader::new(1));
    first.write(&rig, [2, 4, 6]);

    // The second leader has offsets up to 4, but has not seen their last object.
    let mut second = first.successor(2, 2);
    second.progress.log_end = 4;
    second.cut(&rig, 0..2);
    assert_eq!(rig.collect(0), [(1, 2), (1, 3), (2, 1)]);
    second.cut(&rig, 2..4);
    assert_eq!((rig.collect(0), rig.restore()), (vec![(2, 2)], (0..4, vec![])));
}

#[test]
fn a_deleted_topic_keeps_its_objects_until_it_is_purged_and_no_others_for_long() {
    let (rig, mut leader) = (Rig::new(), Leader::new(0));
    leader.write(&rig, [2; 20]);
    assert_eq!(rig.collect(0).len(), 13);
    assert_eq!(rig.collect(2), [(0, 1), (0, 20)]);

    rig.request(Request::DeleteTopic { topic: partition().topic, partition_count: 1 }).unwrap();
    assert_eq!(rig.collect(0), []);
}

#[test]
fn a_rewrite_replaces_extents_from_the_front_and_their_objects_are_deleted() {
    let rig = Rig::new();
    rig.fill(150);
    let rewrite = |offsets: Range<i64>| {
        let extent = NewExtent { offsets: offsets.clone(), ..extent(offsets.end - 1..offsets.end, 0, 1) };
        rig.run(Operation::Rewrite { leader_epoch: 0, now_ms: 0, extent }).map(summary)
    };

    // It ends inside an extent of a page, whose rest is still served.
    assert_eq!(rewrite(0..101).unwrap().offsets, 0..300);
    assert_eq!([0, 101].map(|offset| base_offsets(&rig.read(offset).unwrap().batches)), [vec![100], vec![100, 101]]);
    assert_eq!(
        [103..110, 101..301].map(|offsets| rewrite(offsets).err()),
        [Some(Failure::Conflict), Some(Failure::Conflict)]
    );
    assert_eq!(rewrite(101..300).unwrap().size_bytes, 2 * batch(0, 0, 1).len() as u64);

    rig.trim(0, Some(0), 0).unwrap();
    rig.trim(0, Some(0), i64::MAX).unwrap();
    assert_eq!((rig.keys(".extent").len(), rig.keys(".page").len()), (2, 0));
    assert_eq!(base_offsets(&rig.read(101).unwrap().batches), [299]);
}

#[test]
fn a_replica_is_read_up_to_a_gap_and_shows_its_epochs() {
    let (rig, mut first) = (Rig::new(), Leader::new(1));
    first.write(&rig, [2]);
    let mut second = first.successor(2, 2);
    second.write(&rig, [4]);
    drop(second.object(6));
    second.successor(3, 6).write(&rig, [8]);

    let replica = rig.world.run(rig.service.find_replicas(&[partition()])).unwrap().remove(0).unwrap();
    assert_eq!((replica.stored(), replica.last_epoch), (vec![0..4, 6..8], 3));

    let read = |offset, epoch, start| {
        let result = rig.world.run(rig.service.read_replica(&replica, offset, Some(EpochStart { epoch, start })));
        let result = result.unwrap();
        (
            if let BackupRead::Batches(batches) = result.read { Some(base_offsets(&batches)) } else { None },
            result.has_epoch,
        )
    };
    assert_eq!(read(1, 3, 6), (Some(vec![1, 2, 3]), true));
    assert_eq!(read(4, 2, 2), (None, true));
    assert_eq!(read(6, 4, 7), (Some(vec![6, 7]), false));
}
