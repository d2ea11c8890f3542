//! Evens out replicas or preferred leaders over the active brokers, as a flow problem.
//!
//! Brokers are the vertices, and there is an edge from one to another if some partition may shift that way. Shifting along a path changes
//! only the loads at its ends. The loads are as even as the rules allow once no path leads to a broker with at least two units fewer.

use crate::layout::{Layout, Unit};
use crate::offer::Offer;
use crate::slices::Budget;
use std::collections::VecDeque;

/// The most work for [`Leveller::shorten`]. Small plans become minimal within it, and in large ones a few extra moves do not matter.
const SHORTEN_UNITS_MAX: usize = 3_000_000;

#[derive(Clone, Copy)]
struct Edge {
    from: usize,
    to: usize,
    /// `None` stands for two brokers that trade their loads, which differ by one.
    partition: Option<usize>,
}

pub(crate) struct Leveller<'l, 'a> {
    layout: &'l mut Layout<'a>,
    unit: Unit,
    loads: Vec<usize>,
    /// The partitions of each broker, in the order in which it gives them up. A partition is appended again whenever it changes.
    offers: Vec<Vec<Offer>>,
    /// By source, destination and highest cost: how many offers were rejected. So no offer is examined twice for the same edge.
    cursors: Vec<Vec<[usize; 3]>>,
    /// Work that the budget has not been charged for.
    work: usize,
}

impl<'l, 'a> Leveller<'l, 'a> {
    pub(crate) async fn new(layout: &'l mut Layout<'a>, unit: Unit, budget: &mut Budget) -> Self {
        let count = layout.nodes.len();
        let (mut loads, mut ranked) = (vec![0; count], vec![Vec::new(); count]);
        let mut first = 0;
        for topic in layout.cluster.partitions.chunk_by(|a, b| a.topic == b.topic) {
            // A broker first gives up what it has the largest share of, which spreads each topic too. Scrambled ties keep the
            // topics from falling in step with the destinations, which take turns.
            let mut held = vec![0; count];
            for (partition, row) in layout.rows.iter().enumerate().skip(first).take(topic.len()) {
                for &node in row.holders(unit) {
                    let share = (2 * held[node] + 1) * 1024 / (topic.len() * row.holders(unit).len());
                    let scrambled = ((partition + 7919 * node) as u32).wrapping_mul(0x9e37_79b9);
                    if !row.is_pinned {
                        let offer = Offer::new(layout, unit, partition, node);
                        ranked[node].push(((share, scrambled), offer, row.replicas != row.original));
                    }
                    held[node] += 1;
                    loads[node] += 1;
                }
                budget.spend(15).await;
            }
            first += topic.len();
        }

        let (mut offers, mut cursors) = (Vec::new(), Vec::new());
        for mut ranked in ranked {
            ranked.sort_unstable_by_key(|(rank, ..)| *rank);
            let all = ranked.iter().rev();
            // Only a changed partition can shift for free, so those are listed again where the cheap searches begin.
            let changed = all.clone().filter(|(.., is_changed)| *is_changed);
            offers.push(all.chain(changed).map(|(_, offer, _)| *offer).collect());
            cursors.push(vec![[ranked.len(), ranked.len(), 0]; count]);
            budget.spend(5 * ranked.len() + count).await;
        }
        Leveller { layout, unit, loads, offers, cursors, work: 0 }
    }

    /// Evens the loads out by shifts that each cost at most `cost_max`.
    pub(crate) async fn level(&mut self, cost_max: i32, budget: &mut Budget) {
        let mut open: Vec<usize> = self.layout.active().collect();
        loop {
            open.sort_by_key(|node| self.loads[*node]);
            let [lightest, .., heaviest] = open[..] else { return };
            if self.loads[heaviest] <= self.loads[lightest] + 1 {
                return;
            }

            let mut reached_by = vec![None; self.loads.len()];
            match self.search(heaviest, &open, cost_max, &mut reached_by, budget).await {
                Some(end) if self.apply(&path_to(end, &reached_by), i32::MAX) => {}
                Some(_) => _ = open.pop(),
                // What it reaches is about as loaded, and reaches nothing else.
                None => open.retain(|node| *node != heaviest && reached_by[*node].is_none()),
            }
            budget.spend(std::mem::take(&mut self.work) + open.len()).await;
        }
    }

    /// Removes moves from the plan without making it less even, by cancelling cycles of negative cost.
    pub(crate) async fn shorten(&mut self, budget: &mut Budget) {
        let (active, mut spent) = (Vec::from_iter(self.layout.active()), 0);
        while spent < SHORTEN_UNITS_MAX {
            let mut edges = Vec::new();
            for &from in &active {
                edges.extend(active.iter().filter(|to| **to != from).filter_map(|to| self.cheapest(from, *to)));
                spent += self.work;
                budget.spend(std::mem::take(&mut self.work)).await;
                if spent >= SHORTEN_UNITS_MAX {
                    return;
                }
            }

            spent += edges.len() * active.len() / 10;
            if !negative_cycle(&edges, self.loads.len(), budget).await.is_some_and(|cycle| self.apply(&cycle, -1)) {
                return;
            }
        }
    }

    /// Searches breadth first for a broker with at least two units fewer than `start`. `open` has the lightest first.
    async fn search(
        &mut self,
        start: usize,
        open: &[usize],
        cost_max: i32,
        reached_by: &mut [Option<Edge>],
        budget: &mut Budget,
    ) -> Option<usize> {
        let mut queue = VecDeque::from([start]);
        while let Some(from) = queue.pop_front() {
            for &to in open {
                if to == start || reached_by[to].is_some() {
                    continue;
                }
                reached_by[to] = self.edge(from, to, cost_max);
                if reached_by[to].is_some() {
                    if self.loads[to] + 1 < self.loads[start] {
                        return Some(to);
                    }
                    queue.push_back(to);
                }
                budget.spend(std::mem::take(&mut self.work)).await;
            }
        }
        None
    }

    fn edge(&mut self, from: usize, to: usize, cost_max: i32) -> Option<Edge> {
        let cursor = &mut self.cursors[from][to][(cost_max + 1) as usize];
        let (offers, rack) = (&mut self.offers[from], self.layout.nodes[to].rack);
        loop {
            let skipped = offers[*cursor..].iter().take_while(|offer| !offer.may_suit(to, rack, cost_max)).count();
            *cursor += skipped;
            self.work += 1 + skipped / 8;

            let partition = offers.get(*cursor)?.partition;
            self.work += 4;
            if self.layout.cost(self.unit, partition, from, to).is_some_and(|cost| cost <= cost_max) {
                return Some(Edge { from, to, partition: Some(partition) });
            }
            if !self.layout.rows[partition].holders(self.unit).contains(&from) {
                offers[*cursor].withdraw();
            }
            *cursor += 1;
        }
    }

    fn cheapest(&mut self, from: usize, to: usize) -> Option<(Edge, i32)> {
        let trade = (self.loads[from] + 1 == self.loads[to]).then_some(Edge { from, to, partition: None });
        (-1..=1).find_map(|cost| Some((trade.filter(|_| cost == 0).or_else(|| self.edge(from, to, cost))?, cost)))
    }

    /// Shifts along all edges, or along none if they conflict over a partition or cost more than `cost_max` together.
    fn apply(&mut self, edges: &[Edge], cost_max: i32) -> bool {
        let shifts: Vec<_> = edges.iter().filter_map(|edge| Some((edge.partition?, edge.from, edge.to))).collect();
        let (mut total, mut done) = (0, 0);
        for &(partition, from, to) in &shifts {
            let Some(cost) = self.layout.cost(self.unit, partition, from, to) else { break };
            self.shift(partition, from, to);
            (total, done) = (total + cost, done + 1);
        }

        let is_kept = done == shifts.len() && total <= cost_max;
        if !is_kept {
            shifts[..done].iter().rev().for_each(|&(partition, from, to)| self.shift(partition, to, from));
        }
        is_kept
    }

    fn shift(&mut self, partition: usize, from: usize, to: usize) {
        self.layout.shift(self.unit, partition, from, to);
        self.loads[from] -= 1;
        self.loads[to] += 1;
        for &node in self.layout.rows[partition].holders(self.unit) {
            self.offers[node].push(Offer::new(self.layout, self.unit, partition, node));
        }
    }
}

/// The edges that lead to `end`, last first: back to the start of a path, or once around a cycle through `end`.
fn path_to(end: usize, reached_by: &[Option<Edge>]) -> Vec<Edge> {
    std::iter::successors(reached_by[end], |edge| reached_by[edge.from].filter(|_| edge.from != end)).collect()
}

/// Bellman-Ford, from all vertices at once.
async fn negative_cycle(edges: &[(Edge, i32)], count: usize, budget: &mut Budget) -> Option<Vec<Edge>> {
    let (mut distances, mut reached_by) = (vec![0; count], vec![None; count]);
    let mut end = 0;
    for _ in 0..=count {
        let mut improved = None;
        for &(edge, cost) in edges {
            if distances[edge.from] + cost < distances[edge.to] {
                distances[edge.to] = distances[edge.from] + cost;
                reached_by[edge.to] = Some(edge);
                improved = Some(edge.to);
            }
        }
        end = improved?;
        budget.spend(edges.len() / 10).await;
    }

    // A vertex that still improves lies behind a cycle.
    for _ in 0..count {
        end = reached_by[end]?.from;
    }
    Some(path_to(end, &reached_by))
}
