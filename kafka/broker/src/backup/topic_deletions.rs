//! DeleteTopics requests that wait for a restore point. A deleted topic's logs are closed at once, so without that point the
//! backup would lack the records of its last interval.

use super::DELETION_WAIT_MS_MAX;
use crate::controller::Controller;
use crate::metadata::MetadataImage;
use crate::metadata::backup::{REQUEST_DELAY, REQUESTED, SERVED};
use std::collections::VecDeque;

/// The waiting requests of the active controller, in order of arrival.
#[derive(Debug)]
pub(crate) struct TopicDeletions<R> {
    waiting: VecDeque<Waiting<R>>,
}

#[derive(Debug)]
struct Waiting<R> {
    request: R,
    /// The number of its request for a restore point.
    number: u64,
    /// In monotonic milliseconds.
    deadline_ms: u64,
}

/// Whether a deletion can expect a restore point. A lasting failure must not slow down every deletion.
pub(crate) fn is_worth_waiting(image: &MetadataImage, wall_ms: i64) -> bool {
    image.running_backup().is_some() && image.lasting_backup_problem(wall_ms).is_none()
}

impl<R> TopicDeletions<R> {
    pub(crate) fn new() -> Self {
        TopicDeletions { waiting: VecDeque::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Requests a restore point. `timeout_ms` is how long the client, or the broker that has forwarded `request`, waits.
    pub(crate) fn push(&mut self, controller: &mut Controller, request: R, timeout_ms: u64, now_ms: u64) {
        let mut plan = controller.plan();
        let number = plan.image().backup_number(REQUESTED).unwrap_or(0_u64) + 1;
        plan.set_backup(REQUESTED, Some(&number.to_string()));
        controller.stage(plan);

        // A client's retry must not overtake its first attempt, which could then delete a new topic with the same name.
        let deadline_ms = now_ms + DELETION_WAIT_MS_MAX.min(timeout_ms / 2);
        self.waiting.iter_mut().for_each(|earlier| earlier.deadline_ms = earlier.deadline_ms.min(deadline_ms));
        self.waiting.push_back(Waiting { request, number, deadline_ms });
    }

    /// When [`TopicDeletions::poll`] is due even without a new image, in monotonic milliseconds.
    pub(crate) fn deadline_ms(&self) -> Option<u64> {
        self.waiting.front().map(|first| first.deadline_ms)
    }

    /// The next request whose wait is over.
    pub(crate) fn poll(&mut self, image: &MetadataImage, now_ms: u64) -> Option<R> {
        let first = self.waiting.front()?;
        if image.backup_number(SERVED) < Some(first.number) && image.running_backup().is_some() {
            if now_ms < first.deadline_ms {
                return None;
            }
            let delay = image.backup_value(REQUEST_DELAY).unwrap_or("the bucket or a node is slow");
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
