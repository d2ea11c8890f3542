//! Drives a shard's background work on replicas: the periodic replica check, the repair of corrupt replicas,
//! replication between regions (the *region link*), and the backup's restore points.

use super::context;
use crate::backup::points::{RestorePoints, SampleCall};
use crate::cluster::health::DirHealth;
use crate::fetcher::repair;
use crate::io::{LeaderEpoch, Timer};
use crate::partition::remote::RemoteCall;
use crate::region::context::Context;
use crate::region::{Region, RegionEvent};
use crate::serve::host::Effect;
use crate::serve::shard_message::ShardMessage;
use crate::settings::ClusterSettings;
use crate::{Broker, PartitionKey, Storage};
use tiering::audit::Audited;
use tiering::request::{Failure, Response};
use tiering::task::Task;

/// Builds the [`Context`] of the region link or the restore points.
macro_rules! controller_context {
    ($broker:ident) => {
        &mut Context {
            now: $broker.now,
            image: &$broker.image,
            links: &mut $broker.cluster.links,
            controller: $broker.controller_host.controller(),
        }
    };
}

impl<S: Storage> Broker<S> {
    /// The periodic pass over the replicas, like Kafka's `isr-expiration` task: advances high watermarks, finds damage,
    /// and proposes ISR changes to the controller.
    pub(super) fn check_replicas(&mut self, cluster: &ClusterSettings, timer: &mut Timer) {
        if !self.cluster.replica_check.is_due(&mut self.partitions, timer) || self.cluster.is_shutdown_complete {
            return;
        }
        self.effects.extend(
            self.cluster.replica_check.begin(self.shard, &mut self.partitions, cluster, timer).map(Effect::Cluster),
        );

        self.partitions.update_idle_fetch_times(cluster);
        // A follower does not fetch while it waits for a download.
        self.partitions.expire_follower_waits(cluster.peer_timeout_ms() + self.relay.transfers.settings.timeout_ms);
        self.partitions.with_repairs(|repairs| repairs.schedule_repairs());
        self.cluster.faults.check_logs(&self.image, &self.partitions);
        self.publish_memory_refusals();
        if self.image.health().dirs.iter().any(|dir| *dir != DirHealth::Healthy) {
            // Replicas may have been created in that directory, or moved away from it.
            self.partitions.apply_dir_health(&self.image);
        }

        if self.cluster.check_isolation(self.now, &self.image, &self.settings, &self.partitions) {
            marks::reached!("node: an isolated node disconnected its clients");
            self.broadcast(|| ShardMessage::DisconnectClients);
            self.send(self.shard, ShardMessage::DisconnectClients);
        }

        if self.image.generation() > 0 {
            self.partitions.with_regions(|regions| regions.abort_transactions_of_old_primary(self.now.wall_ms));
        }

        let actions =
            self.cluster.replica_check.update_controller(context!(self), &mut self.partitions, cluster, timer);
        let Some(mut actions) = actions else { return };
        actions.to_replace.into_iter().for_each(|key| self.replace_when_safe(key));
        if let Some((id, keys)) = actions.directories.pop_first() {
            self.cluster.replica_check.assign_directory(context!(self), id, keys);
        }
    }

    /// Notifies the other shards when this one gets its first damaged replica, or loses its last.
    pub(super) fn broadcast_damage_change(&mut self) {
        let is_damaged = self.partitions.repair_status().has_repairs() || self.cluster.faults.has_corrupt_log;
        if self.cluster.faults.note_damage(self.shard, is_damaged) {
            self.broadcast(|| ShardMessage::Damaged(is_damaged));
        }
    }

    /// Sends the fetches with which damaged replicas are repaired from their peers.
    pub(super) fn drive_repairs(&mut self, timer: &mut Timer) {
        if std::mem::take(&mut self.partitions.needs_checkpoint) {
            self.effects.extend(self.cluster.replica_check.checkpoint(&mut self.partitions).map(Effect::Cluster));
        }

        for fetch in self.partitions.drive_repairs(self.now, &self.image, timer) {
            repair::send(context!(self), &mut self.partitions, fetch);
        }
        while let Some(key) = self.partitions.with_repairs(|repairs| repairs.poll_reload()) {
            self.reload_coordinator(&self.image.topic_name(key.topic), key);
        }
    }

    /// Moves the local replica out of service and replicates it again from the start, once the leader is known to have
    /// a readable copy.
    fn replace_when_safe(&mut self, key: PartitionKey) {
        if self.partitions.with_repairs(|repairs| repairs.may_set_aside(key, &self.image)) {
            self.replace_replica(key);
        } else if let Some(fetch) = self.partitions.with_repairs(|repairs| repairs.poll_source_check()) {
            repair::send(context!(self), &mut self.partitions, fetch);
        }
    }

    pub(in crate::serve) fn handle_restore_point_result(&mut self, result: Result<Response, Failure>) {
        self.with_restore_points(|points, cx| points.handle_result(cx, result));
        self.cluster.wake_ms = 0;
    }

    pub(in crate::serve) fn handle_point_audit(&mut self, audited: Option<Audited>) {
        let state = if let Some(Audited::RestorePoint(state)) = audited { Some(state) } else { None };
        self.with_restore_points(|points, cx| points.handle_audit(cx, state));
        self.cluster.wake_ms = 0;
    }

    /// `controller_epoch` is the epoch in which this node leads the quorum, if it does.
    pub(super) fn drive_region_and_backup(&mut self, controller_epoch: Option<LeaderEpoch>, timer: &mut Timer) {
        self.with_staged_changes(|broker| {
            broker.cluster.region.begin_turn(controller_context!(broker), controller_epoch, timer);

            // A broker without a controller listener is the only voter of its own quorum. Its controller epoch is the
            // epoch of its metadata log.
            let is_active = broker.controller_host.controller().is_some() && !broker.cluster.is_shutdown_complete;
            let epoch = is_active.then(|| controller_epoch.unwrap_or(LeaderEpoch(broker.image.quorum().epoch)));
            broker.cluster.restore_points.drive(controller_context!(broker), epoch, timer);
            broker.audit_restore_point(epoch, timer);

            let backup_round = broker.cluster.restore_points.round(&broker.image);
            broker.cluster.region.drive(controller_context!(broker), backup_round, timer);
        });
    }

    /// Verifies that the backup's latest restore point is readable. A standby controller does this too, and reports a
    /// wrong backup password in its ControllerRegistration.
    fn audit_restore_point(&mut self, controller_epoch: Option<LeaderEpoch>, timer: &mut Timer) {
        let is_standby = self.cluster.membership.is_some() && self.settings.cluster().controller.is_some();
        if controller_epoch.is_none() && !is_standby {
            return;
        }

        let points = &mut self.cluster.restore_points;
        if let Some(audit) = points.poll_audit(&self.image, controller_epoch, timer) {
            self.partitions.bucket.send_task(Task::Audit(audit), RemoteCall::PointAudit, self.partitions.now_ms);
        }
        if self.cluster.membership.as_mut().is_some_and(|it| it.report_backup_password(points.is_password_wrong())) {
            timer.after(0);
        }
    }

    pub(super) fn with_region(&mut self, call: impl FnOnce(&mut Region, &mut Context<'_>)) {
        self.with_staged_changes(|broker| call(&mut broker.cluster.region, controller_context!(broker)));
    }

    pub(super) fn with_restore_points(&mut self, call: impl FnOnce(&mut RestorePoints, &mut Context<'_, SampleCall>)) {
        self.with_staged_changes(|broker| call(&mut broker.cluster.restore_points, controller_context!(broker)));
    }

    /// Calls the region link or the restore points, and then performs the metadata changes and events that result.
    fn with_staged_changes(&mut self, call: impl FnOnce(&mut Self)) {
        let last_change = |broker: &mut Self| broker.controller_host.controller().map(|it| it.last_pending_change());
        let before = last_change(self);
        call(self);

        if last_change(self) != before {
            self.drive_controller();
            self.drain_quorum();
        }

        if let Some(write) = self.cluster.restore_points.poll_request() {
            self.partitions.bucket.send_any(write, RemoteCall::RestorePoint, self.partitions.now_ms);
        }
        while let Some(event) = self.cluster.region.poll_event() {
            match event {
                RegionEvent::LeadersChanged => self.cluster.fetchers.reassign_all(),
                RegionEvent::PeerResponded(ms) => {
                    self.partitions.with_regions(|regions| regions.record_source_response(ms))
                }
            }
        }
    }
}
