//! The stream's decisions, with logs that have one batch per offset.

use super::*;
use protocol::Uuid;
use protocol::batch::BatchBuilder;
use tiering::journal::{Run, Writer};
use tiering::request::RemoteTopic;

const INTERVAL_MS: u64 = 1000;
const BATCH_BYTES: usize = 100_000;

/// The first collection is due after 200 intervals.
const STREAM: StreamId = StreamId { number: 5, random: 200 * INTERVAL_MS };

fn key(index: i32) -> PartitionKey {
    PartitionKey { topic: Uuid([1; 16]), index }
}

fn id(index: i32) -> RemotePartition {
    RemotePartition { topic: RemoteTopic { cluster_id: "c".into(), name: "t".into(), id: [1; 16] }, index }
}

/// A log of leader epoch 3 that began empty, without extents.
fn log(end: i64) -> LogState {
    LogState { leader_epoch: 3, high_watermark: end, log_end: end, tiered_end: Some(0), ..LogState::default() }
}

/// What the leader of epoch 2 has written of partition 0.
fn predecessor(log_start: i64, tiered_end: i64, end: i64) -> Progress {
    let writer = Writer { leader_epoch: 2, stream: StreamId::default() };
    let runs = vec![Run { writer, offsets: log_start.max(tiered_end)..end }];
    Progress { partition: id(0), writer, log_start, tiered_end, runs, last_epoch: 2, log_end: end }
}

#[derive(Default)]
struct Rig {
    stream: BackupStream,
    now_ms: u64,
    /// What a survey finds, and where epoch 2 ends in the logs.
    newest: Vec<Progress>,
    epoch_end: Option<i64>,
    is_down: bool,
    unreadable: Option<i32>,
    last_footer: Vec<Progress>,
}

impl Rig {
    fn observe(&mut self, index: i32, log: LogState) {
        self.stream.observe(key(index), &id(index), log, self.now_ms);
    }

    /// Advances the time by an interval, and describes the requests. An object holds four batches.
    fn interval(&mut self) -> String {
        self.now_ms += INTERVAL_MS;
        let now = Now { mono_ms: self.now_ms, wall_ms: 0 };
        let limits =
            Limits { interval_ms: INTERVAL_MS, write_interval_ms: INTERVAL_MS, object_bytes_max: 4 * BATCH_BYTES };
        let mut requests = Vec::new();
        while self.stream.next_deadline() <= self.now_ms {
            match self.stream.poll(now, limits) {
                None => {}
                Some(Action::Survey) => {
                    requests.push("survey".to_owned());
                    let survey = (!self.is_down).then_some((STREAM, &self.newest[..]));
                    self.stream.handle_survey(survey, |_, _| self.epoch_end, self.now_ms, limits);
                }
                Some(Action::Read(read)) => self.read(&read),
                Some(Action::Write(object)) => requests.push(self.write(object)),
                Some(action @ (Action::Collect | Action::Expire)) => {
                    requests.push(format!("{action:?}").to_lowercase());
                    self.stream.handle_collected(Some(2), self.now_ms, limits);
                }
            }
        }
        requests.join(" ")
    }

    fn read(&mut self, read: &Read) {
        let mut batch = BatchBuilder::new().position(read.offsets.start, read.leader_epoch);
        batch.append(0, None, Some(&vec![0; BATCH_BYTES][..]), &[]);
        let (batch, is_readable) = (batch.build(), self.unreadable != Some(read.key.index));
        let result =
            self.stream.handle_read(if is_readable { Ok(&batch[..]) } else { Err(ReadFault::OffsetOutOfRange) });
        assert_eq!(result.is_ok(), is_readable);
    }

    /// Describes each section as `partition:offset`.
    fn write(&mut self, object: NewObject) -> String {
        if self.is_down {
            self.stream.handle_write_failure();
        } else {
            self.stream.handle_written(self.now_ms);
            self.last_footer = object.progress;
        }
        let sections = object.sections.iter().map(|it| format!("{}:{}", it.partition.index, it.offsets.start));
        format!("[{}]", Vec::from_iter(sections).join(" "))
    }

    fn backed_up_end(&self, index: i32) -> Option<i64> {
        self.stream.backed_up_end(key(index), 3)
    }
}

#[test]
fn a_request_for_a_restore_point_shortens_the_intervals_for_a_while() {
    let mut rig = Rig::default();
    let mut pause_after_write = |end: i64, pending: Option<u64>| {
        rig.stream.apply_point_request(pending, rig.now_ms);
        rig.observe(0, log(end));
        rig.interval();
        rig.observe(0, log(end + 1));
        rig.stream.next_deadline() - rig.now_ms
    };
    assert_eq!([pause_after_write(1, None), pause_after_write(2, Some(1))], [INTERVAL_MS, URGENT_INTERVAL_MS]);
    assert_eq!((3..20).map(|end| pause_after_write(end, Some(1))).last(), Some(INTERVAL_MS));
    assert_eq!([pause_after_write(20, Some(2)), pause_after_write(21, None)], [URGENT_INTERVAL_MS, INTERVAL_MS]);

    assert!(rig.stream.apply_point_request(Some(3), rig.now_ms));
    assert_eq!(rig.stream.next_deadline(), 0);
}

#[test]
fn only_a_stopping_node_writes_the_last_records_of_a_partition_that_it_has_handed_over() {
    for (is_ending, expected) in [(false, ""), (true, "[0:1 0:2]")] {
        let mut rig = Rig::default();
        rig.observe(0, log(1));
        rig.interval();
        if is_ending {
            rig.stream.begin_ending();
        }
        assert_eq!(rig.stream.depose(key(0), |_| 3), is_ending);
        assert_eq!(rig.interval(), expected);
    }
}

#[test]
fn a_shard_writes_one_object_per_interval_and_none_while_it_is_idle() {
    let mut rig = Rig::default();
    rig.observe(0, log(0));
    assert_eq!(rig.stream.next_deadline(), u64::MAX);

    rig.observe(0, log(2));
    rig.observe(1, log(1));
    assert_eq!((rig.backed_up_end(0), rig.interval()), (None, "survey [0:0 1:0 0:1]".to_owned()));
    rig.observe(1, log(2));
    assert_eq!((rig.stream.next_deadline(), rig.interval()), (2 * INTERVAL_MS, "[1:1]".to_owned()));
    assert_eq!((rig.backed_up_end(0), rig.backed_up_end(1), rig.last_footer.len()), (Some(2), Some(2), 2));

    // A new extent causes an object with only a footer, which lets garbage collection delete the sections.
    rig.observe(0, LogState { tiered_end: Some(2), ..log(2) });
    assert_eq!((rig.interval(), rig.last_footer[0].runs.len()), ("[]".to_owned(), 0));
    assert_eq!(String::from_iter((0..1000).map(|_| rig.interval())), "collect");
    assert_eq!(rig.stream.next_deadline(), u64::MAX);

    // Retired objects need no second search, which would read manifests.
    rig.stream.require_expiry();
    assert_eq!(String::from_iter((0..1000).map(|_| rig.interval())), "expire");
}

#[test]
fn a_backlog_is_read_again_after_an_outage_and_delays_no_quiet_partition() {
    let mut rig = Rig::default();
    rig.observe(0, log(1));
    rig.interval();

    rig.is_down = true;
    rig.observe(0, log(8));
    assert_eq!([rig.interval(), rig.interval()], ["[0:1 0:2 0:3 0:4]"; 2]);
    assert_eq!((rig.backed_up_end(0), rig.stream.lag_ms(rig.now_ms)), (Some(1), 2 * INTERVAL_MS));

    rig.is_down = false;
    rig.observe(1, log(1));
    assert_eq!(rig.interval(), "survey [0:1 1:0 0:2 0:3] [0:4 0:5 0:6 0:7]");
    assert_eq!((rig.backed_up_end(0), rig.stream.lag_ms(rig.now_ms)), (Some(8), 0));
}

#[test]
fn a_partition_that_cannot_be_read_lags_alone() {
    let mut rig = Rig { unreadable: Some(0), ..Rig::default() };
    (0..2).for_each(|index| rig.observe(index, log(1)));
    assert_eq!([rig.interval(), rig.interval()], ["survey [1:0]", ""]);
    assert_eq!((rig.backed_up_end(0), rig.stream.lag_ms(rig.now_ms)), (Some(0), 2 * INTERVAL_MS));

    rig.unreadable = None;
    assert_eq!(rig.interval(), "[0:0]");
}

#[test]
fn a_new_leader_continues_what_its_log_shares_with_its_predecessor() {
    // The new leader has offsets 0 to 12, and extents up to 8.
    for (predecessor, epoch_end, expected, runs) in [
        (predecessor(0, 8, 11), Some(12), "[0:11]", vec![(2, 8..11), (3, 11..12)]),
        (predecessor(0, 2, 12), Some(12), "[]", vec![(2, 8..12)]),
        (predecessor(9, 0, 12), Some(12), "[]", vec![(2, 9..12)]),
        (predecessor(0, 2, 7), Some(12), "[0:8 0:9 0:10 0:11]", vec![(3, 8..12)]),
        // After an unclean election.
        (predecessor(0, 8, 20), Some(10), "[0:10 0:11]", vec![(2, 8..10), (3, 10..12)]),
        (predecessor(0, 8, 20), None, "[0:8 0:9 0:10 0:11]", vec![(3, 8..12)]),
        (predecessor(0, 9, 20), Some(12), "[0:8 0:9 0:10 0:11]", vec![(3, 8..12)]),
    ] {
        let mut rig = Rig { newest: vec![predecessor], epoch_end, ..Rig::default() };
        rig.observe(0, LogState { epoch_start: 12, tiered_end: Some(8), ..log(12) });
        assert_eq!(rig.interval(), format!("survey {expected}"), "{:?}", rig.newest);
        let listed = rig.last_footer[0].runs.iter().map(|run| (run.writer.leader_epoch, run.offsets.clone()));
        assert_eq!(Vec::from_iter(listed), runs, "{:?}", rig.newest);
    }
}

#[test]
fn history_is_left_to_extents_and_listed_only_once_it_is_complete() {
    let mut rig = Rig::default();
    let history = |tiered_end, is_uploading| LogState { epoch_start: 100, tiered_end, is_uploading, ..log(100) };
    rig.observe(0, history(None, true));
    assert_eq!(rig.interval(), "");
    rig.observe(0, history(Some(50), true));
    assert_eq!((rig.interval(), rig.backed_up_end(0)), ("survey".to_owned(), None));
    rig.observe(0, history(Some(98), false));
    assert_eq!((rig.interval(), rig.backed_up_end(0)), ("[0:98 0:99]".to_owned(), Some(100)));

    // The manifest has lost an extent.
    rig.observe(0, history(Some(97), false));
    assert_eq!((rig.backed_up_end(0), rig.interval()), (None, "survey [0:97 0:98 0:99]".to_owned()));
}

#[test]
fn a_new_topic_needs_no_survey_and_a_partition_that_moved_stays_listed_for_a_while() {
    let mut rig = Rig::default();
    rig.observe(0, log(1));
    rig.interval();
    rig.stream.retire(key(0), rig.now_ms);

    for end in 1..=RETIRED_INTERVALS {
        rig.observe(1, LogState { leader_epoch: 0, ..log(end as i64) });
        assert_eq!(rig.interval(), format!("[1:{}]", end - 1));
        assert_eq!(rig.last_footer.len(), if end < RETIRED_INTERVALS { 2 } else { 1 });
    }
}

#[test]
fn a_stopped_stream_neither_writes_nor_collects() {
    let mut rig = Rig::default();
    rig.observe(0, log(1));
    rig.interval();
    rig.observe(0, log(2));
    rig.stream.stop();
    assert_eq!(String::from_iter((0..1000).map(|_| rig.interval())), "");
}
