//! How a broker drives the controller, and what it keeps for requests that wait for a change of the metadata.
//!
//! Shard 0 has the controller while the node leads the quorum. Clients reach it through `cluster::forward`.

use super::admin_log::{Requester, Uncommitted};
use super::{keystores, local_configs};
use crate::access::Access;
use crate::api::controller_request::{Change, ControllerResponse, Planner, Planning};
use crate::api::{k44_incremental_alter_configs, k58_envelope};
use crate::controller::plan::{Rejection, TakeOver};
use crate::controller::{CONTROLLER, ChangeTicket, Controller, ControllerOutput};
use crate::loggers::Loggers;
use crate::metadata::{MetadataImage, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use crate::request::{Disconnect, Header, Request};
use crate::serve::effects::Effect;
use crate::serve::shard_message::{ShardEffect, ShardMessage};
use crate::{Broker, Chunk, Origin, Store};
use protocol::{ApiKey, ErrorCode, Uuid};
use rustc_hash::FxHashMap;
use std::collections::VecDeque;
use std::sync::Arc;

/// A response that leaves when its change is done.
#[derive(Debug)]
struct Waiting {
    ticket: ChangeTicket,
    deadline_ms: u64,
    origin: Origin,
    header: Header,
    answer: ControllerResponse,
}

/// A broker's part in administration.
#[derive(Debug)]
pub(crate) struct ControllerHost<C> {
    /// On shard 0, while the node leads the quorum.
    pub(super) controller: Option<Controller>,
    /// The headers of the envelopes whose requests are being served.
    pub(crate) envelopes: FxHashMap<Origin, Header>,
    /// Why the metadata log cannot be served.
    pub(super) failure: Option<String>,
    /// By order of arrival.
    waiting: Vec<Waiting>,
    uncommitted: Uncommitted,
    /// Requests that came before the first image did.
    early: Vec<Request<C>>,
    /// Requests that wait until their key or trust stores have been tried, by ticket.
    pub(super) trials: FxHashMap<u64, (Request<C>, Planner<C>)>,
    /// Why topics could not be made on demand, as far as the operator was told.
    refusals_told: Vec<ErrorCode>,
    /// The levels of our loggers. On shard 0.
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
            early: Vec::new(),
            trials: FxHashMap::default(),
            refusals_told: Vec::new(),
            loggers,
        }
    }

    /// A topic was not made on demand. The client hears no reason and asks again and again, so that the operator has to hear
    /// it, and once is enough. A topic that exists by now is none.
    pub(super) fn log_auto_create_failure(&mut self, image: &MetadataImage, topic: &str, rejection: &Rejection) {
        if rejection.code == ErrorCode::TopicAlreadyExists || self.refusals_told.contains(&rejection.code) {
            tracing::debug!(topic, %rejection, "topic not auto-created");
            return;
        }
        self.refusals_told.push(rejection.code);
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

    /// Keeps a request for when the first image is there.
    pub(crate) fn defer_until_ready(&mut self, request: &Request<C>) {
        self.early.push(request.clone());
    }

    fn set_loggers(&mut self, loggers: Loggers, effects: &mut VecDeque<ShardEffect<C>>) {
        if loggers != self.loggers {
            self.loggers = loggers.clone();
            effects.push_back(Effect::Loggers(loggers));
        }
    }

    /// The change that a response waits for. An answer that changed nothing was found in the newest metadata, so that it waits for
    /// the changes before it, as in Kafka: a topic that exists already may not be durable yet.
    fn awaited(&mut self, own: Option<ChangeTicket>) -> Option<ChangeTicket> {
        let ticket = own.or_else(|| self.controller()?.last_unfinished());
        ticket.filter(|_| !marks::planted!("broker: answer a change before it is durable"))
    }

    fn take(&mut self, wanted: impl Fn(&Waiting) -> bool) -> Vec<Waiting> {
        self.waiting.extract_if(.., |waiting| wanted(waiting)).collect()
    }

    /// When the first waiting request gives up, in monotonic milliseconds.
    pub(crate) fn deadline(&self) -> Option<u64> {
        self.waiting.iter().map(|waiting| waiting.deadline_ms).min()
    }

    /// The controller, once it serves.
    pub(crate) fn controller(&mut self) -> Option<&mut Controller> {
        self.controller.as_mut()
    }
}

impl<S: Store> Broker<S> {
    /// Whether the metadata is there: before that, no request can be answered truthfully.
    pub fn is_ready(&self) -> bool {
        self.image.cluster_id().is_some()
    }

    /// Why the metadata log of this shard cannot be served. The process must say so and end.
    pub fn start_failure(&self) -> Option<&str> {
        self.controller_host.failure.as_deref()
    }

    /// Makes a topic that someone needs, with the defaults for its name. It is there when an image says so; asking again
    /// does no harm.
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

    /// Makes topics of `found` that the metadata does not know, with the settings that they had, and gives internal topics the
    /// policy that they must have. On shard 0, once [`Broker::is_ready`]; the topics are there when the image lists their ids,
    /// which are the answer. Names that are taken are left alone. `producer_id` is the highest in any log: ids that are in use
    /// must not be given out again.
    pub fn take_over(&mut self, found: &TakeOver, producer_id: Option<i64>) -> Vec<Uuid> {
        assert!(self.shard == CONTROLLER, "only the controller's shard changes metadata");
        let Some(controller) = self.controller_host.controller().filter(|_| !self.image.has_peers()) else {
            return Vec::new();
        };
        let mut plan = controller.plan();
        let report = plan.take_over_all(found, producer_id);
        controller.stage(plan);
        self.drive_controller();
        report.tell()
    }

    /// Sends a request on to the controller's shard, or keeps it until the controller serves. `true`: it is taken care of.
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

    /// Has the active controller serve a request, wherever that is.
    pub(super) fn serve_controller_request(
        &mut self,
        request: &Request<S::Chunk>,
        planner: Planner<S::Chunk>,
    ) -> Result<(), Disconnect> {
        let is_at_broker = !request.client.is_at_controller;
        if is_at_broker && self.pass_to_controller_shard(request) {
            return Ok(());
        }
        // The broker that forwarded a request has validated it.
        if !self.controller_host.envelopes.contains_key(&request.origin)
            && let Err(why) = local_configs::check(request, self.access(request), &self.settings, &self.image)
        {
            return self.respond_without_controller(request, planner, Some(&why));
        }
        if is_at_broker
            && let Some((values, named)) = keystores::to_try(request, self.access(request), &self.settings, &self.image)
        {
            let ticket = self.pending_requests.next_id();
            self.controller_host.trials.insert(ticket, (request.clone(), planner));
            self.effects.push_back(Effect::TryStores { ticket, values, named });
            return Ok(());
        }
        self.plan_change(request, planner)
    }

    /// The same on the controller's shard, with nothing more to wait for.
    pub(super) fn plan_change(
        &mut self,
        request: &Request<S::Chunk>,
        planner: Planner<S::Chunk>,
    ) -> Result<(), Disconnect> {
        if k44_incremental_alter_configs::is_of_loggers(request) {
            return self.respond_without_controller(request, planner, None);
        }
        if !request.client.is_at_controller {
            self.forward_to_active_controller(request);
            return Ok(());
        }
        let (mut loggers, has_failed) = (self.controller_host.loggers.clone(), self.metadata_log_failure().is_some());
        let Some(controller) = self.controller_host.controller() else {
            return self.respond_without_controller(request, planner, Some(&ErrorCode::NotController.into()));
        };
        let newest = Arc::clone(controller.newest());
        let access = Access::new(&newest, &request.client, request.header.key).audited(&self.audit, self.now.mono_ms);
        if let Err(code) = access.cluster() {
            return self.respond_without_controller(request, planner, Some(&code.into()));
        }
        let Change { plan, answer, timeout_ms } =
            planner(&mut Planning { controller, loggers: &mut loggers, access, now: self.now }, request)?;
        // A change may only seem to have no effect: a controller that has been replaced may not know the ACL, and a failed log may hold a
        // change that the next start replays. Neither can commit, though.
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
            self.respond(origin, header, |writer, version| answer.encode(writer, version));
            self.drive_controller();
            return Ok(());
        };
        if let Some(ticket) = self.controller_host.awaited(ticket) {
            let deadline_ms = self.now.mono_ms.saturating_add(u64::try_from(timeout_ms).unwrap_or_default());
            self.controller_host.waiting.push(Waiting { ticket, deadline_ms, origin, header: header.clone(), answer });
            self.drive_controller();
        } else {
            self.drive_controller();
            self.respond(origin, header, |writer, version| answer.encode(writer, version));
        }
        Ok(())
    }

    /// Answers a request by this node's image, and writes nothing: it needs no record, or has failed for the reason `why`.
    pub(super) fn respond_without_controller(
        &mut self,
        request: &Request<S::Chunk>,
        planner: Planner<S::Chunk>,
        why: Option<&Rejection>,
    ) -> Result<(), Disconnect> {
        let (access, mut loggers) = (self.access(request).quietly(), self.controller_host.loggers.clone());
        // Who has no right to the request learns nothing of what there is.
        let denial = access.cluster().err().map(Rejection::from);
        let denial = denial.as_ref().or(why.filter(|why| why.code == ErrorCode::ClusterAuthorizationFailed));
        let image = denial
            .map_or_else(|| Arc::clone(&self.image), |_| Arc::new(MetadataImage::new(Arc::clone(&self.settings))));
        let (controller, why) = (&mut Controller::new(image, 1, 0), why.or(denial));
        let access = if why.is_none() { self.access(request) } else { access };
        let planning = &mut Planning { controller, loggers: &mut loggers, access, now: self.now };
        let mut answer = planner(planning, request)?.answer;
        match why {
            Some(why) => answer.fail(why),
            None => self.controller_host.set_loggers(loggers, &mut self.effects),
        }
        self.respond(request.origin, &request.header, |writer, version| answer.encode(writer, version));
        Ok(())
    }

    /// This node is not the active controller any more. Whether its changes count, the next one decides.
    pub(super) fn resign_controller(&mut self) {
        self.controller_host.controller = None;
        self.controller_host.uncommitted.handle_resignation();
        for waiter in self.controller_host.take(|_| true) {
            self.resolve(waiter, Err(ErrorCode::NotController));
        }
    }

    /// Does what the controller wants until it wants nothing.
    pub(crate) fn drive_controller(&mut self) {
        while let Some(controller) = self.controller_host.controller()
            && let Some(output) = controller.poll()
        {
            match output {
                ControllerOutput::Append { ticket, batch } => self.append_to_quorum(ticket, &batch),
                // The shards get what the quorum commits, as those of every other node do.
                ControllerOutput::Publish(image) => controller.applied(CONTROLLER, image.version()),
                ControllerOutput::Done { ticket, result } => {
                    self.controller_host.uncommitted.handle_done(ticket, result);
                    for waiter in self.controller_host.take(|waiting| waiting.ticket == ticket) {
                        self.resolve(waiter, result);
                    }
                }
            }
        }
    }

    fn resolve(&mut self, Waiting { origin, header, mut answer, .. }: Waiting, result: Result<(), ErrorCode>) {
        if result == Err(ErrorCode::NotController)
            && let Some(envelope) = self.controller_host.envelopes.remove(&origin)
        {
            return k58_envelope::respond(self, origin, &envelope, Err(ErrorCode::NotController));
        }
        if let Err(code) = result {
            answer.fail(&Rejection::new(code, "The change could not be recorded, or not in time"));
        }
        self.respond(origin, &header, |writer, version| answer.encode(writer, version));
    }

    /// Ends the waiting of requests whose time is over, and serves those that came too early. Once a turn.
    pub(crate) fn resume_admin_requests(&mut self) {
        if self.controller_host.waiting.is_empty() && self.controller_host.early.is_empty() {
            return;
        }
        let now_ms = self.now.mono_ms;
        if self.controller_host.deadline().is_some_and(|deadline_ms| deadline_ms <= now_ms) {
            for waiter in self.controller_host.take(|waiting| waiting.deadline_ms <= now_ms) {
                self.resolve(waiter, Err(ErrorCode::RequestTimedOut));
            }
        }

        if self.is_ready() && !self.controller_host.early.is_empty() {
            for request in std::mem::take(&mut self.controller_host.early) {
                self.serve_request(&request);
            }
        }
    }
}
