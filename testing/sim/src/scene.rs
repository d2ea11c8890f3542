//! The state that all actors of a run share: the nodes, the oracle, and the phase of the run.

use crate::actor::Task;
use crate::bucket::SimBucket;
use crate::checks::{Checked, Group, Log, Oracle, SharePartition, Tier, ensure, key_of};
use crate::clients::backup::PASSWORD;
use crate::clients::ledger::{Attempt, LEDGER_TOPIC};
use crate::cluster::process::Phase;
use crate::net::gateways::Gateways;
use crate::node::Node;
use crate::plan::{Plan, pick};
use crate::run::Summary;
use broker::PartitionKey;
use broker::internal::SnapshotCipher;
use broker::metadata::CoordinatorType;
use broker::metadata::MetadataImage;
use broker::partition::ReplicaState;
use engine::io::sim::{SimLink, SimWorld};
use engine::time::Mono;
use protocol::batch::BatchBuilder;
use protocol::sickness::Sickness;
use std::cell::{Cell, RefCell, RefMut};
use std::rc::Rc;
use std::sync::Arc;

pub(crate) struct Scene {
    pub(crate) plan: Plan,
    pub(crate) world: SimWorld,
    pub(crate) nodes: RefCell<Vec<Node>>,
    pub(crate) oracle: RefCell<Oracle>,
    /// All transaction attempts, in the order in which they began.
    pub(crate) attempts: RefCell<Vec<Attempt>>,
    /// Tasks that the loop has yet to take.
    pub(crate) spawned: RefCell<Vec<Task>>,
    /// The names of all running scripts.
    pub(crate) running: RefCell<Vec<String>>,
    /// No new fault or operator change may begin.
    pub(crate) are_faults_paused: Cell<bool>,
    /// The faults and operator changes that are in progress.
    pub(crate) disruption_count: Cell<u32>,
    /// Clients slow down. Otherwise the logs would grow with each audit that reads them, and prolong the next one.
    pub(crate) is_quiet: Cell<bool>,
    /// Producers that do not wait for flushes pause, so that slow disks can keep up.
    pub(crate) is_load_bounded: Cell<bool>,
    /// Clients finish what they have begun.
    pub(crate) is_ending: Cell<bool>,
    /// When the last fault ended for good. From then on every request must get a response.
    pub(crate) fault_free_since: Cell<Option<Mono>>,
    /// The next connection that sends a request is stalled until these times, towards the node and from it.
    pub(crate) stall: Cell<Option<(Mono, Mono)>>,
    pub(crate) gateways: Gateways,
    pub(crate) bucket: Rc<SimBucket>,
    /// Decrypts backups.
    pub(crate) cipher: SnapshotCipher,
    /// It has started from copies of another scene's disks, and shares that scene's bucket.
    pub(crate) is_copy: bool,
    pub(crate) summary: RefCell<Summary>,
}

impl Scene {
    pub(crate) fn new(plan: &Plan) -> Scene {
        Scene::with_bucket(plan, None)
    }

    /// Each scene has a network of its own, with the same addresses. A copy has the `shared` bucket of its original.
    pub(crate) fn with_bucket(plan: &Plan, shared: Option<&Rc<SimBucket>>) -> Scene {
        let mut rng = plan.rng("world");
        let world = SimWorld::new(rng.next_u64());
        world.take_the_clock();
        let machines: Vec<_> =
            std::iter::once(world.clone()).chain((1..plan.nodes).map(|_| world.add_machine())).collect();
        for (from, to) in machines.iter().flat_map(|from| machines.iter().map(move |to| (from, to))) {
            from.link(to, |link| link.latency_ns = pick(&mut rng, &[50_000..250_000, 200_000..5_000_000]));
        }
        let addresses: Vec<_> = machines.iter().map(SimWorld::address).collect();
        let bucket = shared.map_or_else(|| SimBucket::new(plan, &world), Rc::clone);
        let nodes =
            (1..).zip(machines).map(|(id, machine)| Node::new(plan, id, machine, &addresses, &bucket)).collect();
        Scene {
            plan: plan.clone(),
            gateways: Gateways::new(plan, &world),
            world,
            bucket,
            cipher: SnapshotCipher::new(PASSWORD),
            is_copy: shared.is_some(),
            nodes: RefCell::new(nodes),
            oracle: RefCell::new(Oracle::new(plan)),
            attempts: RefCell::default(),
            spawned: RefCell::default(),
            running: RefCell::default(),
            are_faults_paused: Cell::default(),
            disruption_count: Cell::default(),
            is_quiet: Cell::default(),
            is_load_bounded: Cell::default(),
            is_ending: Cell::default(),
            fault_free_since: Cell::default(),
            stall: Cell::default(),
            summary: RefCell::default(),
        }
    }

    /// Sets the wall clocks of all machines.
    pub(crate) fn set_clocks(&self, wall_ms: i64) {
        for node in self.nodes.borrow().iter() {
            node.machine.jump_wall(wall_ms - node.machine.wall_ms());
        }
    }

    pub(crate) fn ids(&self) -> Vec<i32> {
        (1..=self.plan.nodes as i32).collect()
    }

    pub(crate) fn node(&self, id: i32) -> RefMut<'_, Node> {
        RefMut::map(self.nodes.borrow_mut(), |nodes| &mut nodes[id as usize - 1])
    }

    /// Changes both directions between two nodes.
    pub(crate) fn change_link(&self, ids: [i32; 2], change: impl Fn(&mut SimLink)) {
        let [one, other] = ids.map(|id| self.node(id).machine.clone());
        one.link(&other, &change);
        other.link(&one, &change);
    }

    pub(crate) fn log(&self, key: PartitionKey) -> RefMut<'_, Log> {
        RefMut::map(self.oracle.borrow_mut(), |oracle| oracle.log(key))
    }

    pub(crate) fn tier(&self, key: PartitionKey) -> RefMut<'_, Tier> {
        RefMut::map(self.oracle.borrow_mut(), |oracle| oracle.tiers.entry(key).or_default())
    }

    /// For a violation: the replicas of a tiered partition, its manifest, and its last calls to the bucket.
    pub(crate) fn describe_tier(&self, key: PartitionKey) -> String {
        let mut text = format!("{} has", self.log(key).name);
        for node in self.nodes.borrow().iter() {
            if let Some((replica, local_start)) = node.replica(key).zip(node.local_start(key)) {
                text += &format!("\n  on node {} {replica:?} with the local start {local_start}", node.id);
            }
        }
        format!("{text}\n  and {}", *self.tier(key))
    }

    pub(crate) fn group(&self, name: &str) -> RefMut<'_, Group> {
        RefMut::map(self.oracle.borrow_mut(), |oracle| {
            oracle.groups.entry(name.to_owned()).or_insert_with(|| Group::new(name))
        })
    }

    pub(crate) fn share(&self, key: PartitionKey) -> RefMut<'_, SharePartition> {
        RefMut::map(self.oracle.borrow_mut(), |oracle| oracle.shares.entry(key).or_default())
    }

    /// Whether the node is the group's current coordinator. As in Kafka, a deposed coordinator responds from stale
    /// state until it learns of its successor.
    pub(crate) fn coordinates(&self, id: i32, group: &str) -> bool {
        CoordinatorType::Groups.partition_for(&self.image(), group).is_some_and(|state| {
            let is_current = || self.replica(id, key_of(state)).is_some_and(|it| it.leader_epoch == state.leader_epoch);
            state.leader == id && (self.plan.is_single() || is_current())
        })
    }

    /// A batch of one record that has the current time.
    pub(crate) fn batch(&self, mut builder: BatchBuilder, key: Option<&[u8]>, value: Option<&[u8]>) -> Vec<u8> {
        builder.append(self.world.wall_ms(), key, value, &[]);
        builder.build()
    }

    pub(crate) fn count_fault(&self, name: String) {
        *self.summary.borrow_mut().faults.entry(name).or_default() += 1;
    }

    pub(crate) fn replica(&self, id: i32, key: PartitionKey) -> Option<ReplicaState> {
        self.node(id).replica(key)
    }

    /// The newest metadata that any node has acted on.
    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.oracle.borrow().newest)
    }

    /// The partitions of the non-transactional workload.
    pub(crate) fn partitions(&self) -> Vec<PartitionKey> {
        self.image()
            .topics()
            .filter(|topic| !topic.internal && &*topic.name != LEDGER_TOPIC)
            .flat_map(|topic| &topic.partitions)
            .map(key_of)
            .collect()
    }

    /// The subset of [`Scene::partitions`] that a request may address by topic name.
    pub(crate) fn named_partitions(&self) -> Vec<PartitionKey> {
        self.partitions().into_iter().filter(|key| self.log(*key).has_unique_name()).collect()
    }

    /// Empty if the topic does not exist.
    pub(crate) fn partitions_of(&self, topic: &str) -> Vec<PartitionKey> {
        self.image().topic(topic).iter().flat_map(|topic| &topic.partitions).map(key_of).collect()
    }

    pub(crate) fn exists(&self, key: PartitionKey) -> bool {
        self.image().topic_by_id(key.topic).is_some()
    }

    /// A client is about to request the deletion of a topic.
    pub(crate) fn record_deletion_request(&self, name: &str) {
        if let Some(topic) = self.image().topic(name) {
            self.oracle.borrow_mut().catalog.deletions_ms.entry(topic.id).or_insert(self.world.wall_ms());
        }
    }

    /// Checks the replicas of a partition against the oracle.
    pub(crate) fn inspect(&self, key: PartitionKey) -> Checked {
        self.oracle.borrow_mut().inspect(key, &self.nodes.borrow())
    }

    /// Checks that every node is serving with current metadata, the voter set is as planned, and every replica is in
    /// sync.
    pub(crate) fn check_healthy(&self) -> Checked {
        let (image, nodes) = (self.image(), self.nodes.borrow());
        for node in nodes.iter() {
            let (id, phase) = (node.id, node.process.as_ref().map(|process| process.phase()));
            let is_member = self.plan.is_single() || image.is_active(id);
            ensure!(phase == Some(Phase::Serving) && is_member, "node {id} does not serve, in {phase:?}");
            ensure!(node.process.as_ref().is_none_or(|it| !it.is_stop_requested()), "node {id} is about to stop");
            ensure!(node.version() == image.end_offset(), "node {id} has old metadata");
            let is_skewed = node.image().is_some_and(|own| own.health().suffers(Sickness::ClockSkew));
            ensure!(!is_skewed, "the clock of node {id} is skewed");
            let votes = self.plan.is_single() || image.quorum().voters().contains(&(id, node.directories[0]));
            ensure!(votes == (id as usize <= self.plan.voters), "node {id} is not the voter that it should be");
        }
        for (topic, state) in image.topics().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it))) {
            let replicas: Vec<_> =
                state.replicas.iter().map(|id| nodes[*id as usize - 1].replica(key_of(state))).collect();
            let is_healthy = state.isr.len() == replicas.len()
                && state.adding_replicas.len() + state.removing_replicas.len() == 0
                && replicas.iter().all(|it| it.is_some_and(|it| it.is_well));
            ensure!(is_healthy || self.log(key_of(state)).is_damaged, "{} has {state:?} with {replicas:?}", topic.name);
        }
        Ok(())
    }
}
