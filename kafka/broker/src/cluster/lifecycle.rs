//! Broker registration, heartbeats and controlled shutdown (KIP-631), as in Kafka's `BrokerLifecycleManager`.
//!
//! ```text
//! metadata caught up ─► registration sent ─► applied by all shards ─► unfenced ─► controlled shutdown
//! ```

use super::health::{DirHealth, NodeHealth};
use super::links::{Call, CallError};
use super::probe_files::ProbeFiles;
use super::{FoundMetadata, Predecessors, incarnation_id};
use crate::config::cordon;
use crate::controller::health_report::HealthReport;
use crate::controller::history::History;
use crate::io::Timer;
use crate::limits::CONTROLLER_RETRY_MS;
use crate::log_dirs::LogDir;
use crate::metadata::backup_settings::{self, WRONG_PASSWORD};
use crate::metadata::{MetadataImage, features};
use crate::settings::{BrokerSettings, ClusterSettings};
use protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationRequest, BrokerRegistrationResponse,
    ControllerRegistrationRequest, broker_registration, controller_registration,
};
use protocol::{ErrorCode, Uuid};
use raft::VoterSet;

/// Milliseconds between heartbeats while the broker waits to be unfenced, for permission to shut down, or for its
/// cordoned directories to be recorded.
const FAST_HEARTBEAT_MS: u64 = 20;
/// How long a controlled shutdown waits for an unresponsive controller, in milliseconds: the time of one controller
/// election.
const SHUTDOWN_SILENCE_MS: u64 = 2_000;
/// How long a controlled shutdown waits for a responsive controller, in milliseconds. It exceeds the time that the
/// controller takes to fence a dead Kafka broker.
const SHUTDOWN_MS_MAX: u64 = 20_000;

/// The broker's registration and heartbeat state. Shard 0 only.
#[derive(Debug, Default)]
pub(crate) struct BrokerLifecycle {
    pub(crate) incarnation: Uuid,
    predecessors: Predecessors,
    pub(crate) probe_files: ProbeFiles,
    /// The node has started without any record in its metadata log.
    was_empty: bool,
    /// The broker epoch, once the registration is in the metadata image.
    pub(crate) epoch: Option<i64>,
    /// The number of registrations and heartbeats in flight.
    in_flight: usize,
    sent_ms: Option<u64>,
    has_failed: bool,
    /// When a controller last accepted a heartbeat.
    accepted_ms: Option<u64>,
    /// Whether that heartbeat's response said that the broker is fenced. The metadata cannot show it while the local
    /// disk hangs.
    pub(crate) is_fenced: bool,
    /// Since when the controller has reported a duplicate registration, and whether that has been logged.
    duplicate: Option<(u64, bool)>,
    /// The start and the deadline of a controlled shutdown.
    leaving: Option<(u64, u64)>,
    /// This node has the wrong password for the cluster's encrypted backup, so its ControllerRegistration lists the
    /// feature [`WRONG_PASSWORD`].
    pub(crate) has_wrong_backup_password: bool,
}

impl BrokerLifecycle {
    pub(crate) fn new(settings: &BrokerSettings, found: &FoundMetadata) -> BrokerLifecycle {
        let was_empty = found.log.is_empty() && found.snapshot.as_ref().is_none_or(|(id, _)| id.offset == 0);
        let predecessors = found.predecessors.clone();
        BrokerLifecycle { incarnation: incarnation_id(settings), predecessors, was_empty, ..BrokerLifecycle::default() }
    }

    /// The incarnation id of this process, then those of the earlier ones in its log directories.
    pub(crate) fn incarnation_ids(&self) -> impl Iterator<Item = Uuid> {
        std::iter::once(self.incarnation).chain(self.predecessors.incarnations.iter().copied())
    }

    /// Looks for this process's registration in the committed metadata. An error is fatal to the broker.
    pub(crate) fn apply_image(&mut self, image: &MetadataImage) -> Result<(), String> {
        let id = image.settings().node_id;
        match image.broker(id) {
            Some(own) if own.incarnation_id == self.incarnation => self.epoch = Some(own.broker_epoch),
            _ if self.epoch.is_none() => {}
            Some(_) => {
                return Err(format!(
                    "another process has registered as broker {id}; give each node a node.id of its own"
                ));
            }
            None => return Err(format!("broker {id} was unregistered; start it again to re-register it")),
        }
        Ok(())
    }

    /// Whether this broker must send heartbeats. The controller uses a broker's session only to decide on failover, so
    /// a single node needs no session once it is registered and unfenced.
    pub(crate) fn needs_session(&self, image: &MetadataImage) -> bool {
        let id = image.settings().node_id;
        let is_registered = image.broker(id).is_some_and(|own| own.incarnation_id == self.incarnation);
        image.has_peers() || !is_registered || !image.is_active(id) || self.leaving.is_some()
    }

    /// Records that heartbeats are paused, so that the lack of responses does not count as a lost controller.
    pub(crate) fn suspend_session(&mut self) {
        self.accepted_ms = None;
    }

    /// Whether a registration or a heartbeat is due. If so, it is recorded as sent. A heartbeat does not wait for the
    /// previous response.
    pub(crate) fn is_due(&mut self, image: &MetadataImage, cluster: &ClusterSettings, timer: &mut Timer) -> bool {
        let is_waiting =
            self.leaving.is_some() || !image.is_unfenced(image.settings().node_id) || has_unregistered_cordons(image);
        let pause_ms = match self.in_flight {
            0 if self.has_failed => CONTROLLER_RETRY_MS,
            0 if is_waiting => FAST_HEARTBEAT_MS,
            _ => cluster.heartbeat_interval_ms,
        };
        let is_due = self.sent_ms.is_none_or(|ms| timer.is_due(ms + pause_ms));
        if is_due {
            (self.sent_ms, self.in_flight) = (Some(timer.now_ms), self.in_flight + 1);
            // Schedule a wake-up for the next heartbeat.
            timer.after(cluster.heartbeat_interval_ms);
        }
        is_due
    }

    /// Makes the next heartbeat due at once, after a change of the controller or of disk health.
    pub(crate) fn request_heartbeat(&mut self) {
        self.sent_ms = None;
    }

    /// Whether the controller has been silent for so long that it has probably fenced this broker.
    pub(crate) fn has_lost_controller(&self, cluster: &ClusterSettings, extra_ms: u64, timer: &mut Timer) -> bool {
        self.accepted_ms.is_some_and(|ms| timer.is_due(ms + cluster.peer_timeout_ms() + extra_ms))
    }

    /// Builds the BrokerRegistration request. `image` must be up to date.
    pub(crate) fn registration_request(
        &self,
        image: &MetadataImage,
        cluster: &ClusterSettings,
        voters: &VoterSet,
    ) -> Call {
        let (settings, broker_id) = (image.settings(), image.settings().node_id);
        // The previous broker epoch tells the controller that the broker has lost no records (KIP-966). If the
        // controller elects leaders by comparing logs, each replica reports separately whether it may have lost
        // records. One topic that does not flush then need not remove all of this broker's replicas from the eligible
        // leader replicas.
        let previous = if always_compares_logs(image, voters) {
            self.predecessors.last_epoch(image, &cluster.directory_ids)
        } else {
            self.predecessors.last_epoch_if_no_data_lost(image, &cluster.directory_ids)
        };
        // A failed log directory is removed from the registration. So a directory that the registration does not list
        // may be the empty replacement of that disk, and the broker may have lost records.
        let registered = image.broker(broker_id).map(|last| &last.log_dirs).filter(|all| !all.is_empty());
        let has_new_dir =
            registered.is_some_and(|all| directories(settings, cluster).any(|(_, id)| !all.contains(&id)));
        let previous = previous.filter(|_| !has_new_dir);
        let listeners = settings.listeners.iter().map(|listener| {
            let (host, port) = listener.endpoint(listener.bind);
            broker_registration::Listener {
                name: listener.name.clone().into(),
                host: host.into(),
                port,
                security_protocol: settings.security.protocol(&listener.name) as i16,
            }
        });
        let features =
            features::registered_by_broker(&settings.statics).map(|(name, min, max)| (name.to_owned(), min, max));
        let features = features.chain(backup_settings::features(&settings.statics).map(|name| (name, 0, 1)));
        let features = features.map(|(name, min, max)| broker_registration::Feature {
            name: name.into(),
            min_supported_version: min,
            max_supported_version: max,
        });
        let request = BrokerRegistrationRequest {
            broker_id,
            cluster_id: image.cluster_id().unwrap_or_default().to_owned().into(),
            incarnation_id: self.incarnation,
            listeners: listeners.collect(),
            features: features.collect(),
            rack: settings.rack.clone().map(Into::into),
            is_migrating_zk_broker: false,
            log_dirs: directories(settings, cluster).map(|(_, id)| id).collect(),
            previous_broker_epoch: previous.unwrap_or(-1),
        };

        // Migrating this node back to Kafka removes the probe files, so their absence does not indicate an old copy.
        // That migration leaves the last broker epoch in Kafka's clean shutdown file, or -1 if the epoch was not known.
        let last_epoch = image.broker(broker_id).map(|last| last.broker_epoch);
        let generations = match self.predecessors.kafka_epoch {
            Some(epoch) if epoch == -1 || Some(epoch) == last_epoch => {
                self.probe_files.startup_generations_except_initial(&cluster.directory_ids)
            }
            _ => self.probe_files.startup_generations(&cluster.directory_ids),
        };
        let history = History {
            is_outdated: self.is_outdated(image, cluster),
            incarnations: self.predecessors.incarnations.clone(),
            generations,
        };
        let encode = move |writer: &mut protocol::Writer, version| history.encode(&request, writer, version);
        Call { encode: Box::new(encode), ..Call::of(BrokerRegistrationRequest::default()) }
    }

    /// Whether the log directories are an old copy: they have the directory ids of the broker's last registration, but
    /// the process that made that registration has never written to them.
    fn is_outdated(&self, image: &MetadataImage, cluster: &ClusterSettings) -> bool {
        let (settings, ids) = (image.settings(), &cluster.directory_ids);
        let Some(last) = image.broker(settings.node_id).filter(|it| image.is_ringlog(it.broker_id)) else {
            return false;
        };
        if last.log_dirs.iter().any(|id| !ids.contains(id)) || self.predecessors.last_epoch(image, ids).is_some() {
            return false;
        }

        // Only the metadata log's directory stores the incarnation ids. If that disk alone was replaced or restored,
        // the other directories may still be current, which their probe files show.
        let generations = self.probe_files.startup_generations(ids);
        let is_current = |id: &Uuid| generations.0.get(id).is_some_and(|it| it.broker_epoch == last.broker_epoch);
        if !last.log_dirs.is_empty() && last.log_dirs.iter().all(is_current) {
            return false;
        }
        let has_other_incarnations = !self.predecessors.incarnations.is_empty();
        if ids.get(cluster.metadata_directory).is_some_and(|id| last.log_dirs.contains(id)) {
            has_other_incarnations || self.was_empty
        } else {
            has_other_incarnations && !settings.is_for_partitions(cluster.metadata_directory)
        }
    }

    /// Handles the BrokerRegistration response. An error is fatal to the broker.
    pub(crate) fn handle_registration_response(
        &mut self,
        response: Result<BrokerRegistrationResponse, CallError>,
        image: &MetadataImage,
        cluster: &ClusterSettings,
        now_ms: u64,
    ) -> Result<(), String> {
        let code = response.ok().and_then(|response| ErrorCode::try_from(response.error_code).ok());
        (self.in_flight, self.has_failed) = (self.in_flight - 1, code != Some(ErrorCode::None));
        let id = image.settings().node_id;
        match code {
            Some(ErrorCode::DuplicateBrokerRegistration) => {
                let at = image
                    .endpoint(id, &cluster.inter_broker_listener_name)
                    .map(|at| format!(" at {}:{}", at.host, at.port));
                let is_rejected = image.duplicates().iter().any(|it| it.incarnation_id == self.incarnation);
                let (at, is_down) = (at.unwrap_or_default(), !image.is_unfenced(id));
                let mut text = if is_rejected && is_down {
                    format!("these log directories were refused as a duplicate of broker {id}{at}")
                } else {
                    format!("broker {id} is running already{at}")
                };
                text += "; give each node a node.id of its own";
                if is_rejected {
                    text += ". To replace that broker with this node, stop it and run `ringlog kafka-cluster unregister`, which gives up the \
                             records that only that broker has";
                }
                let (since_ms, is_logged) = self.duplicate.get_or_insert((now_ms, false));
                if now_ms >= *since_ms + cluster.initial_broker_registration_timeout_ms {
                    return Err(text);
                } else if now_ms >= *since_ms + 2 * cluster.session_timeout_ms && !std::mem::replace(is_logged, true) {
                    if is_rejected {
                        tracing::error!("{text}");
                    } else if image.broker(id).is_some_and(|before| before.fenced) {
                        tracing::info!(
                            "broker {id} waits until the controller expires the session of its previous process"
                        );
                    } else {
                        tracing::warn!(
                            "{text}. If that process has just exited, this node waits for its session to expire"
                        );
                    }
                }
                Ok(())
            }
            Some(ErrorCode::InvalidRegistration) => Err(format!(
                "the controller refuses broker {id}: a directory.id of its log directories is a duplicate, or \
                 belongs to another broker. A directory cannot be copied to create a new node: start with an empty \
                 one"
            )),
            Some(
                code @ (ErrorCode::UnsupportedVersion
                | ErrorCode::InconsistentClusterId
                | ErrorCode::ClusterAuthorizationFailed),
            ) => check_levels(image).and(Err(format!("the controller refuses broker {id}: {code}"))),
            _ => Ok(()),
        }
    }

    /// Builds the BrokerHeartbeat request. All shards have applied the metadata below offset `applied`.
    pub(crate) fn heartbeat_request(
        &self,
        image: &MetadataImage,
        cluster: &ClusterSettings,
        applied: i64,
        health: &NodeHealth,
        flush_latency_ms: u64,
    ) -> Call {
        let settings = image.settings();
        let failed = cluster.directory_ids.iter().zip(&health.dirs).filter(|(_, state)| **state == DirHealth::Failed);
        let failed: Vec<Uuid> = failed.map(|(id, _)| *id).collect();
        let has_none_left = directories(settings, cluster).all(|(_, id)| failed.contains(&id));
        let cordoned = directories(settings, cluster)
            .filter(|(dir, _)| cordon::is_cordoned(image.layers(), &dir.path))
            .map(|(_, id)| id);
        let mut request = BrokerHeartbeatRequest {
            broker_id: settings.node_id,
            broker_epoch: self.epoch.unwrap_or(-1),
            current_metadata_offset: applied - 1,
            want_fence: applied == 0 || has_none_left || health.has(DirHealth::Hanging),
            want_shut_down: self.leaving.is_some(),
            // The controller cannot remove the last directory from a registration, and Kafka's controller would retry
            // that at every heartbeat. So report no offline directories if all have failed.
            offline_log_dirs: if has_none_left { Vec::new() } else { failed },
            cordoned_log_dirs: Some(cordoned.collect()),
        };

        let takes_partitions = |(at, (dir, state)): (usize, (&LogDir, &DirHealth))| {
            *state == DirHealth::Healthy
                && !dir.is_offline
                && settings.is_for_partitions(at)
                && !cordon::is_cordoned(image.layers(), &dir.path)
        };
        let report = HealthReport {
            is_unwritable: !settings.log_dirs.iter().zip(&health.dirs).enumerate().any(takes_partitions),
            is_hanging: health.has(DirHealth::Hanging),
            latency_ms: flush_latency_ms,
            has_unreachable_peers: health.has_unreachable_peers,
        };
        let encode = move |writer: &mut protocol::Writer, version| {
            request.offline_log_dirs.retain(|_| version >= 1);
            request.cordoned_log_dirs.take_if(|_| version < 2);
            report.encode(&request, writer, version)
        };
        Call { encode: Box::new(encode), ..Call::of(BrokerHeartbeatRequest::default()) }
    }

    /// Handles the BrokerHeartbeat response.
    pub(crate) fn handle_heartbeat_response(
        &mut self,
        response: Result<BrokerHeartbeatResponse, CallError>,
        now_ms: u64,
    ) {
        let response = response.ok().filter(|response| response.error_code == ErrorCode::None.code());
        (self.in_flight, self.has_failed) = (self.in_flight - 1, response.is_none());
        if let Some(response) = &response {
            (self.accepted_ms, self.is_fenced) = (Some(now_ms), response.is_fenced);
        }
        if let (Some(response), Some((begin_ms, end_ms))) = (response, &mut self.leaving)
            && now_ms < *end_ms
        {
            *end_ms = if response.should_shut_down {
                now_ms
            } else {
                (now_ms + SHUTDOWN_SILENCE_MS).min(*begin_ms + SHUTDOWN_MS_MAX)
            };
        }
    }

    /// Begins a controlled shutdown.
    pub(crate) fn begin_controlled_shutdown(&mut self, now_ms: u64) {
        self.leaving.get_or_insert((now_ms, now_ms + if self.epoch.is_some() { SHUTDOWN_SILENCE_MS } else { 0 }));
    }

    /// Whether the controlled shutdown has been granted or has timed out.
    pub(crate) fn is_shutdown_complete(&self, timer: &mut Timer) -> bool {
        self.leaving.is_some_and(|(_, end_ms)| timer.is_due(end_ms))
    }

    /// The ControllerRegistration request, or `None` if this node is not a controller or the metadata already has its
    /// registration.
    pub(crate) fn controller_registration(&self, image: &MetadataImage, cluster: &ClusterSettings) -> Option<Call> {
        let settings = image.settings();
        let controller_id = cluster.controller.as_ref().map(|_| settings.node_id)?;
        let is_known = image.members().controllers.get(&controller_id).is_some_and(|own| {
            own.incarnation_id == self.incarnation
                && own.features.iter().any(|it| it.name == WRONG_PASSWORD) == self.has_wrong_backup_password
        });
        if is_known || image.metadata_version() < features::CONTROLLERS_SINCE {
            return None;
        }
        let listeners = settings.controller_listeners().map(|(name, listener)| controller_registration::Listener {
            name: name.to_owned().into(),
            host: listener.advertised.host.into(),
            port: listener.advertised.port,
            security_protocol: settings.security.protocol(name) as i16,
        });
        let backup = backup_settings::features(&settings.statics)
            .chain(self.has_wrong_backup_password.then(|| WRONG_PASSWORD.to_owned()))
            .map(|name| (name, 0, 1));
        let features = features::registered().map(|(name, min, max)| (name.to_owned(), min, max)).chain(backup);
        let features = features.map(|(name, min, max)| controller_registration::Feature {
            name: name.into(),
            min_supported_version: min,
            max_supported_version: max,
        });
        Some(Call::of(ControllerRegistrationRequest {
            controller_id,
            incarnation_id: self.incarnation,
            zk_migration_ready: false,
            listeners: listeners.collect(),
            features: features.collect(),
        }))
    }
}

/// Whether partition leaders are always elected by comparing logs (`controller/compare.rs`): every broker reports its
/// replicas' log ends, and every voter would compare them as the controller.
fn always_compares_logs(image: &MetadataImage, voters: &VoterSet) -> bool {
    let compares = |id: i32| {
        let controller = image.members().controllers.get(&id);
        controller.is_some_and(|controller| controller.features.iter().any(|it| it.name == features::RINGLOG_REPORTS))
    };
    image.has_elr()
        && image.brokers().into_iter().all(|id| image.sends_replica_reports(id))
        && voters.iter().all(|voter| compares(voter.key.id))
}

/// Whether this broker's registration, by which the controller places replicas, lags behind its `cordoned.log.dirs`.
pub(crate) fn has_unregistered_cordons(image: &MetadataImage) -> bool {
    let settings = image.settings();
    let Some(own) = image.broker(settings.node_id).filter(|_| image.has_peers()) else { return false };
    let registered = own.cordoned_log_dirs.as_deref().unwrap_or_default();
    let mut dirs = directories(settings, settings.cluster()).filter(|(_, id)| own.log_dirs.contains(id));
    image.supports_cordons()
        && dirs.any(|(dir, id)| cordon::is_cordoned(image.layers(), &dir.path) != registered.contains(&id))
}

/// The log directories that can hold partitions, with their ids.
fn directories<'a>(
    settings: &'a BrokerSettings,
    cluster: &'a ClusterSettings,
) -> impl Iterator<Item = (&'a LogDir, Uuid)> {
    let all = settings.log_dirs.iter().zip(cluster.directory_ids.iter().copied()).enumerate();
    all.filter(|(at, (_, id))| !id.is_zero() && settings.is_for_partitions(*at)).map(|(_, dir)| dir)
}

/// Checks that this release supports all finalized feature levels. The error tells the operator what to do.
pub(crate) fn check_levels(image: &MetadataImage) -> Result<(), String> {
    features::check(image.levels())
}
