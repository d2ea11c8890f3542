//! Renews this cluster's claim to its object storage bucket, and reports each result to the controller. The claim is a
//! sequence of tokens, the cluster's [history](tiering::history), which a copy of the cluster's disks cannot continue.
//!
//! Renewals run on shard 0 of one active broker, the *keeper*. Each write is conditional, and the controller ignores an
//! outdated report, so it does no harm if two brokers briefly take that role.

use crate::config::remote::RemoteSettings;
use crate::controller::bucket_steps::BucketStep;
use crate::io::Timer;
use crate::metadata::MetadataImage;
use crate::metadata::history::FOREIGN;
use crate::metadata::image::incarnation_id;
use protocol::Uuid;
use protocol::messages::IncrementalAlterConfigsRequest;
use tiering::history::{Renewal, Token, Verdict};
use tiering::request::Failure;
use tiering::task::Reply;

/// The renewal interval equals the upload interval, within these bounds. A cluster that restarts on other machines
/// waits for two intervals.
const INTERVAL_MS_MAX: u64 = 10_000;
const INTERVAL_MS_MIN: u64 = 500;
/// The pause after a failed renewal or report.
const RETRY_MS: u64 = 1_000;

/// Call [`HistoryKeeper::apply_image`] for each image, and both `poll_*` methods after any input and when the timer is due.
#[derive(Debug, Default)]
pub(crate) struct HistoryKeeper {
    /// The token of the renewal in flight.
    writing: Option<Token>,
    /// When the next renewal is due, in monotonic milliseconds.
    due_ms: u64,
    /// The result of the last renewal, unless that has failed.
    last: Option<(Token, Verdict)>,
    /// The last report.
    report: Option<Sent>,
    is_reporting: bool,
    /// Whether a rejection by the bucket has been logged since the last renewal that returned a result.
    has_logged_refusal: bool,
    lacks_history: bool,
    /// The next token, and since when this broker has known it.
    pending: Option<(Token, u64)>,
}

#[derive(Debug)]
struct Sent {
    step: BucketStep,
    at_ms: u64,
}

impl HistoryKeeper {
    pub(crate) fn apply_image(&mut self, image: &MetadataImage) {
        self.lacks_history = image.lacks_history();
    }

    /// The next request to the bucket. `is_confirmed` says whether this process is known not to run on a copy of the
    /// cluster's disks.
    pub(crate) fn poll_renewal(
        &mut self,
        image: &MetadataImage,
        settings: &RemoteSettings,
        is_confirmed: bool,
        timer: &mut Timer,
    ) -> Option<Renewal> {
        let next = image.next_token().filter(|_| self.writing.is_none() && is_eligible(image))?;
        let interval_ms = interval_ms(settings);
        let pending = self.pending.filter(|(token, _)| *token == next).unwrap_or((next, timer.now_ms));
        self.pending = Some(pending);

        // The keeper may be the only broker that cannot reach the bucket. So the other brokers renew in its place after
        // one and a half intervals, before a copy of the cluster could conclude that the claim was abandoned.
        let is_keeper_overdue = timer.is_due(pending.1 + interval_ms + interval_ms / 2);
        if keeper(image) != Some(image.settings().node_id) && !is_keeper_overdue {
            return None;
        }

        // A broker that has just started is confirmed only after the next two tokens, so those are written without
        // delay.
        let has_new_token = self.last.is_some_and(|(token, verdict)| token != next && verdict == Verdict::Renewed);
        let is_awaited = !is_confirmed
            || image.brokers().into_iter().any(|id| image.has_bucket(id) && !image.is_broker_confirmed(id));
        let is_new_history = image.written_token().is_none() && self.last.is_some_and(|(token, _)| token != next);
        if !(has_new_token && is_awaited || is_new_history || timer.is_due(self.due_ms)) {
            return None;
        }

        (self.writing, self.due_ms) = (Some(next), timer.now_ms + interval_ms);
        let directory = image.bucket_directory().unwrap_or_default().into();
        let (written, may_adopt) = (image.written_token(), image.may_adopt_history());
        let has_controller = !image.health().has_lost_controller;
        Some(Renewal { directory, written, next, interval_ms, is_confirmed, may_adopt, has_controller })
    }

    pub(crate) fn handle_result(&mut self, result: Result<Reply, Failure>, now_ms: u64) {
        let Some(token) = self.writing.take() else { unreachable!("each renewal has one result") };
        // Every other request to the bucket waits for a renewal, and then fails without this reason, so log the reason
        // here.
        if let Err(Failure::Refused(reason)) = &result
            && !std::mem::replace(&mut self.has_logged_refusal, true)
        {
            tracing::warn!("the cluster's history cannot be renewed in the bucket, so uploads wait: {reason}");
        }
        self.has_logged_refusal &= result.is_err();

        self.last = if let Ok(Reply::History(verdict)) = result { Some((token, verdict)) } else { None };
        match self.last {
            None => self.due_ms = now_ms + RETRY_MS,
            Some((_, Verdict::Foreign)) => marks::reached!("tiering: a cluster found another history"),
            Some((_, Verdict::Renewed)) => {}
        }
    }

    /// The next request to the controller. Call [`HistoryKeeper::handle_report_end`] once it has succeeded or failed. It is
    /// repeated until an image shows its effect.
    pub(crate) fn poll_report(
        &mut self,
        image: &MetadataImage,
        timer: &mut Timer,
    ) -> Option<IncrementalAlterConfigsRequest<'static>> {
        let step = match self.last.filter(|(token, _)| image.next_token() == Some(*token)) {
            Some((token, Verdict::Renewed)) => BucketStep::Renewed(token),
            Some((token, Verdict::Foreign)) if image.backup_value(FOREIGN).is_none() => BucketStep::Foreign(token),
            None if self.lacks_history && keeper(image) == Some(image.settings().node_id) => BucketStep::Begin,
            Some(_) | None => return None,
        };
        let repeated = self.report.as_ref().filter(|sent| sent.step == step);
        if self.is_reporting || repeated.is_some_and(|sent| !timer.is_due(sent.at_ms + RETRY_MS)) {
            return None;
        }

        let resources = vec![step.encode()];
        (self.is_reporting, self.report) = (true, Some(Sent { step, at_ms: timer.now_ms }));
        Some(IncrementalAlterConfigsRequest { resources, validate_only: false })
    }

    pub(crate) fn handle_report_end(&mut self) {
        self.is_reporting = false;
    }
}

fn interval_ms(settings: &RemoteSettings) -> u64 {
    let backup_ms = settings.backup_id.map_or(u64::MAX, |_| settings.backup_interval_ms);
    settings.task_interval_ms.min(backup_ms).clamp(INTERVAL_MS_MIN, INTERVAL_MS_MAX)
}

/// Whether this process is an active broker. Without a quorum address, a broker keeps its first registration.
fn is_eligible(image: &MetadataImage) -> bool {
    let settings = image.settings();
    let own =
        image.broker(settings.node_id).filter(|_| settings.cluster().is_broker && image.is_active(settings.node_id));
    own.is_some_and(|own| [incarnation_id(settings.incarnation), Uuid::ZERO].contains(&own.incarnation_id))
}

/// The broker that renews the claim. A confirmed broker is preferred, because an unconfirmed one must first observe the
/// bucket for a while.
fn keeper(image: &MetadataImage) -> Option<i32> {
    let brokers = image.brokers().into_iter().filter(|id| image.is_active(*id) && image.has_bucket(*id));
    brokers.min_by_key(|id| !image.is_broker_confirmed(*id))
}
