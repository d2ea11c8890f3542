//! The assignment while it is being planned, and the rules for changing it. Brokers and partitions are indexes here, not ids.

use crate::dirs::{Dirs, LogDir};
use crate::slices::Budget;
use crate::{Broker, Cluster, Condition, Move, Obstacle, State};
use std::collections::HashMap;

/// What a broker holds of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Replica,
    /// The first place in the replica list.
    Leader,
}

/// One of the [`Watermarks`](crate::Watermarks).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mark {
    Low,
    High,
}

pub(crate) struct Node {
    pub(crate) id: i32,
    pub(crate) state: State,
    pub(crate) replica_count: usize,
    pub(crate) rack: usize,
    /// Includes the replicas that arrive, and still those that leave: any move may be the last to finish.
    pub(crate) used_bytes: u128,
    pub(crate) releasing_bytes: u128,
    pub(crate) low_bytes: u128,
    pub(crate) high_bytes: u128,
}

pub(crate) struct Row {
    pub(crate) original: Vec<usize>,
    pub(crate) replicas: Vec<usize>,
    pub(crate) size_bytes: u64,
    pub(crate) is_pinned: bool,
}

pub(crate) struct Layout<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) nodes: Vec<Node>,
    pub(crate) rows: Vec<Row>,
    dirs: Dirs,
}

impl Unit {
    pub(crate) fn holders(self, replicas: &[usize]) -> &[usize] {
        match self {
            Unit::Replica => replicas,
            Unit::Leader => &replicas[..replicas.len().min(1)],
        }
    }
}

impl Node {
    fn new(cluster: &Cluster, broker: &Broker, racks: &mut HashMap<Option<String>, usize>) -> Node {
        let next_rack = racks.len();
        let limit =
            |percent| broker.disk.map_or(u128::MAX, |it| u128::from(it.total_bytes) * u128::from(percent) / 100);
        let marks = cluster.watermarks;
        Node {
            id: broker.id,
            state: broker.state,
            replica_count: 0,
            rack: *racks.entry(broker.rack.clone()).or_insert(next_rack),
            used_bytes: broker.disk.map_or(0, |disk| disk.used_bytes.into()),
            releasing_bytes: broker.releasing_bytes.into(),
            low_bytes: limit(marks.low_percent.min(marks.high_percent)),
            high_bytes: limit(marks.high_percent),
        }
    }
}

impl Row {
    pub(crate) fn holders(&self, unit: Unit) -> &[usize] {
        unit.holders(&self.replicas)
    }

    fn bytes_to_copy(&self, node: usize) -> u64 {
        if self.original.contains(&node) { 0 } else { self.size_bytes }
    }
}

impl<'a> Layout<'a> {
    pub(crate) async fn new(cluster: &'a Cluster, dirs: &[LogDir], budget: &mut Budget) -> Layout<'a> {
        let (mut nodes, mut indexes, mut racks) = (Vec::new(), HashMap::new(), HashMap::new());
        for broker in &cluster.brokers {
            indexes.entry(broker.id).or_insert_with(|| {
                nodes.push(Node::new(cluster, broker, &mut racks));
                nodes.len() - 1
            });
        }

        let mut rows = Vec::with_capacity(cluster.partitions.len());
        for partition in &cluster.partitions {
            let mut replicas = Vec::new();
            for &id in &partition.replicas {
                let node = *indexes.entry(id).or_insert_with(|| {
                    nodes.push(Node::new(cluster, &Broker { state: State::Dead, ..Broker::new(id) }, &mut racks));
                    nodes.len() - 1
                });
                if matches!(&partition.condition, Condition::Moving(adding) if adding.contains(&id)) {
                    nodes[node].used_bytes += u128::from(partition.size_bytes);
                }
                if !replicas.contains(&node) {
                    nodes[node].replica_count += 1;
                    replicas.push(node);
                }
            }
            let is_pinned = partition.condition != Condition::Online;
            rows.push(Row { original: replicas.clone(), replicas, size_bytes: partition.size_bytes, is_pinned });
            budget.spend(10).await;
        }
        let dirs = Dirs::new(dirs, nodes.iter().map(|node| node.id));
        Layout { cluster, nodes, rows, dirs }
    }

    pub(crate) fn active(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].state == State::Active)
    }

    /// The active brokers without a replica of the partition.
    pub(crate) fn vacant(&self, partition: usize) -> impl Iterator<Item = usize> {
        self.active().filter(move |node| !self.rows[partition].replicas.contains(node))
    }

    /// How many replicas of the partition are in the rack of `node`.
    pub(crate) fn in_rack(&self, partition: usize, node: usize) -> usize {
        self.rows[partition].replicas.iter().filter(|other| self.nodes[**other].rack == self.nodes[node].rack).count()
    }

    /// How many racks these brokers are in, not counting dead ones.
    pub(crate) fn rack_count(&self, nodes: &[usize]) -> usize {
        let racks = nodes.iter().map(|node| &self.nodes[*node]).filter(|it| it.state != State::Dead).map(|it| it.rack);
        racks.clone().enumerate().filter(|(at, rack)| !racks.clone().take(*at).any(|other| other == *rack)).count()
    }

    /// Whether `node` stays within a watermark if it gets a replica of the partition: as a whole, and in the replica's directory.
    pub(crate) fn has_room(&self, partition: usize, node: usize, mark: Mark) -> bool {
        let (marks, size_bytes) = (self.cluster.watermarks, self.rows[partition].bytes_to_copy(node));
        let (limit_bytes, percent) = match mark {
            Mark::Low => (self.nodes[node].low_bytes, marks.low_percent.min(marks.high_percent)),
            Mark::High => (self.nodes[node].high_bytes, marks.high_percent),
        };
        self.nodes[node].used_bytes + u128::from(size_bytes) <= limit_bytes
            && self.dirs.has_room(node, size_bytes, percent)
    }

    /// The directories that are chosen for the partition's new replicas.
    pub(crate) fn dirs_of(&self, partition: usize) -> Vec<usize> {
        self.rows[partition].replicas.iter().filter_map(|node| self.dirs.chosen(partition, *node)).collect()
    }

    /// How many moves (−1, 0 or 1) the plan gains by a [`Layout::shift`]; `None` if racks or disks forbid it.
    pub(crate) fn cost(&self, unit: Unit, partition: usize, from: usize, to: usize) -> Option<i32> {
        let row = &self.rows[partition];
        if row.is_pinned || !row.holders(unit).contains(&from) || row.holders(unit).contains(&to) {
            return None;
        }

        let original = unit.holders(&row.original);
        let is_allowed = match unit {
            Unit::Leader => row.replicas.contains(&to),
            Unit::Replica => self.has_room(partition, to, Mark::Low) && self.keeps_spread(partition, from, to),
        };
        is_allowed.then(|| i32::from(original.contains(&from)) - i32::from(original.contains(&to)))
    }

    /// Whether the partition is spread over racks at least as well after a shift.
    pub(crate) fn keeps_spread(&self, partition: usize, from: usize, to: usize) -> bool {
        self.nodes[from].rack == self.nodes[to].rack || self.in_rack(partition, to) < self.in_rack(partition, from)
    }

    /// Hands a replica or a leadership to another broker. Shifting it back undoes that.
    pub(crate) fn shift(&mut self, unit: Unit, partition: usize, from: usize, to: usize) {
        match unit {
            Unit::Replica => {
                self.remove(partition, from);
                self.add(partition, to);
            }
            Unit::Leader => {
                let replicas = &mut self.rows[partition].replicas;
                let Some(at) = replicas.iter().position(|it| *it == to) else { unreachable!("a leader is a replica") };
                replicas.swap(0, at);
            }
        }
    }

    pub(crate) fn add(&mut self, partition: usize, node: usize) {
        let row = &mut self.rows[partition];
        assert!(!row.replicas.contains(&node), "a broker has one replica of a partition");
        row.replicas.push(node);
        self.nodes[node].replica_count += 1;
        self.nodes[node].used_bytes += u128::from(row.bytes_to_copy(node));
        self.dirs.add(partition, node, row.bytes_to_copy(node));
    }

    pub(crate) fn remove(&mut self, partition: usize, node: usize) {
        let row = &mut self.rows[partition];
        assert!(row.replicas.contains(&node), "only a replica can be removed");
        row.replicas.retain(|other| *other != node);
        self.nodes[node].replica_count -= 1;
        self.nodes[node].used_bytes -= u128::from(row.bytes_to_copy(node));
        self.dirs.remove(partition, node, row.bytes_to_copy(node));
    }

    /// Takes back all changes of a partition.
    pub(crate) fn reset(&mut self, partition: usize) {
        self.rows[partition].replicas.clone().into_iter().for_each(|node| self.remove(partition, node));
        self.rows[partition].original.clone().into_iter().for_each(|node| self.add(partition, node));
    }

    pub(crate) fn pin_unchanged(&mut self) {
        self.rows.iter_mut().for_each(|row| row.is_pinned |= row.replicas == row.original);
    }

    /// Puts the replicas that stay back in their places, and new ones in the gaps.
    pub(crate) async fn restore_order(&mut self, budget: &mut Budget) {
        for Row { original, replicas, .. } in &mut self.rows {
            if replicas != original {
                let mut added = replicas.iter().filter(|node| !original.contains(node));
                let places =
                    original.iter().filter_map(|it| if replicas.contains(it) { Some(it) } else { added.next() });
                let mut ordered: Vec<usize> = places.copied().collect();
                ordered.extend(added);
                *replicas = ordered;
            }
            budget.spend(5).await;
        }
    }

    /// A broker that only its disk keeps from taking a replica of a more loaded one.
    pub(crate) fn underfilled(&self) -> Option<Obstacle> {
        let largest = u128::from(self.rows.iter().map(|row| row.size_bytes).max()?);
        let tight = self.active().filter(|node| self.nodes[*node].used_bytes + largest > self.nodes[*node].low_bytes);
        let to = tight.min_by_key(|node| self.nodes[*node].replica_count)?;

        let is_withheld = |(partition, row): (usize, &Row)| {
            let has_surplus =
                |it: &Node| it.state == State::Active && it.replica_count > self.nodes[to].replica_count + 1;
            let would_give = |from: &usize| has_surplus(&self.nodes[*from]) && self.keeps_spread(partition, *from, to);
            !row.is_pinned && !row.replicas.contains(&to) && row.replicas.iter().any(would_give)
        };
        let (broker, percent) = (self.nodes[to].id, self.cluster.watermarks.low_percent);
        self.rows.iter().enumerate().any(is_withheld).then_some(Obstacle::Underfilled { broker, percent })
    }

    pub(crate) fn to_move(&self, partition: usize) -> Option<Move> {
        let (row, input) = (&self.rows[partition], &self.cluster.partitions[partition]);
        // The order of the followers is not worth a reassignment.
        let is_same = row.replicas.first() == row.original.first()
            && row.replicas.len() == row.original.len()
            && row.replicas.iter().all(|node| row.original.contains(node));
        (!is_same).then(|| Move {
            topic: input.topic.clone(),
            index: input.index,
            from: input.replicas.clone(),
            to: row.replicas.iter().map(|node| self.nodes[*node].id).collect(),
            size_bytes: input.size_bytes,
        })
    }
}
