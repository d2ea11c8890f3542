//! Observes a running cluster through its metadata and logs, and waits for it to reach a state.

use crate::frames::{self, AnswerError, Led};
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
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// The timeout of every wait, in seconds.
const WITHIN_S: u64 = 120;

pub(super) struct Cluster {
    pub(super) nodes: Vec<Broker>,
    /// The node that is killed or frozen, and therefore gets no requests.
    pub(super) away: Option<usize>,
    topics: Vec<Topic>,
    fencing_words: Option<&'static str>,
}

impl Cluster {
    pub(super) fn start(job: &Job<'_>, disks: &[Disk]) -> Result<Cluster, MeasureError> {
        let (context, tools) = (job.context, &job.context.tools);
        let properties = job.tls_properties();
        let mut nodes = cluster::start(job.contender, tools, &context.cpus, &context.dir, disks, &properties)?;
        nodes.iter_mut().for_each(|node| node.protection = job.protection());
        Ok(Cluster {
            nodes,
            away: None,
            topics: Vec::new(),
            fencing_words: cluster::fencing_words(job.contender, tools),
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
        self.until("making a topic", |c| {
            let created = frames::created(&c.nodes[0].request(&request).ok()?);
            // TOPIC_ALREADY_EXISTS means that an earlier attempt timed out but succeeded.
            matches!(created, Ok(()) | Err(AnswerError::Code(36))).then_some(())
        })?;
        self.topics.push(topic);
        Ok(())
    }

    /// Waits until all replicas are in sync and each of `leaders` leads a partition.
    pub(super) fn settle(&mut self, leaders: &[usize]) -> Result<Vec<Led>, MeasureError> {
        let elect = frames::elect_preferred()?;
        self.until("all replicas in sync", |c| {
            let all = c.agreed(|led| led.in_sync == NODES)?;
            if leaders.iter().all(|node| all.iter().any(|led| led.leader == *node)) {
                return Some(all);
            }
            let _ = c.nodes[0].request(&elect);
            None
        })
    }

    /// Waits until the live nodes report a live leader for every partition.
    pub(super) fn until_moved(&mut self) -> Result<Vec<Led>, MeasureError> {
        self.until("new leaders", |c| c.agreed(|led| Some(led.leader) != c.away))
    }

    /// Waits until each of these partitions has acknowledged a record with acks=all.
    pub(super) fn write_to(&mut self, mut left: BTreeSet<(String, i32)>) -> Result<(), MeasureError> {
        let (batch, _) = frames::batch(1, 100, client::time::now_ms());
        self.until("a record in each partition", |c| {
            let mut all = c.view(c.present().next()?.1, |_| true)?;
            all.retain(|led| left.contains(&(led.topic.clone(), led.partition)));
            let write = &|id: usize, node: &Broker| {
                let its: Vec<&Led> = all.iter().filter(|led| led.leader == id).collect();
                its.first()?;
                frames::acknowledged(&node.request(&frames::produce_to_each(&its, &batch).ok()?).ok()?).ok()
            };
            thread::scope(|scope| {
                let asked: Vec<_> = c.present().map(|(id, node)| scope.spawn(move || write(id, node))).collect();
                for taken in asked.into_iter().filter_map(|thread| thread.join().ok()?).flatten() {
                    left.remove(&taken);
                }
            });
            left.is_empty().then_some(())
        })
    }

    /// How often a controller has logged that it fences one of `nodes`.
    pub(super) fn fencings(&self, nodes: &[usize]) -> Option<usize> {
        let words = self.fencing_words?;
        let names = |line: &str, id| line.replace(':', " ").contains(&format!("broker {id} "));
        let tells = |line: &&str| line.contains(words) && nodes.iter().any(|id| names(line, *id));
        let count = |log: Vec<u8>| String::from_utf8_lossy(&log).lines().filter(tells).count();
        self.nodes.iter().map(|node| fs::read(node.log()).ok().map(count)).sum()
    }

    pub(super) fn until<T>(
        &mut self,
        what: &str,
        mut look: impl FnMut(&Cluster) -> Option<T>,
    ) -> Result<T, MeasureError> {
        wait_until(what, WITHIN_S, LOOK_EVERY, || self.check_alive().map(|()| look(self)))
    }

    /// Fails if a node has exited unexpectedly.
    pub(super) fn check_alive(&mut self) -> Result<(), MeasureError> {
        let ended = (0..NODES).find(|id| Some(*id) != self.away && !self.nodes[*id].runs());
        ended.map_or(Ok(()), |id| Err(MeasureError::Ended(id)))
    }

    /// Waits for a node to exit after a signal.
    pub(super) fn until_ended(&mut self, id: usize) -> Result<(), MeasureError> {
        let what = format!("the end of node {id}");
        wait_until(&what, WITHIN_S, LOOK_EVERY, || Ok((!self.nodes[id].runs()).then_some(())))
    }

    fn present(&self) -> impl Iterator<Item = (usize, &Broker)> {
        self.nodes.iter().enumerate().filter(|(id, _)| Some(*id) != self.away)
    }

    /// Returns all partitions if every live node reports that each has a leader and satisfies `good`.
    fn agreed(&self, good: impl Fn(&Led) -> bool) -> Option<Vec<Led>> {
        self.present().try_fold(Vec::new(), |_, (_, node)| self.view(node, &good))
    }

    /// Like [`Cluster::agreed`], for one node.
    fn view(&self, node: &Broker, good: impl Fn(&Led) -> bool) -> Option<Vec<Led>> {
        let mut all = Vec::new();
        for (topic, partitions) in &self.topics {
            let led = frames::led(&node.request(&frames::metadata(topic).ok()?).ok()?).ok()?;
            if led.len() != *partitions as usize || !led.iter().all(&good) {
                return None;
            }
            all.extend(led);
        }
        Some(all)
    }
}
