//! Hosts the active controller, and holds the requests that wait for their metadata changes to be committed.
//!
//! The controller runs on shard 0 while this node leads the quorum. Clients' requests reach it through
//! `cluster::forward`.

use super::admin_log::{Requester, Uncommitted};
use super::{keystores, local_configs};
use crate::access::Access;
use crate::api::controller_request::{Change, ControllerResponse, Planner, Planning};
use crate::api::{k20_delete_topics, k44_incremental_alter_configs, k58_envelope};
use crate::backup::topic_deletions::{self, TopicDeletions};
use crate::controller::plan::{Rejection, TakeOver, violated_rule};
use crate::controller::{CONTROLLER, ChangeTicket, Controller, ControllerOutput};
use crate::loggers::Loggers;
use crate::metadata::{MetadataImage, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use crate::request::{Disconnect, Header, Request};
use crate::serve::host::Effect;
use crate::serve::shard_message::ShardMessage;
use crate::{Broker, Chunk, Origin, Storage};
use protocol::{ApiKey, ErrorCode, Uuid};
use rustc_hash::FxHashMap;
use std::collections::VecDeque;
use std::sync::Arc;

/// A response that is sent once its change is committed and applied.
#[derive(Debug)]
struct PendingChange {
    ticket: ChangeTicket,
    deadline_ms: u64,
    origin: Origin,
    header: Header,
    response: ControllerResponse,
}

/// A shard's state for administrative requests.
#[derive(Debug)]
pub(crate) struct ControllerHost<C> {
    /// The active controller. It exists only on shard 0, while this node leads the quorum.
    pub(super) controller: Option<Controller>,
    /// The headers of the Envelope requests (KIP-590) whose forwarded requests are being served.
    pub(crate) envelopes: FxHashMap<Origin, Header>,
    /// Why the metadata log cannot be used.
    pub(super) failure: Option<String>,
    /// The responses that wait for a commit, in order of arrival.
    waiting: Vec<PendingChange>,
    uncommitted: Uncommitted,
    /// Requests that arrived before the first metadata image.
    deferred: Vec<Request<C>>,
    /// Requests that wait for the validation of their key stores or trust stores, by ticket.
    pub(super) awaiting_keystores: FxHashMap<u64, (Request<C>, Planner<C>)>,
    topic_deletions: TopicDeletions<(Request<C>, Planner<C>)>,
    /// The errors of topic auto-creation that have been logged as warnings, each with its rule of the topic policy.
    logged_failures: Vec<(ErrorCode, Option<&'static str>)>,
    /// This node's logger levels. On shard 0.
    pub(crate) loggers: Loggers,
}

impl<C: Chunk> ControllerHost<C> {
    pub(crate) fn new(loggers: Loggers) -> Self {
        Self {
            controller: None,
            envelopes: FxHashMap::default(),
            failure: None,
            waiting: Vec::new(),
            uncommitted: Uncommitted::default(),
            deferred: Vec::new(),
            awaiting_keystores: FxHashMap::default(),
            topic_deletions: TopicDeletions::new(),
            logged_failures: Vec::new(),
            loggers,
        }
    }

    /// Logs why a topic was not auto-created. The client gets no reason and retries forever, so the operator must be
    /// notified, but once per error code and rule is enough.
    pub(super) fn log_auto_create_failure(&mut self, image: &MetadataImage, topic: &str, rejection: &Rejection) {
        let cause = (rejection.code, violated_rule(rejection));
        if rejection.code == ErrorCode::TopicAlreadyExists || self.logged_failures.contains(&cause) {
            tracing::debug!(topic, %rejection, "topic not auto-created");
            return;
        }

        self.logged_failures.push(cause);
        let advice = match rejection.code {
            ErrorCode::InvalidReplicationFactor if !image.has_peers() => " Set default.replication.factor=1",
            ErrorCode::InvalidReplicationFactor if topic == OFFSETS_TOPIC => {
                " Start more brokers, or lower offsets.topic.replication.factor"
            }
            ErrorCode::InvalidReplicationFactor if topic == TRANSACTIONS_TOPIC => {
                " Start more brokers, or lower transaction.state.log.replication.factor"
            }
            ErrorCode::InvalidReplicationFactor if topic == SHARE_STATE_TOPIC => {
                " Start more brokers, or lower share.coordinator.state.topic.replication.factor"
            }
            ErrorCode::InvalidReplicationFactor => " Start more brokers, or lower default.replication.factor",
            _ => "",
        };
        tracing::warn!("topic {topic} cannot be auto-created: {rejection}{advice}");
    }

    /// Holds a request until the first metadata image has been applied.
    pub(crate) fn defer_until_ready(&mut self, request: &Request<C>) {
        self.deferred.push(request.clone());
    }

    fn set_loggers(&mut self, loggers: Loggers, effects: &mut VecDeque<Effect<C>>) {
        if loggers != self.loggers {
            self.loggers = loggers.clone();
            effects.push_back(Effect::Loggers(loggers));
        }
    }

    /// The change that a response must wait for. A request that changed nothing has still read uncommitted metadata, so
    /// it waits for the earlier changes, as in Kafka: a topic that "already exists" may not be committed yet.
    fn awaited_change(&mut self, own_ticket: Option<ChangeTicket>) -> Option<ChangeTicket> {
        let ticket = own_ticket.or_else(|| self.controller()?.last_pending_change());
        ticket.filter(|_| !marks::injected_bug!("broker: acknowledge a change before it is durable"))
    }

    fn take(&mut self, wanted: impl Fn(&PendingChange) -> bool) -> Vec<PendingChange> {
        self.waiting.extract_if(.., |waiting| wanted(waiting)).collect()
    }

    /// When the first waiting request times out, in monotonic milliseconds.
    pub(crate) fn deadline(&self) -> Option<u64> {
        self.waiting.iter().map(|waiting| waiting.deadline_ms).chain(self.topic_deletions.deadline_ms()).min()
    }

    /// The active controller, if this shard hosts it.
    pub(crate) fn controller(&mut self) -> Option<&mut Controller> {
        self.controller.as_mut()
    }
}

impl<S: Storage> Broker<S> {
    /// Whether this shard has applied a metadata image. Until then, responses about the cluster would be wrong.
    pub fn is_ready(&self) -> bool {
        self.image.cluster_id().is_some()
    }

    /// Why this shard's metadata log cannot be used. The process must report it and exit.
    pub fn start_failure(&self) -> Option<&str> {
        self.controller_host.failure.as_deref()
    }

    /// Requests the creation of a topic, with the defaults for its name. The topic appears in a later image. Repeating
    /// the call is harmless.
    pub(crate) fn ensure_topic(&mut self, name: &str) {
        if self.image.topic(name).is_some() {
            return;
        }
        if self.shard != CONTROLLER {
            let msg = ShardMessage::EnsureTopic { name: name.into() };
            self.effects.push_back(Effect::Send { to: CONTROLLER, msg });
            return;
        }
        self.request_topics(&[name.to_owned()], &[], None);
    }

    /// Imports the topics that a single node has found in its log directories. Registers those in `found` that the
    /// metadata lacks, with their previous configurations, and gives internal topics their required cleanup policy.
    /// Names that are taken are skipped. `producer_id` is the highest in any log, so that no id in use is assigned
    /// again.
    ///
    /// Returns the ids of the new topics, which appear in a later image. Call it on shard 0, once [`Broker::is_ready`].
    pub fn take_over(&mut self, found: &TakeOver, producer_id: Option<i64>) -> Vec<Uuid> {
        assert!(self.shard == CONTROLLER, "only the controller's shard changes metadata");
        let Some(controller) = self.controller_host.controller().filter(|_| !self.image.has_peers()) else {
            return Vec::new();
        };
        let mut plan = controller.plan();
        let report = plan.take_over_all(found, producer_id);
        controller.stage(plan);
        self.drive_controller();
        report.log_and_list_topics()
    }

    /// Forwards a request to the controller's shard, or defers it until there is metadata. Returns false if the caller
    /// is on that shard and can serve the request now.
    pub(crate) fn pass_to_controller_shard(&mut self, request: &Request<S::Chunk>) -> bool {
        if self.shard != CONTROLLER {
            self.forward(CONTROLLER, request);
            return true;
        }
        if !self.is_ready() {
            self.controller_host.defer_until_ready(request);
            return true;
        }
        false
    }

    /// Serves a request that changes metadata: validates what only this broker can, then passes it to the active
    /// controller.
    pub(super) fn serve_controller_request(
        &mut self,
        request: &Request<S::Chunk>,
        planner: Planner<S::Chunk>,
    ) -> Result<(), Disconnect> {
        let is_on_broker_listener = !request.client.is_on_controller_listener;
        if is_on_broker_listener && self.pass_to_controller_shard(request) {
            return Ok(());
        }

        // The broker that forwarded a request has validated it.
        if !self.controller_host.envelopes.contains_key(&request.origin)
            && let Err(rejection) = local_configs::check(request, self.access(request), &self.settings, &self.image)
        {
            return self.respond_without_controller(request, planner, Some(&rejection));
        }

        if is_on_broker_listener
            && let Some((values, changed_keys)) =
                keystores::to_validate(request, self.access(request), &self.settings, &self.image)
        {
            let ticket = self.pending_requests.next_id();
            self.controller_host.awaiting_keystores.insert(ticket, (request.clone(), planner));
            self.effects.push_back(Effect::ValidateKeystores { ticket, values, changed_keys });
            return Ok(());
        }
        self.plan_change(request, planner)
    }

    /// Plans a validated request and stages its records, or forwards it if it arrived on a broker's listener.
    pub(super) fn plan_change(
        &mut self,
        request: &Request<S::Chunk>,
        planner: Planner<S::Chunk>,
    ) -> Result<(), Disconnect> {
        if k44_incremental_alter_configs::alters_only_loggers(request) {
            return self.respond_without_controller(request, planner, None);
        }
        if !request.client.is_on_controller_listener {
            self.forward_to_active_controller(request);
            return Ok(());
        }

        if self.await_backup(request, planner) { Ok(()) } else { self.stage_change(request, planner) }
    }

    /// Returns whether this request must wait. A topic deletion waits until the backup has written a restore point that
    /// includes the topic's last records, and later changes of topics queue behind that deletion.
    fn await_backup(&mut self, request: &Request<S::Chunk>, planner: Planner<S::Chunk>) -> bool {
        let ControllerHost { controller: Some(controller), topic_deletions, .. } = &mut self.controller_host else {
            return false;
        };
        let (key, newest) = (request.header.key, Arc::clone(controller.uncommitted_image()));
        if key == ApiKey::DeleteTopics
            && topic_deletions::is_backed_up(&self.image)
            && let Some(timeout_ms) =
                k20_delete_topics::deletion_timeout_ms(&newest, Access::new(&newest, &request.client, key), request)
        {
            topic_deletions.push_deletion(controller, (request.clone(), planner), timeout_ms, self.now);
            self.drive_controller();
            true
        } else if matches!(key, ApiKey::CreateTopics | ApiKey::CreatePartitions | ApiKey::DeleteTopics)
            && !topic_deletions.is_empty()
        {
            topic_deletions.push_later((request.clone(), planner));
            true
        } else {
            false
        }
    }

    /// Plans a request that has arrived at a controller, and stages its records.
    fn stage_change(&mut self, request: &Request<S::Chunk>, planner: Planner<S::Chunk>) -> Result<(), Disconnect> {
        // Authorize and plan against the newest metadata, which includes uncommitted changes.
        let (mut loggers, has_failed) = (self.controller_host.loggers.clone(), self.metadata_log_failure().is_some());
        let Some(controller) = self.controller_host.controller() else {
            return self.respond_without_controller(request, planner, Some(&ErrorCode::NotController.into()));
        };

        let newest = Arc::clone(controller.uncommitted_image());
        let access = Access::new(&newest, &request.client, request.header.key).audited(&self.audit, self.now.mono_ms);
        if let Err(code) = access.cluster() {
            return self.respond_without_controller(request, planner, Some(&code.into()));
        }

        let Change { plan, response, timeout_ms } =
            planner(&mut Planning { controller, loggers: &mut loggers, access, now: self.now }, request)?;

        // A request can wrongly look like a no-op: a deposed controller may have outdated ACLs, and a failed metadata
        // log may hold a change that the next start replays. Nothing can be committed in either case, so requiring a
        // commit makes the request fail.
        let needs_commit = match request.header.key {
            ApiKey::CreateAcls | ApiKey::DeleteAcls => newest.has_peers() || has_failed,
            ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs | ApiKey::AlterClientQuotas => {
                has_failed && plan.is_some()
            }
            _ => false,
        };

        let changes = Uncommitted::summary(plan.as_ref(), &newest);
        let mut ticket = plan.and_then(|plan| controller.stage(plan));
        if ticket.is_none() && needs_commit {
            ticket = controller.confirm_leadership();
        }

        if let Some(ticket) = ticket.filter(|_| !changes.is_empty()) {
            self.controller_host.uncommitted.insert(ticket, Requester::new(&request.client, &request.header), changes);
        }
        self.controller_host.set_loggers(loggers, &mut self.effects);

        let (origin, header) = (request.origin, &request.header);
        let Some(timeout_ms) = timeout_ms else {
            self.respond(origin, header, |writer, version| response.encode(writer, version));
            self.drive_controller();
            return Ok(());
        };

        if let Some(ticket) = self.controller_host.awaited_change(ticket) {
            let deadline_ms = self.now.mono_ms.saturating_add(u64::try_from(timeout_ms).unwrap_or_default());
            self.controller_host.waiting.push(PendingChange {
                ticket,
                deadline_ms,
                origin,
                header: header.clone(),
                response,
            });
            self.drive_controller();
        } else {
            self.drive_controller();
            self.respond(origin, header, |writer, version| response.encode(writer, version));
        }
        Ok(())
    }

    /// Responds from this node's own image, without writing records. Either the request needs none, or it has failed
    /// with `rejection`. The request's handler, `planner`, still runs, because it builds the response with one entry
    /// per requested item.
    pub(super) fn respond_without_controller(
        &mut self,
        request: &Request<S::Chunk>,
        planner: Planner<S::Chunk>,
        rejection: Option<&Rejection>,
    ) -> Result<(), Disconnect> {
        let (access, mut loggers) = (self.access(request).unaudited(), self.controller_host.loggers.clone());
        // An unauthorized client must learn nothing about the cluster, so its request is planned against an empty
        // image.
        let denial = access.cluster().err().map(Rejection::from);
        let denial =
            denial.as_ref().or(rejection.filter(|rejection| rejection.code == ErrorCode::ClusterAuthorizationFailed));
        let image = denial
            .map_or_else(|| Arc::clone(&self.image), |_| Arc::new(MetadataImage::new(Arc::clone(&self.settings))));
        let (controller, rejection) = (&mut Controller::new(image, 1, 0), rejection.or(denial));
        let access = if rejection.is_none() { self.access(request) } else { access };
        let planning = &mut Planning { controller, loggers: &mut loggers, access, now: self.now };
        let mut response = planner(planning, request)?.response;
        match rejection {
            Some(rejection) => response.fail(rejection),
            None => self.controller_host.set_loggers(loggers, &mut self.effects),
        }

        self.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
        Ok(())
    }

    /// Drops the controller after this node has lost the quorum's leadership. Its uncommitted changes survive only if
    /// the next leader's log has them.
    pub(super) fn resign_controller(&mut self) {
        self.controller_host.controller = None;
        self.controller_host.uncommitted.handle_resignation();
        for waiter in self.controller_host.take(|_| true) {
            self.complete_pending_change(waiter, Err(ErrorCode::NotController));
        }
        for (request, planner) in self.controller_host.topic_deletions.take_all() {
            match self.controller_host.envelopes.remove(&request.origin) {
                Some(envelope) => k58_envelope::respond(self, request.origin, &envelope, Err(ErrorCode::NotController)),
                None => self.resume_change(&request, planner),
            }
        }
    }

    /// Serves a request that has waited for the backup.
    fn resume_change(&mut self, request: &Request<S::Chunk>, planner: Planner<S::Chunk>) {
        if let Err(error) = self.stage_change(request, planner) {
            self.close_connection(request.origin, &error);
        }
        // Until the backup's next restore point, a restore would treat the deleted topic as one that still exists.
        let is_deletion = request.header.key == ApiKey::DeleteTopics && topic_deletions::is_backed_up(&self.image);
        if let Some(controller) = self.controller_host.controller().filter(|_| is_deletion) {
            topic_deletions::request_restore_point(controller);
            self.drive_controller();
        }
    }

    /// Performs the controller's outputs.
    pub(crate) fn drive_controller(&mut self) {
        while let Some(controller) = self.controller_host.controller()
            && let Some(output) = controller.poll()
        {
            match output {
                ControllerOutput::Append { ticket, batch } => self.append_to_quorum(ticket, &batch),
                // There is nothing to send: the shards get their images from the quorum's commits, as on every other
                // node. So only acknowledge the image, by its metadata log offset.
                ControllerOutput::Publish(image) => controller.applied(CONTROLLER, image.end_offset()),
                ControllerOutput::Done { ticket, result } => {
                    self.controller_host.uncommitted.handle_done(ticket, result);
                    for waiter in self.controller_host.take(|waiting| waiting.ticket == ticket) {
                        self.complete_pending_change(waiter, result);
                    }
                }
            }
        }
    }

    /// Sends the response of a change that was committed, has failed or has timed out. NOT_CONTROLLER goes in the
    /// envelope, so that the forwarding broker retries.
    fn complete_pending_change(
        &mut self,
        PendingChange { origin, header, mut response, .. }: PendingChange,
        result: Result<(), ErrorCode>,
    ) {
        if result == Err(ErrorCode::NotController)
            && let Some(envelope) = self.controller_host.envelopes.remove(&origin)
        {
            return k58_envelope::respond(self, origin, &envelope, Err(ErrorCode::NotController));
        }
        if let Err(code) = result {
            response.fail(&Rejection::new(code, "The metadata change failed to commit, or timed out"));
        }
        self.respond(origin, &header, |writer, version| response.encode(writer, version));
    }

    /// Times out waiting requests, and serves the deferred ones once there is metadata. Runs after each input.
    pub(crate) fn resume_admin_requests(&mut self) {
        let ControllerHost { waiting, deferred, topic_deletions, .. } = &self.controller_host;
        if waiting.is_empty() && deferred.is_empty() && topic_deletions.is_empty() {
            return;
        }
        let now_ms = self.now.mono_ms;
        while let Some((request, planner)) = self.controller_host.topic_deletions.poll(&self.image, now_ms) {
            self.resume_change(&request, planner);
        }
        if self.controller_host.deadline().is_some_and(|deadline_ms| deadline_ms <= now_ms) {
            for waiter in self.controller_host.take(|waiting| waiting.deadline_ms <= now_ms) {
                self.complete_pending_change(waiter, Err(ErrorCode::RequestTimedOut));
            }
        }

        if self.is_ready() && !self.controller_host.deferred.is_empty() {
            for request in std::mem::take(&mut self.controller_host.deferred) {
                self.serve_request(&request);
            }
        }
    }
}
