//! The active controller's part of continuous backup: it treats the bucket as one more follower region. The [`sampler`] takes
//! checkpoints, [`contents`] turns them into restore points, and this module writes those and keeps the
//! [backup's state](crate::metadata::backup). `kafka/tiering/BACKUP.md` explains the design.

mod audit;
mod calls;
mod contents;
mod damaged;
mod groups;
mod sampler;
mod window;

pub(crate) use calls::SampleCall;

use crate::Chunk;
use crate::cluster::links::Outcome;
use crate::config::backup::{self as config, BackupSettings};
use crate::config::remote::URL;
use crate::config::snapshot_cipher::SnapshotCipher;
use crate::controller::plan::Plan;
use crate::io::{LeaderEpoch, Timer};
use crate::metadata::MetadataImage;
use crate::metadata::backup::{
    CLAIMED, HAS_OBJECTS, ID, PHASE, PROBLEM, PURGED_MS, PURGING_SINCE_MS, REQUEST_DELAY, RUNNING, SINCE_MS, TAKEN_MS,
    WINDOW_CLOCK_MS,
};
use crate::metadata::backup_settings::wrong_password;
use crate::partition::remote::Outgoing;
use audit::PointAudit;
use sampler::{Sample, Sampler};
use std::sync::Arc;
use tiering::audit::{Audit, PointState};
use tiering::backup::{self as bucket, Checkpoint, Denial, NewPoint, Operation, Snapshot, Writer};
use tiering::past::{LogPosition, Window};
use tiering::request::{Failure, Request, Response};
use tiering::task::Task;
use window::WindowState;

type Context<'a> = crate::region::context::Context<'a, SampleCall>;

/// The longest pause after a failed or denied write.
const RETRY_MS_MAX: u64 = 5_000;
/// The pause before the metadata is checked again, if it does not allow a write yet.
const RECHECK_MS: u64 = 200;

const PURGING: &str = "a purge is under way, so there are no earlier restore points. If `ringlog restore --purge` was \
                       interrupted, run it again";

const WATCHING: &str = "all brokers have restarted, so the cluster first checks that no copy of it uses the bucket. If the \
                        bucket works, that takes up to 40 s";

/// Calling order: [`RestorePoints::handle_response`] or [`RestorePoints::handle_result`], then
/// [`RestorePoints::drive`], then [`RestorePoints::poll_request`].
#[derive(Debug, Default)]
pub(crate) struct RestorePoints {
    /// Present while the backup is enabled and this node is the active controller.
    term: Option<Box<Term>>,
    /// Counts terms and samplers. Responses to an earlier one are dropped.
    run: u64,
    /// The run whose write is in flight. Even a new term waits for it, so that restore points are written in order.
    writing: Option<u64>,
    outbox: Option<Outgoing>,
    /// Parsed once per image.
    settings: Option<BackupSettings>,
    is_enabled: Option<bool>,
    audit: PointAudit,
}

#[derive(Debug)]
struct Term {
    controller_epoch: LeaderEpoch,
    /// The history's directory in the bucket.
    directory: Arc<str>,
    /// When the head is next written even without a new restore point, in monotonic milliseconds.
    due_ms: u64,
    /// Present once this controller has taken over the head.
    running: Option<Running>,
}

#[derive(Debug)]
struct Running {
    sampler: Sampler,
    /// The checkpoint of the last restore point, which may be an earlier controller's.
    previous: Arc<Checkpoint>,
    /// This controller's last restore point, unless a write has failed since.
    written: Option<Point>,
    /// An object of the restore point is lost or has another password, so the next one uploads all its objects.
    is_damaged: bool,
    /// The restore point that is being written, or is to be.
    next: Option<Point>,
    /// The round that the bucket has reached.
    round: u64,
    /// When the last sample was begun, or this term, in monotonic milliseconds.
    sampled_ms: u64,
}

#[derive(Debug)]
struct Point {
    taken_ms: i64,
    window: WindowState,
    checkpoint: Arc<Checkpoint>,
    snapshot: Arc<Snapshot>,
    positions: Vec<LogPosition>,
    round: Option<u64>,
    shortfall: Option<String>,
    request: Option<u64>,
}

impl RestorePoints {
    /// The [round](crate::region::rounds) that the bucket has reached, while the backup is running; 0 if that is unknown.
    pub(crate) fn round(&self, image: &MetadataImage) -> Option<u64> {
        let running = self.term.as_ref().and_then(|term| term.running.as_ref());
        image.running_backup().map(|_| running.map_or(0, |running| running.round))
    }

    /// This shard has a newer image.
    pub(crate) fn apply_image(&mut self) {
        (self.settings, self.is_enabled) = (None, None);
    }

    /// The next request to the bucket. Its result goes to [`RestorePoints::handle_result`].
    pub(crate) fn poll_request(&mut self) -> Option<Outgoing> {
        self.outbox.take()
    }

    /// Whether this controller's password fails to decrypt the backup.
    pub(crate) fn is_password_wrong(&self) -> bool {
        self.audit.is_password_wrong()
    }

    /// The next [`audit`], on shard 0 of any controller. Its result goes to [`RestorePoints::handle_audit`].
    pub(crate) fn poll_audit(
        &mut self,
        image: &MetadataImage,
        controller_epoch: Option<LeaderEpoch>,
        timer: &mut Timer,
    ) -> Option<Audit> {
        let settings = *self.settings.get_or_insert_with(|| BackupSettings::resolve(image.layers()));
        self.audit.poll(image, settings, controller_epoch, timer)
    }

    /// `state` is `None` after a failure.
    pub(crate) fn handle_audit(&mut self, cx: &mut Context<'_>, state: Option<PointState>) {
        self.audit.handle_result(state.as_ref());
        let Some(running) = self.term.as_mut().and_then(|term| term.running.as_mut()) else { return };
        running.is_damaged |= state == Some(PointState::WrongPassword);
        if let Some(PointState::Damaged(cause)) = state {
            running.is_damaged = true;
            let problem = format!("{cause}. It is uploaded again; check that no lifecycle rule deletes objects");
            change(cx, |plan| plan.set_backup_problem(Some(&problem)));
        }
    }

    /// Does what is due. `controller_epoch` is `None` unless this node is the active controller.
    pub(crate) fn drive(&mut self, cx: &mut Context<'_>, controller_epoch: Option<LeaderEpoch>, timer: &mut Timer) {
        let Some(controller_epoch) = controller_epoch else {
            self.term = None;
            return;
        };
        let settings = *self.settings.get_or_insert_with(|| BackupSettings::resolve(cx.image.layers()));
        if !*self.is_enabled.get_or_insert_with(|| cx.image.is_backup_enabled()) {
            self.term = None;
            return stop(cx, None);
        }
        if let Some(reason) = pause_reason(cx.image) {
            self.term = None;
            return stop(cx, Some(reason));
        }

        let directory = cx.image.bucket_directory().unwrap_or_default();
        self.term.take_if(|term| term.controller_epoch != controller_epoch || *term.directory != *directory);
        if self.term.is_none() {
            self.run += 1;
            self.term =
                Some(Box::new(Term { controller_epoch, directory: directory.into(), due_ms: 0, running: None }));
        }
        if is_watching_bucket(cx.image) {
            delay_requests(cx, WATCHING);
        }
        if self.writing.is_none() {
            self.sample(cx, settings, timer);
            self.write(cx, settings, timer);
        }
    }

    pub(crate) fn handle_response(
        &mut self,
        cx: &mut Context<'_>,
        SampleCall { run, kind }: SampleCall,
        outcome: &Outcome<impl Chunk>,
    ) {
        if let Some(running) = self.term.as_mut().and_then(|term| term.running.as_mut()).filter(|_| run == self.run) {
            running.sampler.handle_response(cx, kind, outcome);
        }
    }

    pub(crate) fn handle_result(&mut self, cx: &mut Context<'_>, result: Result<Response, Failure>) {
        let is_current = self.writing.take() == Some(self.run);
        let directory = cx.image.bucket_directory().unwrap_or_default();
        let Some(term) = self.term.as_mut().filter(|term| is_current && *term.directory == *directory) else { return };
        let settings = BackupSettings::resolve(cx.image.layers());
        term.due_ms = cx.now.mono_ms + heartbeat_ms(settings);

        let outcome = result.and_then(|response| match response {
            Response::RestorePoint(outcome) => Ok(outcome),
            _ => Err(Failure::Conflict),
        });
        match outcome {
            Ok(bucket::Outcome::Begun(previous)) => {
                self.run += 1;
                let (sampler, previous) = (Sampler::new(self.run), Arc::new(previous.unwrap_or_default()));
                term.running = Some(Running {
                    sampler,
                    previous,
                    written: None,
                    next: None,
                    round: 0,
                    sampled_ms: cx.now.mono_ms,
                    is_damaged: false,
                });
                handle_begun(cx);
            }
            Ok(bucket::Outcome::Written) if self.audit.is_locked_out(cx.image) => {
                term.running.iter_mut().for_each(|running| (running.written, running.next) = (None, None));
                let problem = wrong_password(cx.image.settings().node_id);
                change(cx, |plan| plan.set_backup_problem(Some(&problem)));
            }
            Ok(bucket::Outcome::Written) => {
                let Some(running) = &mut term.running else { return };
                if running.next.is_some() {
                    self.audit.handle_point_written();
                }
                running.handle_written(cx, settings);
            }
            Ok(bucket::Outcome::Denied(denial)) => {
                // Beginning again would put an empty head in the place of a missing one, and hide the loss of the records.
                term.running.take_if(|_| denial != Denial::Missing);
                term.running.iter_mut().for_each(|running| (running.written, running.next) = (None, None));
                // An operator who has removed the cause, as by releasing a claim, need not wait for a whole interval.
                term.due_ms = term.due_ms.min(cx.now.mono_ms + RETRY_MS_MAX);
                handle_denial(cx, &denial);
            }
            Err(failure) => {
                term.running.iter_mut().for_each(|running| running.written = None);
                term.due_ms = cx.now.mono_ms + settings.interval_ms.min(RETRY_MS_MAX);
                delay_requests(cx, &format!("the controller cannot write the restore point: {failure}"));
                // A brief outage is no problem, and a conflict is explained by the next attempt.
                if failure != Failure::Conflict && (is_stale(cx, settings) || matches!(failure, Failure::Refused(_))) {
                    let problem = format!("the controller cannot write the restore point: {failure}");
                    change(cx, |plan| plan.set_backup_problem(Some(&problem)));
                }
            }
        }
    }

    fn sample(&mut self, cx: &mut Context<'_>, settings: BackupSettings, timer: &mut Timer) {
        let Some(term) = self.term.as_mut().filter(|_| cx.image.running_backup().is_some()) else { return };
        let is_permitted = self.audit.permits_snapshot(cx.image, term.controller_epoch) && !is_point_uncommitted(cx);
        let Some(running) = term.running.as_mut().filter(|_| is_permitted) else { return };
        if let Some(sample) = running.sampler.poll(cx, settings.interval_ms, timer) {
            let started_ms = sample.checkpoint.started_ms;
            let elapsed_ms = started_ms.saturating_sub(std::mem::replace(&mut running.sampled_ms, started_ms));
            running.next = Some(Point::of(cx, settings, sample, &running.previous, elapsed_ms));
            term.due_ms = 0;
        } else if let Some(delay) = running.sampler.delay() {
            delay_requests(cx, delay);
        }
    }

    fn write(&mut self, cx: &mut Context<'_>, settings: BackupSettings, timer: &mut Timer) {
        let Some(term) = &mut self.term else { return };
        if !timer.is_due(term.due_ms) {
            return;
        }
        term.due_ms = timer.after(RECHECK_MS);
        let Some(backup_id) = prepare(cx) else { return };
        let image = cx.image;
        let Some(cipher) = self.audit.cipher(image).filter(|_| !term.directory.is_empty()) else { return };

        let operation = match &mut term.running {
            Some(running) => Operation::Write(running.new_point(cipher)),
            None if image.running_backup().is_some() => Operation::Continue,
            None => Operation::Begin,
        };
        let writer = Writer {
            backup_id,
            generation: image.generation(),
            controller_epoch: term.controller_epoch.0,
            now_ms: cx.now.wall_ms,
            interval_ms: heartbeat_ms(settings),
        };
        let directory = Arc::clone(&term.directory);
        self.outbox = Some(if image.has_histories() {
            let window = term.running.as_ref().map(|running| running.window(image)).unwrap_or_default();
            Outgoing::Task(Task::RestorePoint { directory, writer, operation, window })
        } else {
            Outgoing::Request(Request::RestorePoint { cluster_id: directory, writer, operation })
        });
        self.writing = Some(self.run);
    }
}

impl Running {
    /// Leaves out what the bucket has already.
    fn new_point(&mut self, cipher: Arc<SnapshotCipher>) -> Option<NewPoint> {
        if std::mem::take(&mut self.is_damaged) {
            self.written = None;
        }
        let (next, written) = (self.next.as_ref()?, self.written.as_ref());
        Some(NewPoint {
            taken_ms: next.taken_ms,
            checkpoint: written.is_none_or(|it| it.checkpoint != next.checkpoint).then(|| Arc::clone(&next.checkpoint)),
            snapshot: written.is_none_or(|it| it.snapshot != next.snapshot).then(|| Arc::clone(&next.snapshot)),
            cipher,
        })
    }

    /// The points before a new start are deleted before the brokers learn of it, so that none is listed without its records.
    fn window(&self, image: &MetadataImage) -> Window {
        let Some(next) = &self.next else { return Window::default() };
        let has_moved = WindowState::stored(image).is_none_or(|last| last.start_ms < next.window.start_ms);
        let is_due = has_moved || image.backup_value(PURGING_SINCE_MS).is_some();
        Window { positions: next.positions.clone(), start_ms: is_due.then_some(next.window.start_ms) }
    }

    fn handle_written(&mut self, cx: &mut Context<'_>, settings: BackupSettings) {
        let Some(point) = self.next.take() else {
            if is_stale(cx, settings) {
                change(cx, |plan| plan.set_backup_problem(self.sampler.delay()));
            }
            return;
        };

        debug_assert!(!is_point_uncommitted(cx), "restore points are written faster than they are committed");
        change(cx, |plan| {
            plan.set_backup(TAKEN_MS, Some(&point.taken_ms.to_string()));
            plan.set_backup(PURGED_MS, Some(&point.purged_ms(plan.image()).to_string()));
            plan.set_backup(WINDOW_CLOCK_MS, Some(&point.window.clock_ms.to_string()));
            plan.set_backup_problem(point.shortfall.as_deref());
            plan.serve_point_requests(point.request.unwrap_or(0));
        });
        self.round = point.round.unwrap_or(self.round);
        self.previous = Arc::clone(&point.checkpoint);
        self.written = Some(point);
    }
}

impl Point {
    fn of(cx: &Context<'_>, settings: BackupSettings, sample: Sample, previous: &Checkpoint, elapsed_ms: u64) -> Point {
        let taken_ms = cx.now.wall_ms.saturating_sub_unsigned(cx.now.mono_ms - sample.checkpoint.started_ms);
        let is_purging = cx.image.backup_value(PURGING_SINCE_MS).is_some();
        let window = WindowState::next(cx.image, taken_ms, elapsed_ms, settings.deleted_retention_ms);
        let checkpoint = Arc::new(contents::checkpoint(&sample, previous));
        Point {
            taken_ms,
            window,
            checkpoint,
            snapshot: Arc::new(contents::without_purged(sample.snapshot, window.start_ms)),
            positions: sample.positions,
            round: sample.round,
            shortfall: sample.shortfall.or(is_purging.then(|| PURGING.to_owned())),
            request: sample.request,
        }
    }

    /// The start of its window, unless that would purge a topic which was deleted while this point was written.
    fn purged_ms(&self, image: &MetadataImage) -> i64 {
        let expired = image.remote_deletions().filter(|deletion| deletion.deleted_at_ms <= self.window.start_ms);
        let listed =
            expired.filter(|deletion| self.snapshot.topics.iter().any(|it| it.remote_id == deletion.remote_id.0));
        listed.map(|deletion| deletion.deleted_at_ms.saturating_sub(1)).fold(self.window.start_ms, i64::min)
    }
}

/// A little longer than the interval, so that a write without a restore point does not just precede one with it.
fn heartbeat_ms(settings: BackupSettings) -> u64 {
    settings.interval_ms + settings.interval_ms / 4
}

/// Why the cluster's records cannot be backed up in its present role.
fn pause_reason(image: &MetadataImage) -> Option<&'static str> {
    if image.is_restoring() {
        Some("the backup begins once the restore has finished")
    } else {
        image.region_role().follows().then_some("a follower region is not backed up until it is promoted")
    }
}

/// Returns the backup id, once that is committed and nothing else is in the way.
fn prepare(cx: &mut Context<'_>) -> Option<u64> {
    let (image, now_ms) = (cx.image, cx.now.wall_ms);
    if image.backup_obstacle().is_none()
        && image.backup_value(SINCE_MS).is_some()
        && let Some(id) = image.backup_number(ID)
    {
        return Some(id);
    }

    let controller = cx.controller.as_mut()?;
    let mut plan = controller.plan();
    if plan.image().backup_value(SINCE_MS).is_none() {
        plan.set_backup(SINCE_MS, Some(&now_ms.to_string()));
    }
    // The feature levels of a new cluster may not be committed yet.
    if let Some(obstacle) = plan.image().backup_obstacle() {
        plan.set_backup_problem(Some(&obstacle));
    } else if plan.image().backup_value(ID).is_none() {
        plan.set_backup(ID, Some(&controller.random().next_u64().to_string()));
    }
    controller.stage(plan);
    None
}

/// Ends the brokers' uploads, and leaves the bucket as it is. A claim stays in force.
fn stop(cx: &mut Context<'_>, reason: Option<&str>) {
    let is_stopped = cx.image.backup_value(SINCE_MS).is_some() == reason.is_some()
        && cx.image.backup_value(PROBLEM) == reason
        && cx.image.running_backup().is_none();
    if is_stopped || cx.image.is_backup_claimed() {
        return;
    }

    let since_ms = reason.map(|_| cx.image.backup_value(SINCE_MS).map_or(cx.now.wall_ms.to_string(), str::to_owned));
    change(cx, |plan| {
        [PHASE, TAKEN_MS, PURGED_MS, PURGING_SINCE_MS].into_iter().for_each(|key| plan.set_backup(key, None));
        if since_ms.is_none() || plan.image().backup_value(SINCE_MS).is_none() {
            plan.set_backup(SINCE_MS, since_ms.as_deref());
        }
        plan.set_backup_problem(reason);
    });
}

fn handle_begun(cx: &mut Context<'_>) {
    if cx.image.running_backup().is_none() {
        tracing::info!("the backup has begun");
        change(cx, |plan| {
            plan.set_backup(HAS_OBJECTS, Some("true"));
            plan.set_backup(PHASE, Some(RUNNING));
            plan.set_backup_problem(None);
        });
    }
}

fn handle_denial(cx: &mut Context<'_>, denial: &Denial) {
    let cluster_id = cx.image.bucket_directory().unwrap_or_default();
    let (phase, problem) = match denial {
        Denial::OtherCluster => (
            cx.image.backup_value(PHASE).filter(|phase| *phase == CLAIMED),
            format!(
                "the bucket has the backup of another cluster with the id {cluster_id}, so this cluster is not backed up. To \
                 restore it, start an empty cluster with another id and run `ringlog restore`. To keep both, give this cluster \
                 another id or another {URL}, or run `ringlog restore server.properties --new-history`. To \
                 discard it, delete backups/{cluster_id}/ and \
                 {cluster_id}/journal/ in the bucket"
            ),
        ),
        Denial::Claimed(claim) => (
            Some(CLAIMED),
            format!(
                "cluster {} has been restored from this cluster's backup, which has therefore ended. Move all clients there, \
                 and stop this cluster. If that cluster is gone for good, run \
                 `ringlog restore server.properties --release-claim --from {cluster_id}`",
                security::printable(&claim.cluster_id)
            ),
        ),
        // Only a controller that is still active can commit this.
        Denial::Deposed => (
            cx.image.backup_value(PHASE),
            "a controller with a later epoch has written the restore point: a copy of this cluster may be running"
                .to_owned(),
        ),
        Denial::Missing => (
            cx.image.backup_value(PHASE),
            format!(
                "backups/{cluster_id}/head is missing from the bucket. Check {URL} on the controllers, or disable and enable \
                 {} to begin a new backup",
                config::ENABLE
            ),
        ),
    };
    change(cx, |plan| {
        plan.set_backup(PHASE, phase);
        plan.set_backup_problem(Some(&problem));
    });
}

/// Tells those who have requested a restore point what it is waiting for.
fn delay_requests(cx: &mut Context<'_>, delay: &str) {
    let delay = if is_watching_bucket(cx.image) { WATCHING } else { delay };
    if cx.image.pending_point_request().is_some() && cx.image.backup_value(REQUEST_DELAY) != Some(delay) {
        change(cx, |plan| plan.delay_point_requests(delay));
    }
}

/// Whether a request waits because no broker has shown yet that the cluster is no copy.
fn is_watching_bucket(image: &MetadataImage) -> bool {
    image.pending_point_request().is_some() && image.is_history_unconfirmed()
}

/// Whether the last restore point is not in the committed metadata yet. The next one waits for that: on slow disks, their records
/// would otherwise pile up ahead of ISR changes and elections.
fn is_point_uncommitted(cx: &Context<'_>) -> bool {
    let newest = cx.controller.as_ref().map(|controller| controller.uncommitted_image());
    newest.is_some_and(|image| image.backup_value(TAKEN_MS) != cx.image.backup_value(TAKEN_MS))
}

fn is_stale(cx: &Context<'_>, settings: BackupSettings) -> bool {
    cx.image.backup_age_ms(cx.now.wall_ms).is_some_and(|age_ms| settings.is_stale(age_ms))
}

/// Stages a change, if this node is the active controller.
fn change(cx: &mut Context<'_>, edit: impl FnOnce(&mut Plan)) {
    if let Some(controller) = &mut cx.controller {
        let mut plan = controller.plan();
        edit(&mut plan);
        controller.stage(plan);
    }
}
