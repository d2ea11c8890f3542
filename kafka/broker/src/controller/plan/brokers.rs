//! Broker registration, heartbeats, fencing and unregistration (KIP-631). [`sessions`](crate::controller::sessions)
//! decides when a broker has timed out.

use super::{Plan, Rejection};
use crate::controller::elect::Election;
use crate::controller::history::History;
use crate::controller::sessions::Sessions;
use crate::io::ConnId;
use crate::metadata::features::{self, CORDONS_SINCE, DIRECTORIES_SINCE};
use crate::metadata::record::METADATA_VERSION;
use protocol::btree::CollectBTree;
use protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationChangeRecord, RegisterBrokerRecord,
    RegisterControllerRecord, UnregisterBrokerRecord, UnregisterControllerRecord,
};
use protocol::{ErrorCode, Uuid};
use std::collections::BTreeSet;

/// Directory ids below this are reserved.
const RESERVED_DIRECTORIES: u128 = 100;

impl Plan {
    /// Registers a broker as fenced, and returns its broker epoch. `previous_epoch` is the epoch since which it has
    /// lost no data, as after a clean shutdown.
    pub fn register_broker(
        &mut self,
        sessions: &Sessions,
        new: RegisterBrokerRecord<'static>,
        previous_epoch: i64,
    ) -> Result<i64, Rejection> {
        self.register_with_history(sessions, new, previous_epoch, None)
    }

    /// Like [`Plan::register_broker`], for a broker that may have sent the history of its log directories.
    pub(crate) fn register_with_history(
        &mut self,
        sessions: &Sessions,
        mut new: RegisterBrokerRecord<'static>,
        previous_epoch: i64,
        history: Option<&History>,
    ) -> Result<i64, Rejection> {
        let id = new.broker_id;
        let old = self.image.broker(id);
        if old.is_some_and(|old| old.incarnation_id != new.incarnation_id) && sessions.of(id).is_some() {
            return Err(ErrorCode::DuplicateBrokerRegistration.into());
        }
        if new.is_migrating_zk_broker {
            return Err(Rejection::new(ErrorCode::BrokerIdNotRegistered, "it runs under ZooKeeper"));
        }
        if id < 0 || !new.features.iter().any(|it| it.name == METADATA_VERSION) {
            return Err(Rejection::new(
                ErrorCode::InvalidRegistration,
                "its id is negative, or it names no metadata.version",
            ));
        }
        if self.image.metadata_version() >= DIRECTORIES_SINCE {
            self.check_directories(id, &new.log_dirs)?;
        } else {
            new.log_dirs.clear();
        }

        // The broker must support every finalized feature level.
        let ranges = new.features.iter().map(|it| (&*it.name, it.min_supported_version, it.max_supported_version));
        let mut names = self.image.levels().map(|(name, _)| name).chain(ranges.clone().map(|(name, ..)| name));
        if let Some(name) = names.find(|name| !features::has(ranges.clone(), name, self.level(name))) {
            return Err(Rejection::new(ErrorCode::UnsupportedVersion, format!("it lacks {name}={}", self.level(name))));
        }
        drop(names);
        if old.is_none() && id != self.image.settings().node_id {
            self.copy_retention_to_cluster_defaults();
            self.copy_min_isr_to_cluster_defaults();
        }

        let old = self.image.broker(id);

        // A retry from the same incarnation keeps its epoch and state. A new incarnation starts fenced, and its epoch
        // is the offset of its registration record.
        let same_incarnation = old.filter(|old| old.incarnation_id == new.incarnation_id);
        let has_all_records = same_incarnation.is_some() || old.is_some_and(|old| old.broker_epoch == previous_epoch);
        new.cordoned_log_dirs = old.and_then(|old| old.cordoned_log_dirs.clone());
        (new.broker_epoch, new.fenced, new.in_controlled_shutdown) =
            same_incarnation.map_or((self.next_offset(), true, false), |same_incarnation| {
                (same_incarnation.broker_epoch, same_incarnation.fenced, same_incarnation.in_controlled_shutdown)
            });
        let epoch = new.broker_epoch;
        if same_incarnation != Some(&new) {
            let (old, history) = (old.cloned(), history.filter(|_| same_incarnation.is_none()));
            self.push(new.clone().into());
            self.elect_after_registration(old.as_ref(), &new, history, has_all_records);
        }
        Ok(epoch)
    }

    fn check_directories(&self, id: i32, directories: &[Uuid]) -> Result<(), Rejection> {
        let distinct: BTreeSet<Uuid> =
            directories.iter().filter(|it| u128::from_be_bytes(it.0) >= RESERVED_DIRECTORIES).copied().collect_set();
        let mut others = self.image.members().brokers.values().filter(|other| other.broker_id != id);
        let reason = if directories.is_empty() || distinct.len() < directories.len() {
            "its directory ids are missing, reserved or duplicated".to_owned()
        } else if let Some(other) = others.find(|other| other.log_dirs.iter().any(|it| distinct.contains(it))) {
            format!("one of its directory ids is that of broker {}", other.broker_id)
        } else {
            return Ok(());
        };
        Err(Rejection::new(ErrorCode::InvalidRegistration, reason))
    }

    /// Registers a controller.
    pub fn register_controller(&mut self, new: RegisterControllerRecord<'static>) {
        if self.image.members().controllers.get(&new.controller_id) != Some(&new) {
            if new.controller_id != self.image.settings().node_id {
                self.copy_min_isr_to_cluster_defaults();
            }
            self.push(new.into());
        }
    }

    /// Removes the registration of another controller.
    pub(crate) fn unregister_controller(&mut self, controller_id: i32) -> Result<(), Rejection> {
        if controller_id == self.image.settings().node_id {
            return Err(Rejection::new(
                ErrorCode::InvalidRequest,
                "Controller cannot unregister itself while it is active.",
            ));
        }
        if self.image.metadata_version() < features::UNREGISTER_CONTROLLER_SINCE {
            let reason = "Unregistering a controller needs metadata.version 4.4-IV2: upgrade it with kafka-features.";
            return Err(Rejection::new(ErrorCode::UnsupportedVersion, reason));
        }
        if !self.image.members().controllers.contains_key(&controller_id) {
            let reason = format!("Controller ID {controller_id} is not currently registered.");
            return Err(Rejection::new(ErrorCode::ControllerIdNotRegistered, reason));
        }

        self.push(UnregisterControllerRecord { controller_id }.into());
        Ok(())
    }

    /// Removes a broker's registration. Its replicas stay assigned to it.
    pub fn unregister_broker(&mut self, broker_id: i32) {
        self.push(UnregisterBrokerRecord { broker_id, broker_epoch: self.image.broker_epoch(broker_id) }.into());
        self.elect_all(Election::Without(broker_id), |partition| partition.replicas.contains(&broker_id));
        self.end_maintenance(broker_id);
    }

    /// Checks that a request comes from the broker's current registration.
    pub fn check_broker_epoch(&self, id: i32, epoch: i64) -> Result<(), ErrorCode> {
        self.image.broker(id).filter(|broker| broker.broker_epoch == epoch).map(drop).ok_or(ErrorCode::StaleBrokerEpoch)
    }

    /// Handles a heartbeat that arrived on `conn`.
    pub fn heartbeat(
        &mut self,
        sessions: &mut Sessions,
        request: &BrokerHeartbeatRequest,
        conn: ConnId,
        now_ms: u64,
    ) -> Result<BrokerHeartbeatResponse, ErrorCode> {
        let id = request.broker_id;
        self.check_broker_epoch(id, request.broker_epoch)?;
        self.update_directories(request);
        let session = sessions.touch(&self.image, id, Some(conn), now_ms);
        session.offset = request.current_metadata_offset;

        // The broker epoch is the offset of the registration record, which the broker must have replayed before it is
        // unfenced.
        let is_caught_up = request.current_metadata_offset >= request.broker_epoch;
        let is_leaving =
            request.want_shut_down || self.image.broker(id).is_some_and(|broker| broker.in_controlled_shutdown);
        if is_leaving && self.image.is_unfenced(id) {
            if self.image.is_active(id) {
                self.change_broker(
                    id,
                    BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..Default::default() },
                );
            }
            // The broker keeps serving until all active brokers know the new leaders, and so no longer send clients to
            // it.
            let offset = *session.handed_over_at.get_or_insert(self.next_offset() - 1);
            let has_replayed =
                |other: i32| !self.image.is_active(other) || sessions.of(other).is_some_and(|it| it.offset >= offset);
            if self.image.brokers().into_iter().all(has_replayed) {
                self.fence(id);
            }
        } else if request.want_fence {
            // A Ringlog broker requests fencing when its disk hangs. If most do, the cause is shared and fencing them
            // does not help.
            let disks = session.health;
            let is_shared = disks.is_hanging && sessions.are_others_as_slow(id, disks.latency_ms);
            let running = || self.image.brokers().into_iter().filter(|other| sessions.of(*other).is_some());
            let remaining = running().filter(|other| *other != id && self.image.is_active(*other)).count();
            if !self.image.is_ringlog(id) || (!is_shared && 2 * remaining >= running().count()) {
                self.fence(id);
            }
        } else if is_caught_up && !is_leaving && !self.image.is_unfenced(id) {
            self.change_broker(id, BrokerRegistrationChangeRecord { fenced: -1, ..Default::default() });
            self.replicate_internal_topics();
        }
        if sessions.has_unreachable_peers(id) {
            self.move_leaders_from(id, sessions);
        }

        let is_fenced = !self.image.is_unfenced(id);
        if is_leaving && is_fenced {
            sessions.end(id);
        }
        Ok(BrokerHeartbeatResponse {
            is_caught_up,
            is_fenced,
            should_shut_down: is_leaving && is_fenced,
            ..Default::default()
        })
    }

    /// Fences a broker: it leaves all ISRs, and its partitions get new leaders.
    pub fn fence(&mut self, id: i32) {
        self.fence_together(&[id]);
    }

    /// Fences brokers in one step. Where they make up a whole ISR, all of them stay eligible to lead.
    pub(crate) fn fence_together(&mut self, ids: &[i32]) {
        let alive: Vec<i32> = ids.iter().copied().filter(|id| self.image.is_unfenced(*id)).collect();
        for &broker_id in &alive {
            let broker_epoch = self.image.broker_epoch(broker_id);
            self.push(
                BrokerRegistrationChangeRecord { broker_id, broker_epoch, fenced: 1, ..Default::default() }.into(),
            );
        }
        if !alive.is_empty() {
            self.elect_all(Election::ONLINE, |partition| partition.replicas.iter().any(|id| alive.contains(id)));
        }
    }

    fn update_directories(&mut self, request: &BrokerHeartbeatRequest) {
        let Some(broker) = self.image.broker(request.broker_id) else { return };
        let mut change = BrokerRegistrationChangeRecord::default();
        let own = || broker.log_dirs.iter().copied();
        let failed = own().find(|it| request.offline_log_dirs.contains(it));
        if failed.is_some() {
            change.log_dirs = own().filter(|it| !request.offline_log_dirs.contains(it)).collect();
        }
        let cordoned =
            request.cordoned_log_dirs.as_ref().map(|reported| own().filter(|it| reported.contains(it)).collect());
        if self.image.metadata_version() >= CORDONS_SINCE && cordoned != broker.cordoned_log_dirs {
            change.cordoned_log_dirs = cordoned;
        }
        if change != BrokerRegistrationChangeRecord::default() {
            let failed = failed.filter(|_| !change.log_dirs.is_empty());
            self.change_broker(request.broker_id, change);
            failed.into_iter().for_each(|directory| self.await_failed_directory(request.broker_id, directory));
        }
    }

    fn change_broker(&mut self, broker_id: i32, change: BrokerRegistrationChangeRecord) {
        self.push(
            BrokerRegistrationChangeRecord { broker_id, broker_epoch: self.image.broker_epoch(broker_id), ..change }
                .into(),
        );
        self.elect_all(Election::ONLINE, |partition| partition.replicas.contains(&broker_id));
    }
}
