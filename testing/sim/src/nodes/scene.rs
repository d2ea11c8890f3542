//! What all actors of a run share: the nodes, the truth, and how far the story is.

use super::actor::Task;
use super::ledger::{Attempt, LEDGER_TOPIC};
use super::node::Node;
use super::plan::{Plan, pick};
use super::truth::{Checked, Truth, ensure, key_of};
use crate::cluster::process::Phase;
use broker::PartitionKey;
use broker::metadata::MetadataImage;
use broker::partition::ReplicaState;
use engine::io::sim::SimWorld;
use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) struct Scene {
    pub(super) plan: Plan,
    pub(super) world: SimWorld,
    pub(super) nodes: RefCell<Vec<Node>>,
    pub(super) truth: RefCell<Truth>,
    /// Of transactions, in the order of their beginnings.
    pub(super) attempts: RefCell<Vec<Attempt>>,
    /// Tasks that the loop has yet to take.
    pub(super) spawned: RefCell<Vec<Task>>,
    /// The names of all that have not ended.
    pub(super) running: RefCell<Vec<String>>,
    /// No fault and no change by the operator begins.
    pub(super) is_held: Cell<bool>,
    /// Those that are under way.
    pub(super) deeds: Cell<u32>,
    /// Clients finish what they have begun.
    pub(super) is_ending: Cell<bool>,
    pub(super) answers: Cell<u64>,
    pub(super) faults: RefCell<BTreeMap<String, u64>>,
}

impl Scene {
    pub(super) fn new(plan: &Plan) -> Scene {
        let mut rng = plan.rng("world");
        let world = SimWorld::new(rng.next_u64());
        world.take_the_clock();
        let machines: Vec<_> =
            std::iter::once(world.clone()).chain((1..plan.nodes).map(|_| world.add_machine())).collect();
        for (from, to) in machines.iter().flat_map(|from| machines.iter().map(move |to| (from, to))) {
            from.link(to, |link| link.latency_ns = pick(&mut rng, &[50_000..250_000, 200_000..5_000_000]));
        }
        let addresses: Vec<_> = machines.iter().map(SimWorld::address).collect();
        let nodes = (1..).zip(machines).map(|(id, machine)| Node::new(plan, id, machine, &addresses)).collect();
        Scene {
            plan: plan.clone(),
            world,
            nodes: RefCell::new(nodes),
            truth: RefCell::default(),
            attempts: RefCell::default(),
            spawned: RefCell::default(),
            running: RefCell::default(),
            is_held: Cell::default(),
            deeds: Cell::default(),
            is_ending: Cell::default(),
            answers: Cell::default(),
            faults: RefCell::default(),
        }
    }

    pub(super) fn ids(&self) -> Vec<i32> {
        (1..=self.plan.nodes as i32).collect()
    }

    pub(super) fn node(&self, id: i32) -> RefMut<'_, Node> {
        RefMut::map(self.nodes.borrow_mut(), |nodes| &mut nodes[id as usize - 1])
    }

    pub(super) fn replica(&self, id: i32, key: PartitionKey) -> Option<ReplicaState> {
        self.node(id).replica(key)
    }

    /// The newest metadata that any node has acted on.
    pub(super) fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.truth.borrow().newest)
    }

    /// The partitions of clients without transactions.
    pub(super) fn partitions(&self) -> Vec<PartitionKey> {
        self.image()
            .topics()
            .filter(|topic| !topic.internal && &*topic.name != LEDGER_TOPIC)
            .flat_map(|topic| &topic.partitions)
            .map(key_of)
            .collect()
    }

    pub(super) fn exists(&self, key: PartitionKey) -> bool {
        self.image().topic_by_id(key.topic).is_some()
    }

    /// Holds the replicas of a partition against the truth.
    pub(super) fn inspect(&self, key: PartitionKey) -> Checked {
        self.truth.borrow_mut().inspect(key, &self.nodes.borrow())
    }

    /// Whether every node serves and votes as it should, and every replica is in sync. The error says what is missing.
    pub(super) fn check_whole(&self) -> Checked {
        let (image, nodes) = (self.image(), self.nodes.borrow());
        for node in nodes.iter() {
            let (id, phase) = (node.id, node.process.as_ref().map(|process| process.phase()));
            ensure!(phase == Some(Phase::Serving) && image.is_active(id), "node {id} does not serve, in {phase:?}");
            ensure!(node.version() == image.version(), "node {id} has old metadata");
            let votes = image.quorum().voters().contains(&(id, node.directories[0]));
            ensure!(votes == (id as usize <= self.plan.voters), "node {id} is not the voter that it should be");
        }
        for (topic, state) in image.topics().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it))) {
            let replicas: Vec<_> =
                state.replicas.iter().map(|id| nodes[*id as usize - 1].replica(key_of(state))).collect();
            let is_whole = state.isr.len() == replicas.len()
                && state.adding_replicas.len() + state.removing_replicas.len() == 0
                && replicas.iter().all(|it| it.is_some_and(|it| it.is_well));
            ensure!(is_whole, "{} has {state:?} with {replicas:?}", topic.name);
        }
        Ok(())
    }
}
