//! The fewest copies that balance a cluster, by a textbook minimum-cost flow that shares nothing with the planner.
//!
//! Each replica flows from its partition through a rack to a broker. Convex costs put rack spread first, then even loads, then copies.

use balancer::Cluster;

const LOAD_COST: i64 = 1 << 16;
const RACK_COST: i64 = 1 << 40;

pub(crate) fn fewest_copies(cluster: &Cluster, racks: usize) -> usize {
    let sink = cluster.brokers.len();
    let vertex_count = sink + 1 + cluster.partitions.len() * (racks + 1);
    // Edges have capacity 1, and are reversed when used.
    let mut edges: Vec<(usize, usize, i64)> = Vec::new();
    let mut total = 0;
    for (number, partition) in cluster.partitions.iter().enumerate() {
        let source = sink + 1 + number * (racks + 1);
        for rack in 0..racks {
            edges.extend((0..partition.replicas.len()).map(|nth| (source, source + 1 + rack, nth as i64 * RACK_COST)));
        }
        for broker in 0..sink {
            edges.push((source + 1 + broker % racks, broker, (!partition.replicas.contains(&(broker as i32))).into()));
            edges.push((broker, sink, number as i64 * LOAD_COST));
        }
        total += partition.replicas.iter().map(|_| augment(&mut edges, vertex_count, source, sink)).sum::<i64>();
    }
    (total % LOAD_COST) as usize
}

fn augment(edges: &mut [(usize, usize, i64)], vertex_count: usize, source: usize, sink: usize) -> i64 {
    let (mut distances, mut reached_by) = (vec![i64::MAX; vertex_count], vec![0; vertex_count]);
    distances[source] = 0;
    let mut has_improved = true;
    while std::mem::take(&mut has_improved) {
        for (at, &(from, to, cost)) in edges.iter().enumerate() {
            if distances[from] < i64::MAX && distances[from] + cost < distances[to] {
                (distances[to], reached_by[to], has_improved) = (distances[from] + cost, at, true);
            }
        }
    }

    let mut vertex = sink;
    while vertex != source {
        let (from, to, cost) = edges[reached_by[vertex]];
        edges[reached_by[vertex]] = (to, from, -cost);
        vertex = from;
    }
    distances[sink]
}
