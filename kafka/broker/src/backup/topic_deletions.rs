//! DeleteTopics requests that wait for a restore point. A deleted topic's logs are closed at once, so without that point the
//! backup would lack the records of its last interval.

use super::stream::DELETION_WAIT_MS_MAX;
use crate::controller::Controller;
use crate::io::Now;
use crate::metadata::MetadataImage;
use crate::metadata::backup::{REQUESTED, SERVED};
use std::collections::VecDeque;

/// The wait while no restore point is to be expected. The request for one still makes the streams write, and the cause may be
/// another topic.
const STALE_WAIT_MS_MAX: u64 = 1_000;

/// The waiting requests of the active controller. They are served in order of arrival, so that neither a client's retry nor the
/// creation of a topic with the same name overtakes a deletion.
#[derive(Debug)]
pub(crate) struct TopicDeletions<R> {
    waiting: VecDeque<Waiting<R>>,
}

#[derive(Debug)]
struct Waiting<R> {
    request: R,
    /// The number of its request for a restore point; `None` if it only waits for its turn.
    number: Option<u64>,
    /// In monotonic milliseconds.
    deadline_ms: u64,
}

/// Whether a deletion is to wait. A copy of a cluster writes no backup.
pub(crate) fn is_backed_up(image: &MetadataImage) -> bool {
    image.running_backup().is_some() && image.history_problem().is_none()
}

/// Returns the number of the request.
pub(crate) fn request_restore_point(controller: &mut Controller) -> u64 {
    let mut plan = controller.plan();
    let number = plan.image().backup_number(REQUESTED).unwrap_or(0_u64) + 1;
    plan.set_backup(REQUESTED, Some(&number.to_string()));
    controller.stage(plan);
    number
}

impl<R> TopicDeletions<R> {
    pub(crate) fn new() -> Self {
        TopicDeletions { waiting: VecDeque::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Requests a restore point. `timeout_ms` is how long the client, or the broker that has forwarded `request`, waits.
    pub(crate) fn push_deletion(&mut self, controller: &mut Controller, request: R, timeout_ms: u64, now: Now) {
        let is_stale = controller.uncommitted_image().lasting_backup_problem(now.wall_ms).is_some();
        let number = request_restore_point(controller);
        let wait_ms_max = if is_stale { STALE_WAIT_MS_MAX } else { DELETION_WAIT_MS_MAX };
        let deadline_ms = now.mono_ms + wait_ms_max.min(timeout_ms / 2);
        self.waiting.iter_mut().for_each(|earlier| earlier.deadline_ms = earlier.deadline_ms.min(deadline_ms));
        self.waiting.push_back(Waiting { request, number: Some(number), deadline_ms });
    }

    /// Queues a request that needs no restore point behind the deletions.
    pub(crate) fn push_later(&mut self, request: R) {
        assert!(!self.is_empty(), "a request waits only behind a deletion");
        self.waiting.push_back(Waiting { request, number: None, deadline_ms: 0 });
    }

    /// When [`TopicDeletions::poll`] is due even without a new image, in monotonic milliseconds.
    pub(crate) fn deadline_ms(&self) -> Option<u64> {
        self.waiting.front().map(|first| first.deadline_ms)
    }

    /// The next request whose wait is over.
    pub(crate) fn poll(&mut self, image: &MetadataImage, now_ms: u64) -> Option<R> {
        let first = self.waiting.front()?;
        if image.backup_number(SERVED) < first.number && image.running_backup().is_some() {
            if now_ms < first.deadline_ms {
                return None;
            }
            let delay = image.point_request_delay();
            tracing::warn!(
                "deleting topics without a new restore point: {delay}. The backup may lack their last records"
            );
        }
        self.waiting.pop_front().map(|first| first.request)
    }

    /// This node is no longer the active controller.
    pub(crate) fn take_all(&mut self) -> Vec<R> {
        self.waiting.drain(..).map(|waiting| waiting.request).collect()
    }
}
