//! A script's means: virtual time, random numbers of its own, and one connection at a time.

use super::plan::pick;
use super::scene::Scene;
use super::truth::{Checked, ensure};
use crate::cluster::peer::Peer;
use crate::cluster::wire::{Answer, Link};
use broker::PartitionKey;
use broker::metadata::PartitionImage;
use engine::io::ConnId;
use engine::io::sim::Rng;
use engine::time::Mono;
use protocol::client::Api;
use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;

/// A client gives up a connection after so many milliseconds without an answer.
const REQUEST_MS: u64 = 3_000;
/// What has to come true without faults has so many milliseconds: longer than `replica.socket.timeout.ms`.
pub(super) const PATIENCE_MS: u64 = 45_000;

/// Until when a script waits, and at which connection.
type Wait = Rc<Cell<(Mono, Option<ConnId>)>>;

/// A script under way.
pub(super) struct Task {
    pub(super) name: String,
    pub(super) wait: Wait,
    pub(super) script: Pin<Box<dyn Future<Output = Checked>>>,
}

pub(super) struct Actor {
    pub(super) scene: Rc<Scene>,
    pub(super) rng: Rng,
    /// It comes to the listener that asks for a login.
    pub(super) is_guest: bool,
    /// How long it waits for a response.
    pub(super) request_ms: u64,
    wait: Wait,
    /// With the node that it leads to.
    link: Option<(i32, Link)>,
}

impl Actor {
    pub(super) fn spawn<F: Future<Output = Checked> + 'static>(
        scene: &Rc<Scene>,
        name: &str,
        script: impl FnOnce(Actor) -> F,
    ) {
        let wait = Wait::default();
        let actor = Actor {
            scene: Rc::clone(scene),
            rng: scene.plan.rng(name),
            is_guest: false,
            request_ms: REQUEST_MS,
            wait: Rc::clone(&wait),
            link: None,
        };
        scene.running.borrow_mut().push(name.to_owned());
        scene.spawned.borrow_mut().push(Task { name: name.to_owned(), wait, script: Box::pin(script(actor)) });
    }

    pub(super) fn now(&self) -> Mono {
        self.scene.world.now()
    }

    pub(super) fn pick<T: Clone>(&mut self, values: &[T]) -> T {
        pick(&mut self.rng, values)
    }

    pub(super) fn any_node(&mut self) -> i32 {
        pick(&mut self.rng, &self.scene.ids())
    }

    /// Half of the time the first, so that clients, changes and faults meet there.
    pub(super) fn any_partition(&mut self) -> PartitionKey {
        let all = self.scene.partitions();
        if self.rng.coin() { all[0] } else { self.pick(&all) }
    }

    /// A partition as any of the nodes would describe it, however far behind that is.
    pub(super) fn look_up(&mut self, key: PartitionKey) -> Option<PartitionImage> {
        let id = self.any_node();
        self.scene.node(id).image()?.topic_by_id(key.topic)?.partition(key.index).cloned()
    }

    pub(super) async fn sleep(&self, ms: u64) {
        self.wait(self.now().plus_millis(ms), None).await;
    }

    /// Sleeps for so many milliseconds on average.
    pub(super) async fn sleep_about(&mut self, ms: u64) {
        let ms = 1 + self.rng.below(2 * ms);
        self.sleep(ms).await;
    }

    /// Waits until `check` passes, for at most so many milliseconds.
    pub(super) async fn until(&self, ms: u64, check: impl Fn(&Scene) -> Checked) -> Checked {
        let end = self.now().plus_millis(ms);
        while let Err(missing) = check(&self.scene) {
            ensure!(self.now() < end, "stuck: {missing}");
            self.sleep(100).await;
        }
        Ok(())
    }

    /// Sends a request to a node, over the connection that it has there or a new one.
    pub(super) fn send<Q: Api>(&mut self, to: i32, version: i16, request: &Q) {
        if self.link.as_ref().is_none_or(|(id, _)| *id != to) {
            self.hang_up();
            let listener = self.scene.node(to).process.as_ref().map(|process| {
                pick(&mut self.rng, if self.is_guest { &process.other_listeners } else { &process.listeners })
            });
            let peer = listener.and_then(|listener| self.scene.world.connect(listener).ok());
            self.link = peer.map(|peer| (to, Link::new(Peer::Tcp(peer))));
        }
        if let Some((_, link)) = &mut self.link {
            link.ask(self.scene.world.now(), version, request);
        }
    }

    pub(super) fn is_connected(&self) -> bool {
        self.link.is_some()
    }

    /// The next answer; `None` if the connection is lost or given up.
    pub(super) async fn receive(&mut self) -> Checked<Option<Answer>> {
        let end = self.now().plus_millis(self.request_ms);
        while let Some((_, link)) = &mut self.link {
            if let Some(answer) = link.poll("a client")? {
                self.scene.answers.update(|count| count + 1);
                return Ok(Some(answer));
            } else if link.is_dead() || self.scene.world.now() >= end {
                break;
            }
            let conn = link.id();
            self.wait(end, Some(conn)).await;
        }
        self.hang_up();
        Ok(None)
    }

    pub(super) async fn ask<Q: Api>(&mut self, to: i32, version: i16, request: &Q) -> Checked<Option<Answer>> {
        self.send(to, version, request);
        self.receive().await
    }

    /// What was sent may still arrive.
    pub(super) fn hang_up(&mut self) {
        self.link.take().into_iter().for_each(|(_, link)| link.peer().close());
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
