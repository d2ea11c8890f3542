//! Observes a running cluster through its metadata and logs, and waits for it to reach a state.

use crate::frames::{self, PartitionInfo, ResponseError};
use crate::measure::restart::Topic;
use crate::measure::{Job, MeasureError, wait_until};
use crate::peers::Broker;
use crate::peers::cluster::{self, NODES};
use rigs::disk::Disk;
use std::collections::BTreeSet;
use std::fs;
use std::thread;
use std::time::Duration;

/// How often the cluster is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The timeout of every wait, in seconds.
const TIMEOUT_S: u64 = 120;

pub(super) struct Cluster {
    pub(super) nodes: Vec<Broker>,
    /// The node that is killed or frozen, and therefore gets no requests.
    pub(super) down: Option<usize>,
    topics: Vec<Topic>,
    fencing_message: Option<&'static str>,
}

impl Cluster {
    pub(super) fn start(job: &Job<'_>, disks: &[Disk]) -> Result<Cluster, MeasureError> {
        let (context, tools) = (job.context, &job.context.tools);
        let properties = job.tls_properties();
        let mut nodes = cluster::start(job.contender, tools, &context.cpus, &context.dir, disks, &properties)?;
        nodes.iter_mut().for_each(|node| node.protection = job.protection());
        Ok(Cluster {
            nodes,
            down: None,
            topics: Vec::new(),
            fencing_message: cluster::fencing_message(job.contender, tools),
        })
    }

    /// Creates a topic with a replica on every node, and writes a record to each partition.
    pub(super) fn create(&mut self, topic: Topic) -> Result<(), MeasureError> {
        self.create_empty(topic.clone())?;
        self.write_to((0..topic.1).map(|partition| (topic.0.clone(), partition)).collect())
    }

    /// Creates a topic with a replica on every node, without waiting for its leaders.
    pub(super) fn create_empty(&mut self, topic: Topic) -> Result<(), MeasureError> {
        // A node that is still fenced would get no leaders, so wait until all are live.
        let request = frames::metadata(&topic.0)?;
        let knows_all = |node: &Broker| frames::brokers(&node.request(&request).ok()?).ok().filter(|n| *n == NODES);
        self.until("three live brokers", |c| c.nodes.iter().try_for_each(|node| knows_all(node).map(drop)))?;
        let request = frames::create_topic(&topic.0, topic.1, NODES as i16, &[])?;
        self.until("creating a topic", |c| {
            let created = frames::created(&c.nodes[0].request(&request).ok()?);
            // TOPIC_ALREADY_EXISTS means that an earlier attempt timed out but succeeded.
            matches!(created, Ok(()) | Err(ResponseError::Code(36))).then_some(())
        })?;
        self.topics.push(topic);
        Ok(())
    }

    /// Waits until all replicas are in sync and each of `leaders` leads a partition.
    pub(super) fn settle(&mut self, leaders: &[usize]) -> Result<Vec<PartitionInfo>, MeasureError> {
        let elect = frames::elect_preferred()?;
        self.until("all replicas in sync", |c| {
            let all = c.agreed(|info| info.isr_size == NODES)?;
            if leaders.iter().all(|node| all.iter().any(|info| info.leader == *node)) {
                return Some(all);
            }
            let _ = c.nodes[0].request(&elect);
            None
        })
    }

    /// Waits until the live nodes report a live leader for every partition.
    pub(super) fn await_new_leaders(&mut self) -> Result<Vec<PartitionInfo>, MeasureError> {
        self.until("new leaders", |c| c.agreed(|info| Some(info.leader) != c.down))
    }

    /// Waits until each of these partitions has acknowledged a record with acks=all.
    pub(super) fn write_to(&mut self, mut left: BTreeSet<(String, i32)>) -> Result<(), MeasureError> {
        let (batch, _) = frames::batch(1, 100, client::time::now_ms());
        self.until("a record in each partition", |c| {
            let mut all = c.view(c.live_nodes().next()?.1, |_| true)?;
            all.retain(|info| left.contains(&(info.topic.clone(), info.partition)));
            let write = &|id: usize, node: &Broker| {
                let own: Vec<&PartitionInfo> = all.iter().filter(|info| info.leader == id).collect();
                own.first()?;
                frames::acknowledged(&node.request(&frames::produce_to_each(&own, &batch).ok()?).ok()?).ok()
            };
            thread::scope(|scope| {
                let threads: Vec<_> = c.live_nodes().map(|(id, node)| scope.spawn(move || write(id, node))).collect();
                for acknowledged in threads.into_iter().filter_map(|thread| thread.join().ok()?).flatten() {
                    left.remove(&acknowledged);
                }
            });
            left.is_empty().then_some(())
        })
    }

    /// How often a controller has logged that it fences one of `nodes`.
    pub(super) fn fencings(&self, nodes: &[usize]) -> Option<usize> {
        let message = self.fencing_message?;
        let names = |line: &str, id| line.replace(':', " ").contains(&format!("broker {id} "));
        let is_fencing = |line: &&str| line.contains(message) && nodes.iter().any(|id| names(line, *id));
        let count = |log: Vec<u8>| String::from_utf8_lossy(&log).lines().filter(is_fencing).count();
        self.nodes.iter().map(|node| fs::read(node.log()).ok().map(count)).sum()
    }

    pub(super) fn until<T>(
        &mut self,
        what: &str,
        mut probe: impl FnMut(&Cluster) -> Option<T>,
    ) -> Result<T, MeasureError> {
        wait_until(what, TIMEOUT_S, POLL_INTERVAL, || self.check_alive().map(|()| probe(self)))
    }

    /// Fails if a node has exited unexpectedly.
    pub(super) fn check_alive(&mut self) -> Result<(), MeasureError> {
        let ended = (0..NODES).find(|id| Some(*id) != self.down && !self.nodes[*id].is_running());
        ended.map_or(Ok(()), |id| Err(MeasureError::NodeExited(id)))
    }

    /// Waits for a node to exit after a signal.
    pub(super) fn await_exit(&mut self, id: usize) -> Result<(), MeasureError> {
        let what = format!("the end of node {id}");
        wait_until(&what, TIMEOUT_S, POLL_INTERVAL, || Ok((!self.nodes[id].is_running()).then_some(())))
    }

    fn live_nodes(&self) -> impl Iterator<Item = (usize, &Broker)> {
        self.nodes.iter().enumerate().filter(|(id, _)| Some(*id) != self.down)
    }

    /// Returns all partitions if every live node reports that each has a leader and satisfies `good`.
    fn agreed(&self, good: impl Fn(&PartitionInfo) -> bool) -> Option<Vec<PartitionInfo>> {
        self.live_nodes().try_fold(Vec::new(), |_, (_, node)| self.view(node, &good))
    }

    /// Like [`Cluster::agreed`], for one node.
    fn view(&self, node: &Broker, good: impl Fn(&PartitionInfo) -> bool) -> Option<Vec<PartitionInfo>> {
        let mut all = Vec::new();
        for (topic, partitions) in &self.topics {
            let infos = frames::partition_infos(&node.request(&frames::metadata(topic).ok()?).ok()?).ok()?;
            if infos.len() != *partitions as usize || !infos.iter().all(&good) {
                return None;
            }
            all.extend(infos);
        }
        Some(all)
    }
}
