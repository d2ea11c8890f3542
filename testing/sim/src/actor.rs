//! The context of a script: virtual time, its own random stream, and one connection at a time.

use crate::checks::{Checked, Violation, ensure, name_of};
use crate::clients::zones;
use crate::cluster::process::NEVER;
use crate::net::peer::Peer;
use crate::net::wire::{self, Link};
use crate::plan::pick;
use crate::scene::Scene;
use broker::PartitionKey;
use broker::metadata::PartitionImage;
use engine::io::ConnId;
use engine::io::sim::Rng;
use engine::time::Mono;
use protocol::ErrorCode;
use protocol::client::{Answer, Api, InFlight};
use protocol::messages::FindCoordinatorRequest;
use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;

/// The request timeout in milliseconds, after which a client closes its connection.
const REQUEST_TIMEOUT_MS: u64 = 3_000;
/// The timeout of a client whose checks assume that no request takes effect after it has timed out. It is longer than
/// any stall.
pub(crate) const LONG_REQUEST_TIMEOUT_MS: u64 = 30_000;
/// The time in milliseconds within which a condition must hold if no fault is active. It is longer than
/// `replica.socket.timeout.ms`.
pub(crate) const WAIT_TIMEOUT_MS: u64 = 45_000;

/// Added to each pause of a client while the scene is quiet.
const QUIET_MS: u64 = 1_000;

/// The deadline of a waiting script, and the connection that can wake it earlier.
type Wait = Rc<Cell<(Mono, Option<ConnId>)>>;

/// A running script.
pub(crate) struct Task {
    pub(crate) name: String,
    pub(crate) wait: Wait,
    pub(crate) script: Pin<Box<dyn Future<Output = Checked>>>,
}

pub(crate) struct Actor {
    pub(crate) name: String,
    pub(crate) scene: Rc<Scene>,
    pub(crate) rng: Rng,
    /// It connects to the SASL listener.
    pub(crate) uses_sasl: bool,
    /// The `client.id` of the connections that it opens from now on.
    pub(crate) client_id: &'static str,
    /// The rack that its `client.id` names.
    pub(crate) zone: Option<&'static str>,
    /// How long it waits for a response.
    pub(crate) request_timeout_ms: u64,
    /// When the last request was sent, all shards of its node had the newest metadata.
    pub(crate) was_current: bool,
    /// The API of the last response, which violations name.
    pub(crate) last_api: &'static str,
    wait: Wait,
    /// The connection, and the id of the node at its other end.
    link: Option<(i32, Link)>,
    /// How often that node had started when the connection was opened.
    starts: u64,
    /// The gateway whose handshake it waits for.
    gateway: Option<usize>,
}

impl Actor {
    pub(crate) fn spawn<F: Future<Output = Checked> + 'static>(
        scene: &Rc<Scene>,
        name: &str,
        script: impl FnOnce(Actor) -> F,
    ) {
        let wait = Wait::default();
        let actor = Actor {
            scene: Rc::clone(scene),
            rng: scene.plan.rng(name),
            uses_sasl: false,
            client_id: "sim",
            zone: None,
            request_timeout_ms: if scene.plan.is_single() { LONG_REQUEST_TIMEOUT_MS } else { REQUEST_TIMEOUT_MS },
            name: name.to_owned(),
            was_current: false,
            last_api: "",
            starts: 0,
            gateway: None,
            wait: Rc::clone(&wait),
            link: None,
        };
        scene.running.borrow_mut().push(name.to_owned());
        scene.spawned.borrow_mut().push(Task { name: name.to_owned(), wait, script: Box::pin(script(actor)) });
    }

    pub(crate) fn now(&self) -> Mono {
        self.scene.world.now()
    }

    pub(crate) fn pick<T: Clone>(&mut self, values: &[T]) -> T {
        pick(&mut self.rng, values)
    }

    /// Removes a random one of `values`, which is not empty.
    pub(crate) fn take_any<T>(&mut self, values: &mut Vec<T>) -> T {
        values.remove(self.rng.below(values.len() as u64) as usize)
    }

    pub(crate) fn any_node(&mut self) -> i32 {
        pick(&mut self.rng, &self.scene.ids())
    }

    /// Picks a partition. On several nodes, half of the picks are the first partition, so that clients, changes and
    /// faults collide there.
    pub(crate) fn any_partition(&mut self) -> PartitionKey {
        let all = self.scene.partitions();
        if self.rng.coin() && !self.scene.plan.is_single() { all[0] } else { self.pick(&all) }
    }

    /// Looks a partition up in the metadata of a random node, however stale that is.
    pub(crate) fn lookup_partition(&mut self, key: PartitionKey) -> Option<PartitionImage> {
        let id = self.any_node();
        self.scene.node(id).image()?.partition(key).cloned()
    }

    /// Names the zone that the plan gives it, if any, on the connections that it opens from now on.
    pub(crate) fn enter_zone(&mut self) {
        self.zone = self.scene.plan.zone_of(&self.name);
        self.client_id = self.zone.map_or(self.client_id, zones::client_id);
    }

    /// The leader in the metadata of a random node. A client with a zone is steered.
    pub(crate) fn leader_of(&mut self, key: PartitionKey) -> Option<i32> {
        let Some(zone) = self.zone else {
            return self.lookup_partition(key).map(|state| state.leader).filter(|id| *id >= 0);
        };
        let id = self.any_node();
        let image = self.scene.node(id).image().cloned()?;
        let state = image.partition(key)?;
        // Steering may be older than the metadata of any node.
        let is_stale = state.leader >= 0 && self.rng.below(16) == 0;
        Some(if is_stale { self.pick(&state.replicas) } else { zones::steer(&image, state, zone) })
            .filter(|id| *id >= 0)
    }

    /// Sends FindCoordinator to any node.
    pub(crate) async fn find_coordinator(&mut self, key: &str, key_type: i8) -> Checked<Option<i32>> {
        let (to, request) =
            (self.any_node(), FindCoordinatorRequest { key: key.into(), key_type, ..Default::default() });
        let Some(reply) = self.call(to, 3, &request).await? else { return Ok(None) };
        let response = reply.read();
        Ok(self.succeeded(response.error_code)?.then_some(response.node_id))
    }

    /// Whether the last response must reflect all that was acknowledged before its request.
    pub(crate) fn must_be_current(&self) -> bool {
        self.was_current || self.scene.plan.is_single()
    }

    /// Whether `code`, from the last response, is a success. An error that no fault explains is a violation.
    pub(crate) fn succeeded(&self, code: i16) -> Checked<bool> {
        use ErrorCode as Code;
        let has_damage = self.scene.nodes.borrow().iter().any(|node| node.may_be_damaged);
        // Only reads may wait for the bucket.
        let needs_bucket =
            ["Fetch", "ListOffsets", "ShareFetch"].contains(&self.last_api) && self.scene.bucket.has_failed();
        let may_be_unavailable = has_damage || needs_bucket || !self.was_current || !self.scene.plan.is_single();
        let is_fault_free_for =
            |ms| self.scene.fault_free_since.get().is_some_and(|since| since.plus_millis(ms) <= self.now());
        let is_explained = match Code::try_from(code) {
            Ok(Code::None) => return Ok(true),
            Ok(Code::CorruptMessage | Code::UnknownServerError) => has_damage,
            Ok(code) if may_be_unavailable => code.is_retriable(),
            Ok(Code::RequestTimedOut) => !is_fault_free_for(0),
            Ok(Code::CoordinatorLoadInProgress | Code::CoordinatorNotAvailable | Code::NotCoordinator) => {
                !is_fault_free_for(10_000)
            }
            _ => false,
        };
        ensure!(is_explained, Violation::Code { who: self.name.clone(), what: self.last_api, code: name_of(code) });
        Ok(false)
    }

    /// As [`Actor::succeeded`], for a request about a partition that may have been deleted meanwhile.
    pub(crate) fn succeeded_for(&self, key: PartitionKey, code: i16) -> Checked<bool> {
        let is_gone = [
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::UnknownTopicId,
            ErrorCode::NotLeaderOrFollower,
            ErrorCode::ReplicaNotAvailable,
        ]
        .iter()
        .any(|it| it.code() == code);
        if is_gone && !self.scene.exists(key) { Ok(false) } else { self.succeeded(code) }
    }

    pub(crate) async fn sleep(&self, ms: u64) {
        self.wait(self.now().plus_millis(ms), None).await;
    }

    /// Sleeps for `ms` milliseconds on average.
    pub(crate) async fn sleep_about(&mut self, ms: u64) {
        let ms = 1 + self.rng.below(2 * ms);
        self.sleep(if self.scene.is_quiet.get() { ms + QUIET_MS } else { ms }).await;
    }

    /// Waits at most `ms` milliseconds until `check` passes.
    pub(crate) async fn until(&self, ms: u64, check: impl Fn(&Scene) -> Checked) -> Checked {
        let end = self.now().plus_millis(ms);
        while let Err(missing) = check(&self.scene) {
            ensure!(self.now() < end, "stuck: {missing}");
            // Restore points also come every 100 ms, so each check may fall just after a change of the metadata.
            let is_nearly_over = self.now().plus_millis(ms / 50) >= end;
            self.sleep(if is_nearly_over { 7 } else { 100 }).await;
        }
        Ok(())
    }

    /// As [`Actor::until`], for a predicate. `missing` is the error message if it times out.
    pub(crate) async fn wait_for(&self, ms: u64, missing: &str, holds: impl Fn(&Scene) -> bool) -> Checked {
        self.until(ms, |scene| if holds(scene) { Ok(()) } else { Err(missing.into()) }).await
    }

    /// Stops nodes cleanly. They stay down until `start`.
    pub(crate) async fn stop(&self, ids: &[i32]) -> Checked {
        for id in ids {
            self.scene.node(*id).down_until = NEVER;
            self.scene.node(*id).request_stop();
        }
        self.await_stop(ids).await
    }

    pub(crate) async fn await_stop(&self, ids: &[i32]) -> Checked {
        for &id in ids {
            let missing = format!("node {id} does not stop");
            self.wait_for(WAIT_TIMEOUT_MS, &missing, |scene| scene.node(id).process.is_none()).await?;
        }
        Ok(())
    }

    /// Cuts a node's power. It stays down until `start`.
    pub(crate) fn crash(&self, id: i32) {
        self.scene.node(id).down_until = NEVER;
        self.scene.node(id).machine.crash();
    }

    pub(crate) fn start(&self, ids: &[i32]) {
        ids.iter().for_each(|id| self.scene.node(*id).down_until = self.now());
    }

    /// Starts each node at a random time within `ms` milliseconds.
    pub(crate) fn start_within(&mut self, ids: impl IntoIterator<Item = i32>, ms: u64) {
        for id in ids {
            self.scene.node(id).down_until = self.now().plus_millis(self.rng.below(ms));
        }
    }

    /// Sends a request to a node, and connects first if necessary.
    pub(crate) fn send<Q: Api>(&mut self, to: i32, version: i16, request: &Q) {
        if let Some(link) = self.connection_to(to) {
            link.send(version, request);
        }
    }

    /// The connection for the next request; `None` if the node cannot be reached.
    pub(crate) fn connection_to(&mut self, to: i32) -> Option<&mut Link> {
        if !self.is_connected_to(to) {
            self.disconnect();
            self.starts = self.scene.node(to).starts;
            self.link = self.connect(to).map(|peer| (to, Link::new(peer, self.client_id)));
        }
        self.was_current = self.scene.node(to).version() >= self.scene.image().end_offset();

        let (_, link) = self.link.as_mut()?;
        if let Some((to_node, to_client)) = self.scene.stall.take() {
            link.peer().hold(to_node, to_client);
        }
        Some(link)
    }

    fn connect(&mut self, to: i32) -> Option<Peer> {
        let (node, gateways) = (self.scene.node(to), &self.scene.gateways);
        let process = node.process.as_ref()?;
        if let Some(gateway) =
            self.gateway.take().or_else(|| gateways.choose(&mut self.rng)).filter(|_| !self.uses_sasl)
        {
            let stream = gateways.open(gateway);
            self.gateway = stream.is_none().then_some(gateway);
            return stream.map(Peer::Quic);
        }
        let listener = pick(&mut self.rng, if self.uses_sasl { &process.other_listeners } else { &process.listeners });
        self.scene.world.connect(listener).ok().map(Peer::Tcp)
    }

    pub(crate) fn is_connected_to(&self, id: i32) -> bool {
        self.link.as_ref().is_some_and(|(to, _)| *to == id)
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.link.is_some()
    }

    /// The next response; `None` if the connection is lost or the request times out.
    pub(crate) async fn receive<Q: Api>(&mut self) -> Checked<Option<Answer<Q>>> {
        let Some((in_flight, frame)) = self.receive_frame().await? else { return Ok(None) };
        self.last_api = in_flight.key.name();
        let malformed = |error| Violation::MalformedResponse { who: self.name.clone(), what: self.last_api, error };
        Ok(Some(wire::decode(&in_flight, frame).map_err(|error| malformed(error.to_string()))?))
    }

    /// As [`Actor::receive`], without decoding the body.
    pub(crate) async fn receive_frame(&mut self) -> Checked<Option<(InFlight, Vec<u8>)>> {
        let began = self.now();
        while let Some((to, link)) = &mut self.link {
            let fault_free_since =
                self.scene.fault_free_since.get().filter(|_| self.request_timeout_ms >= LONG_REQUEST_TIMEOUT_MS);
            let end = began.max(fault_free_since.unwrap_or(began)).plus_millis(self.request_timeout_ms);
            if let Some(reply) = link.poll(&self.name)? {
                // The response predates a restart of the single node, and the checks have already accounted for what
                // that may lose.
                if self.scene.plan.is_single() && self.scene.node(*to).starts != self.starts {
                    break;
                }
                self.scene.summary.borrow_mut().answers += 1;
                return Ok(Some(reply));
            } else if link.peer().is_closed() {
                break;
            } else if self.scene.world.now() >= end {
                let who = format!("{}, which waits for {:?} at node {to}", self.name, link.oldest_pending_api());
                ensure!(fault_free_since.is_none(), Violation::Stuck { who, seconds: self.request_timeout_ms / 1_000 });
                break;
            }
            let conn = link.peer().id();
            self.wait(end, Some(conn)).await;
        }
        self.disconnect();
        Ok(None)
    }

    pub(crate) async fn call<Q: Api>(&mut self, to: i32, version: i16, request: &Q) -> Checked<Option<Answer<Q>>> {
        self.send(to, version, request);
        self.receive().await
    }

    /// Closes the connection. Requests that were sent may still arrive.
    pub(crate) fn disconnect(&mut self) {
        self.link.take().into_iter().for_each(|(_, link)| link.peer().close());
    }

    /// Closes the connection, resets it, or drops it without notice.
    pub(crate) fn abandon_connection(&mut self) {
        match (self.link.take(), self.rng.below(3)) {
            (Some((_, link)), 0) => link.peer().close(),
            (Some((_, link)), 1) => link.peer().reset(),
            _ => {}
        }
    }

    async fn wait(&self, until: Mono, conn: Option<ConnId>) {
        self.wait.set((until, conn));
        let mut has_waited = false;
        std::future::poll_fn(
            |_| if std::mem::replace(&mut has_waited, true) { Poll::Ready(()) } else { Poll::Pending },
        )
        .await;
    }
}
