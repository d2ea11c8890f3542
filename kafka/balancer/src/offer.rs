//! A partition that a broker could give up, with bit masks that rule out most destinations.
//!
//! Examining the partition itself is a cache miss, and proving that two brokers have no edge examines all of them.

use crate::layout::{Layout, Unit};

/// The masks are as of the offer's creation. They may admit a destination that [`Layout::cost`] rejects, never the reverse.
#[derive(Clone, Copy)]
pub(crate) struct Offer {
    pub(crate) partition: usize,
    barred_racks: u64,
    /// The possible destinations, by the highest cost: −1, 0 and 1.
    nodes: [u64; 3],
}

impl Offer {
    pub(crate) fn new(layout: &Layout<'_>, unit: Unit, partition: usize, from: usize) -> Offer {
        let row = &layout.rows[partition];
        let mask = |nodes: &[usize]| nodes.iter().fold(0, |mask, node| mask | node_bit(*node));
        let any = if unit == Unit::Leader { mask(&row.replicas) } else { u64::MAX };
        let original = unit.holders(&row.original);
        let barred =
            row.replicas.iter().filter(|to| unit == Unit::Replica && !layout.keeps_spread(partition, from, **to));

        Offer {
            partition,
            barred_racks: barred.fold(0, |mask, node| mask | rack_bit(layout.nodes[*node].rack)),
            nodes: if original.contains(&from) { [0, mask(original), any] } else { [mask(original), any, any] },
        }
    }

    pub(crate) fn may_suit(&self, node: usize, rack: usize, cost_max: i32) -> bool {
        self.nodes[(cost_max + 1) as usize] & node_bit(node) != 0 && self.barred_racks & rack_bit(rack) == 0
    }

    /// The broker no longer holds the partition.
    pub(crate) fn withdraw(&mut self) {
        self.nodes = [0; 3];
    }
}

fn node_bit(node: usize) -> u64 {
    1 << (node % 64)
}

/// Racks cannot share a bit, since it rules them out.
fn rack_bit(rack: usize) -> u64 {
    if rack < 64 { 1 << rack } else { 0 }
}
