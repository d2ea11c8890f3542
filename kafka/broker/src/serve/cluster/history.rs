//! Connects the [`HistoryKeeper`](crate::cluster::history::HistoryKeeper) to the bucket and to the controller.

use super::{Purpose, context};
use crate::cluster::context::Context;
use crate::cluster::links::Call;
use crate::controller::CONTROLLER;
use crate::io::Timer;
use crate::partition::remote::RemoteCall;
use crate::{Broker, Storage};
use tiering::request::Failure;
use tiering::task::{Reply, Task};

impl<S: Storage> Broker<S> {
    pub(super) fn apply_image_to_history(&mut self) {
        if self.keeps_history() {
            self.cluster.history.apply_image(&self.image);
        }
    }

    pub(super) fn drive_history(&mut self, timer: &mut Timer) {
        if !self.keeps_history() {
            return;
        }
        let bucket = &mut self.partitions.bucket;
        let is_confirmed = bucket.gate.is_confirmed();
        if let Some(renewal) = self.cluster.history.poll_renewal(&self.image, &bucket.settings, is_confirmed, timer) {
            bucket.send_task(Task::RenewHistory(renewal), RemoteCall::History, timer.now_ms);
        }

        // Without a controller the report fails at once, and the next poll schedules its retry.
        while let Some(report) = self.cluster.history.poll_report(&self.image, timer) {
            if !Context::<Purpose>::call_controller(context!(self), Call::of(report), Purpose::History) {
                self.cluster.history.handle_report_end();
            }
        }
    }

    pub(in crate::serve) fn handle_renewal(&mut self, result: Result<Reply, Failure>) {
        self.cluster.history.handle_result(result, self.now.mono_ms);
        self.cluster.wake_ms = 0;
    }

    fn keeps_history(&self) -> bool {
        self.shard == CONTROLLER && self.partitions.bucket.settings.has_bucket
    }
}
