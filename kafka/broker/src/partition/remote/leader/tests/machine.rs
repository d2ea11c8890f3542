//! Runs a leader's state machine against scripted results of the service.

use super::super::RECHECK_MS;
use super::super::machine::{Step, TieringLeader, Work};
use super::super::scheduler::{Scheduler, Turn};
use super::super::session::{Progress, Session, SessionId};
use super::super::upload::Upload;
use super::super::view::{LogView, example_summary};
use crate::io::Timer;
use crate::partition::producers::{Producers, snapshot};
use crate::store::ReadFault;
use protocol::batch::{Marker, ProducerBatch, iter_batches};
use std::ops::Range;
use tiering::request::Failure;
use tiering::summary::Summary;

const PAUSE_MS_MAX: u64 = 30_000;

/// The leader of [`LogView::example`].
struct Script {
    leader: TieringLeader,
    view: LogView,
    stored: Summary,
    session_count: u64,
}

impl Script {
    /// A new leader, whose replica has stored a summary of these offsets.
    fn elected(stored: Range<i64>) -> Script {
        let (leader, stored) = (TieringLeader::new(Some(0)), example_summary(stored));
        Script { leader, view: LogView::example(), stored, session_count: 0 }
    }

    /// A leader that has found these offsets in the manifest.
    fn resumed(manifest: Range<i64>) -> Script {
        let mut script = Script::elected(0..0);
        script.resume(manifest);
        script
    }

    fn resume(&mut self, manifest: Range<i64>) -> SessionId {
        assert_eq!(self.work().step, Some(Step::Resume));
        self.session_count += 1;
        let id = SessionId(self.session_count);
        self.leader.begin_resume(id);
        assert_eq!(self.work().step, None);

        self.stored = example_summary(manifest);
        self.leader.handle_resumed(Session::new(id, self.stored.clone(), Producers::default()));
        id
    }

    fn work(&self) -> Work {
        self.leader.next_work(&self.view, &self.stored, &mut Timer::new(self.view.now))
    }

    /// How long until the leader's timer fires.
    fn wake_ms(&self) -> Option<u64> {
        let mut timer = Timer::new(self.view.now);
        self.leader.next_work(&self.view, &self.stored, &mut timer);
        (timer.wake_ms < u64::MAX).then(|| timer.wake_ms - timer.now_ms)
    }

    fn advance(&mut self, ms: u64) {
        self.view.now.mono_ms += ms;
        self.view.now.wall_ms += ms as i64;
    }

    fn session(&mut self) -> &mut Session {
        self.leader.session_mut().unwrap()
    }

    /// Starts the next extent and its first read.
    fn begin_extent(&mut self) {
        let Upload::Extent(plan) = self.work().upload else { panic!("{:?}", self.work()) };
        self.session().begin_extent(plan, 0, 0, Scheduler::default().permit(Turn::Extent(0), 0));
        assert!(matches!(self.session().poll_extent(&Producers::default()), Some(Progress::Read(_))));
    }

    /// Completes the extent that is being read, and returns its offsets.
    fn submit_extent(&mut self) -> Range<i64> {
        self.session().handle_read(Ok(&[][..])).unwrap();
        let Some(Progress::Append(built)) = self.session().poll_extent(&Producers::default()) else { panic!() };
        built.extent.offsets
    }

    /// Reads the replacement of a lost extent, up to its last read.
    fn read_again(&mut self, offsets: Range<i64>) {
        self.session().require_reupload(offsets);
        let Upload::Rewrite(plan) = self.work().upload else { panic!("{:?}", self.work()) };
        self.session().begin_extent(plan, 0, 0, Scheduler::default().permit(Turn::Extent(0), 0));
        assert!(matches!(self.session().poll_extent(&Producers::default()), Some(Progress::Read(_))));
        self.session().handle_read(Ok(&[][..])).unwrap();
    }

    fn upload(&mut self) -> Range<i64> {
        self.begin_extent();
        self.submit_extent()
    }
}

#[test]
fn a_leader_without_work_makes_no_request_and_sets_no_timer() {
    for script in [Script::elected(0..300), Script::resumed(0..300)] {
        assert_eq!((script.work(), script.wake_ms()), (Work::NONE, None));
    }
}

#[test]
fn each_kind_of_work_begins_with_a_resume() {
    type Change = fn(&mut Script);
    let changes: [Change; 6] = [
        |it| it.stored = example_summary(0..200),
        |it| it.view.config.retention_ms = 850,
        |it| it.view.raise_log_start(50),
        |it| it.stored.garbage_due_ms = Some(1000),
        |it| it.leader = TieringLeader::new(None),
        // An earlier leader may have uploaded the records that are deleted now.
        |it| {
            it.stored = Summary::default();
            it.view.raise_log_start(350);
        },
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let mut script = Script::elected(0..300);
        change(&mut script);
        assert_eq!(script.work(), Work { step: Some(Step::Resume), ..Work::NONE }, "{index}");
    }
}

#[test]
fn extents_are_pipelined_from_the_end_of_the_manifest() {
    let mut script = Script::resumed(0..100);
    assert_eq!([script.upload(), script.upload()], [100..200, 200..300]);
    assert_eq!(script.work(), Work::NONE);

    script.session().handle_appended(example_summary(0..200));
    assert_eq!(script.work(), Work::NONE);
}

#[test]
fn a_failure_ends_the_session_and_backs_off_until_a_write_succeeds() {
    let mut script = Script::elected(0..0);
    for pause_ms in [250, 500, 1000] {
        let id = script.resume(0..0);
        assert_eq!(script.upload(), 0..100);
        let failure = Failure::Unavailable("timeout".to_owned());
        assert_eq!(script.leader.handle_failure(&failure, script.view.now.mono_ms, PAUSE_MS_MAX), pause_ms == 250);

        assert!(!script.leader.is_in_session(id));
        assert_eq!((script.work(), script.wake_ms()), (Work::NONE, Some(pause_ms)));
        script.advance(pause_ms);
    }

    // The last upload has taken effect although it failed.
    script.resume(0..100);
    assert_eq!(script.upload(), 100..200);
    script.leader.handle_written();
    script.leader.handle_failure(&Failure::Conflict, script.view.now.mono_ms, PAUSE_MS_MAX);
    assert_eq!(script.wake_ms(), Some(250));
}

#[test]
fn a_fenced_leader_stops() {
    let mut script = Script::resumed(0..100);
    script.view.config.retention_ms = 0;
    script.leader.handle_failure(&Failure::Fenced, 0, PAUSE_MS_MAX);
    assert_eq!((script.work(), script.wake_ms()), (Work::NONE, None));
}

#[test]
fn a_log_start_that_overtakes_a_read_restarts_the_extent_there() {
    let mut script = Script::resumed(0..0);
    script.begin_extent();
    script.view.raise_log_start(150);
    assert_eq!(script.session().handle_read(Err(ReadFault::OffsetOutOfRange)), Err(ReadFault::OffsetOutOfRange));
    assert_eq!((script.work().upload, script.wake_ms()), (Upload::AwaitLogStart, Some(RECHECK_MS)));

    script.view.replicated_start = 150;
    assert_eq!(script.upload(), 150..200);
}

#[test]
fn extents_are_trimmed_only_below_the_replicated_log_start_and_deleted_after_their_grace_period() {
    let mut script = Script::resumed(0..300);
    script.view.raise_log_start(250);
    assert_eq!((script.work(), script.wake_ms()), (Work::NONE, Some(RECHECK_MS)));
    script.view.replicated_start = 250;
    assert_eq!(script.work().step, Some(Step::Trim(Some(250))));

    script.session().begin_trim(0);
    assert_eq!(script.work(), Work::NONE);
    script.session().handle_trimmed(Summary { garbage_due_ms: Some(61_000), ..example_summary(250..300) });
    assert_eq!((script.work(), script.wake_ms()), (Work::NONE, Some(60_000)));
    script.advance(60_000);
    assert_eq!(script.work().step, Some(Step::Trim(Some(250))));
}

#[test]
fn retention_is_planned_once_per_interval_and_counts_an_extent_in_flight_as_local() {
    let mut script = Script::resumed(0..200);
    script.view.config.retention_bytes = 3000;
    assert_eq!(script.upload(), 200..300);
    let Some(Step::PlanRetention(limits)) = script.work().step else { panic!("{:?}", script.work()) };
    assert_eq!((limits.tiered_end, limits.untiered_bytes), (200, 2000));

    script.session().begin_plan(31_000);
    assert_eq!(script.work(), Work::NONE);
    script.session().handle_planned();
    assert_eq!((script.work(), script.wake_ms()), (Work::NONE, Some(30_000)));
}

#[test]
fn retention_raises_the_log_start_while_the_bucket_is_unavailable() {
    let mut script = Script::elected(0..100);
    script.leader.begin_resume(SessionId(1));
    script.view.config.retention_bytes = 2000;
    assert_eq!(script.work(), Work { log_start: Some(200), ..Work::NONE });
}

#[test]
fn disabling_clears_the_bucket_once_no_replica_offers_its_records() {
    let mut script = Script::resumed(0..300);
    script.view.config.is_enabled = false;
    script.view.raise_log_start(200);
    assert_eq!(script.work(), Work::NONE);

    script.view.replicated_start = 200;
    assert_eq!(script.work().step, Some(Step::Trim(None)));
    script.view.permits_expiry = false;
    assert_eq!(script.work(), Work::NONE);
}

#[test]
fn a_replacement_is_dropped_if_the_local_log_loses_its_start() {
    for (local_start, is_sent) in [(100, true), (101, false)] {
        let mut script = Script::resumed(0..300);
        script.read_again(100..200);
        script.session().follow_local_start(local_start);
        assert_eq!(script.session().poll_extent(&Producers::default()).is_some(), is_sent, "{local_start}");
    }
}

#[test]
fn the_replacement_of_the_last_extent_keeps_the_state_of_earlier_producers() {
    let marker = Marker { is_commit: true, coordinator_epoch: 0 }.to_batch(7, 0, 0);
    let mut live = Producers::default();
    iter_batches(&marker).for_each(|it| live.apply_batch(&ProducerBatch::of(&it.unwrap()).unwrap(), 0));

    for (offsets, producer_count) in [(200..300, 1), (100..200, 0)] {
        let mut script = Script::resumed(0..300);
        *script.session() = Session::new(SessionId(1), example_summary(0..300), live.clone());
        script.read_again(offsets);
        let Some(Progress::Rewrite(built)) = script.session().poll_extent(&live) else { panic!() };
        assert_eq!(snapshot::decode(&built.extent.producers).unwrap().active().count(), producer_count);
    }
}

#[test]
fn a_leader_that_has_not_written_trims_once_when_records_are_deleted_before_their_upload() {
    let mut script = Script::resumed(0..0);
    script.session().require_fence();
    assert_eq!(script.work().step, None);

    script.view.raise_log_start(400);
    script.view.replicated_start = 400;
    assert_eq!(script.work().step, Some(Step::Trim(Some(0))));
    script.session().begin_trim(0);
    script.session().handle_trimmed(example_summary(0..0));
    assert_eq!(script.work().step, None);
}
