//! The monthly cost of each topic's traffic between zones. This is pure arithmetic.
//!
//! Clients are taken to be spread evenly over the racks, and to use the leaders today. References, protocol overhead and
//! the storage of objects for 20 s are left out.

use std::collections::{BTreeMap, BTreeSet};

const MONTH_S: f64 = 30.0 * 86_400.0;
/// A node closes an object of this size before its window ends.
const OBJECT_BYTES: f64 = 8.0 * 1024.0 * 1024.0;

/// In any one currency.
#[derive(Clone, Copy, Debug)]
pub(super) struct Prices {
    pub(super) gb: f64,
    pub(super) thousand_puts: f64,
    pub(super) thousand_gets: f64,
}

/// The brokers' racks and settings.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    pub(super) racks: BTreeMap<i32, String>,
    pub(super) window_ms: f64,
    /// A node that has less to upload sends it directly.
    pub(super) bytes_per_s_min: f64,
}

/// One partition's traffic.
#[derive(Clone, Debug)]
pub(super) struct Flow {
    pub(super) topic: String,
    pub(super) leader: i32,
    pub(super) replicas: Vec<i32>,
    pub(super) produced_bytes_per_s: f64,
    pub(super) consumed_bytes_per_s: f64,
}

/// The cost of a month of 30 days, if all topics make the same choice.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Costs {
    /// With direct replication.
    pub(super) direct: f64,
    /// With `replication.path=bucket`.
    pub(super) bucket: f64,
    /// If the clients also name their zones.
    pub(super) zoned: f64,
}

/// The part of a partition's records that one node receives from producers.
struct Intake<'a> {
    topic: &'a str,
    bytes_per_s: f64,
    /// The replicas that would download it.
    readers: BTreeSet<i32>,
    /// How often it crosses zones between brokers if it is not uploaded.
    crossings: usize,
}

type Intakes<'a> = BTreeMap<i32, Vec<Intake<'a>>>;

impl Prices {
    fn of_crossing(self, bytes_per_s: f64) -> f64 {
        bytes_per_s * MONTH_S / 1e9 * self.gb
    }
}

impl Layout {
    pub(super) fn zones(&self) -> BTreeSet<&String> {
        self.racks.values().collect()
    }

    /// The replicas that are not in the rack of `node`.
    fn remote(&self, flow: &Flow, node: i32) -> BTreeSet<i32> {
        flow.replicas.iter().copied().filter(|id| self.racks.get(id) != self.racks.get(&node)).collect()
    }
}

/// By topic.
pub(super) fn estimate<'a>(flows: &'a [Flow], layout: &Layout, prices: Prices) -> BTreeMap<&'a str, Costs> {
    let zones = layout.zones();
    let share = 1.0 / zones.len().max(1) as f64;
    let mut costs = BTreeMap::<&str, Costs>::new();
    let (mut at_leaders, mut at_entries) = (Intakes::new(), Intakes::new());

    for flow in flows {
        let (topic, followers) = (flow.topic.as_str(), layout.remote(flow, flow.leader).len());
        let intake = |node: i32, bytes_per_s: f64| Intake {
            topic,
            bytes_per_s,
            readers: layout.remote(flow, node),
            crossings: followers + usize::from(node != flow.leader),
        };
        let clients = prices.of_crossing(flow.produced_bytes_per_s + flow.consumed_bytes_per_s);
        let cost = costs.entry(topic).or_default();
        cost.direct += clients * (1.0 - share) + prices.of_crossing(flow.produced_bytes_per_s * followers as f64);
        cost.bucket += clients * (1.0 - share);
        at_leaders.entry(flow.leader).or_default().push(intake(flow.leader, flow.produced_bytes_per_s));

        // The clients of a zone without a replica stay with the leader.
        for zone in &zones {
            let mut candidates = std::iter::once(flow.leader).chain(flow.replicas.iter().copied());
            let entry = candidates.find(|id| layout.racks.get(id) == Some(*zone));
            if entry.is_none() {
                cost.zoned += clients * share;
            }
            let node = entry.unwrap_or(flow.leader);
            at_entries.entry(node).or_default().push(intake(node, flow.produced_bytes_per_s * share));
        }
    }

    for (topic, cost) in at_leaders.values().flat_map(|intakes| replication_costs(intakes, layout, prices)) {
        costs.entry(topic).or_default().bucket += cost;
    }
    for (topic, cost) in at_entries.values().flat_map(|intakes| replication_costs(intakes, layout, prices)) {
        costs.entry(topic).or_default().zoned += cost;
    }
    costs
}

/// What it costs to replicate all that one node receives. Topics share its requests by their bytes.
fn replication_costs<'a>(intakes: &[Intake<'a>], layout: &Layout, prices: Prices) -> Vec<(&'a str, f64)> {
    let crossing = Vec::from_iter(intakes.iter().filter(|it| it.bytes_per_s > 0.0 && !it.readers.is_empty()));
    let total: f64 = crossing.iter().map(|it| it.bytes_per_s).sum();
    if total < layout.bytes_per_s_min {
        return crossing
            .iter()
            .map(|it| (it.topic, prices.of_crossing(it.bytes_per_s * it.crossings as f64)))
            .collect();
    }

    // An object has a section for each set of readers, which each of them downloads.
    let sections = BTreeSet::from_iter(crossing.iter().map(|it| &it.readers));
    let gets: usize = sections.iter().map(|readers| readers.len()).sum();
    let objects = (1000.0 / layout.window_ms).max(total / OBJECT_BYTES) * MONTH_S;
    let cost = objects / 1000.0 * (prices.thousand_puts + gets as f64 * prices.thousand_gets);
    crossing.iter().map(|it| (it.topic, cost * it.bytes_per_s / total)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRICES: Prices = Prices { gb: 0.02, thousand_puts: 0.005, thousand_gets: 0.0004 };

    /// Three brokers each lead a partition, whose records are consumed once. Returns the three costs, rounded.
    fn check(racks: [&str; 3], factor: i32, mb_per_s: f64, window_ms: f64) -> [i64; 3] {
        let racks = (0..).zip(racks.map(str::to_owned)).collect();
        let flows = [0, 1, 2].map(|leader| Flow {
            topic: "t".to_owned(),
            leader,
            replicas: (0..factor).map(|index| (leader + index) % 3).collect(),
            produced_bytes_per_s: mb_per_s * 1e6 / 3.0,
            consumed_bytes_per_s: mb_per_s * 1e6 / 3.0,
        });
        let costs = estimate(&flows, &Layout { racks, window_ms, bytes_per_s_min: 1_048_576.0 }, PRICES)["t"];
        [costs.direct, costs.bucket, costs.zoned].map(|cost| cost.round() as i64)
    }

    #[test]
    fn three_zones_pay_for_requests_in_place_of_bytes() {
        // One crossing of 100 MB/s costs 5,184. Twelve objects per second, each with two GETs, cost 180.
        assert_eq!(check(["a", "b", "c"], 3, 100.0, 250.0), [17_280, 7_092, 180]);
    }

    #[test]
    fn a_longer_window_saves_requests_until_objects_are_full() {
        assert_eq!(check(["a", "b", "c"], 3, 12.0, 1000.0)[2], 45);
        assert_eq!(check(["a", "b", "c"], 3, 100.0, 1000.0)[2], 179);
    }

    #[test]
    fn below_the_minimum_rate_records_go_directly() {
        // Forwarding to the leader crosses as often as the producers did, so only the consumers save.
        assert_eq!(check(["a", "b", "c"], 3, 1.0, 250.0), [173, 173, 138]);
    }

    #[test]
    fn nothing_is_saved_in_one_zone_or_with_one_replica() {
        assert_eq!(check(["a", "a", "a"], 3, 100.0, 250.0), [0, 0, 0]);
        assert_eq!(check(["a", "b", "c"], 1, 100.0, 250.0), [6_912, 6_912, 6_912]);
    }
}
