//! The moves that a rule demands: replication factors, leaving brokers, racks and full disks. Destinations are chosen greedily here, and
//! [`even`](crate::even) improves them.

use crate::layout::{Layout, Mark, Unit};
use crate::slices::Budget;
use crate::{Condition, Goal, Obstacle, Plan, State};

/// Gives each partition its replication factor, on brokers that stay.
pub(crate) async fn replica_sets(layout: &mut Layout<'_>, goal: &Goal, plan: &mut Plan, budget: &mut Budget) {
    let has_racks = layout.rack_count(&Vec::from_iter(0..layout.nodes.len())) > 1;
    for partition in largest_first(layout) {
        budget.spend(3).await;
        let (input, original) = (&layout.cluster.partitions[partition], &layout.rows[partition].original);
        let requested = goal.replication_factor.as_ref().filter(|(topic, _)| **topic == *input.topic);
        let factor = requested.map_or(original.len(), |(_, factor)| *factor);
        let has = |state| original.iter().any(|node| layout.nodes[*node].state == state);
        let is_required = factor != original.len() || has(State::Leaving);
        if !(is_required || has(State::Dead)) || matches!(input.condition, Condition::Moving(_)) {
            continue;
        }

        let racks_min = if goal.allows_shared_racks || !is_required || !has_racks {
            0
        } else if factor > original.len() {
            factor
        } else {
            layout.rack_count(original).min(factor)
        };
        let result = if factor < original.len().min(input.min_isr.max(1)) {
            Err(Obstacle::BelowMinIsr { topic: input.topic.to_string(), factor, min_isr: input.min_isr })
        } else if input.condition == Condition::Offline {
            Err(Obstacle::Offline { partition: input.name() })
        } else {
            resize(layout, partition, factor).and_then(|()| check_racks(layout, partition, racks_min))
        };

        if let Err(obstacle) = result {
            if is_required {
                layout.reset(partition);
                plan.refusal.get_or_insert(obstacle);
            } else {
                keep_unreplaced(layout, partition);
                plan.shortfall.get_or_insert(obstacle);
            }
            layout.rows[partition].is_pinned = true;
        }
        budget.spend(layout.nodes.len()).await;
    }
}

/// Spreads each partition over the racks as evenly as the disks allow.
pub(crate) async fn racks(layout: &mut Layout<'_>, budget: &mut Budget) {
    if layout.rack_count(&Vec::from_iter(0..layout.nodes.len())) < 2 {
        return;
    }
    for partition in 0..layout.rows.len() {
        budget.spend(3).await;
        while let Some(from) = most_crowded(layout, partition).filter(|node| layout.in_rack(partition, *node) > 1) {
            budget.spend(layout.nodes.len()).await;
            let is_better = |to: &usize| layout.in_rack(partition, *to) + 1 < layout.in_rack(partition, from);
            let Some(to) = destination(layout, partition, from).filter(is_better) else { break };
            layout.shift(Unit::Replica, partition, from, to);
        }
    }
}

/// Takes the disks above the high watermark down to the low one.
pub(crate) async fn disks(layout: &mut Layout<'_>, plan: &mut Plan, budget: &mut Budget) {
    let order = largest_first(layout);
    for from in 0..layout.nodes.len() {
        let node = &layout.nodes[from];
        let mut used_bytes = node.used_bytes.saturating_sub(node.releasing_bytes);
        if node.state > State::Closed || used_bytes <= node.high_bytes {
            continue;
        }

        let leaving = layout.rows.iter().filter(|row| row.original.contains(&from) && !row.replicas.contains(&from));
        used_bytes = used_bytes.saturating_sub(leaving.map(|row| u128::from(row.size_bytes)).sum());
        budget.spend(order.len()).await;
        for &partition in &order {
            let size_bytes = layout.rows[partition].size_bytes;
            if used_bytes <= layout.nodes[from].low_bytes || size_bytes == 0 {
                break;
            }
            let is_here = layout.rows[partition].replicas.contains(&from);
            if is_here && let Some(to) = destination(layout, partition, from) {
                layout.shift(Unit::Replica, partition, from, to);
                used_bytes = used_bytes.saturating_sub(size_bytes.into());
            }
            budget.spend(if is_here { layout.nodes.len() } else { 1 }).await;
        }

        if used_bytes > layout.nodes[from].high_bytes {
            let percent = layout.cluster.watermarks.high_percent;
            plan.shortfall.get_or_insert(Obstacle::StaysFull { broker: layout.nodes[from].id, percent });
        }
    }
}

/// Large partitions are the hardest to fit. Those of similar size keep their order, so a topic's go to the brokers in turn.
fn largest_first(layout: &Layout<'_>) -> Vec<usize> {
    let mut classes = vec![Vec::new(); u64::BITS as usize + 1];
    for (partition, row) in layout.rows.iter().enumerate() {
        classes[row.size_bytes.leading_zeros() as usize].push(partition);
    }
    classes.concat()
}

fn resize(layout: &mut Layout<'_>, partition: usize, factor: usize) -> Result<(), Obstacle> {
    for node in layout.rows[partition].original.clone() {
        if layout.nodes[node].state >= State::Leaving {
            layout.remove(partition, node);
        }
    }
    while layout.rows[partition].replicas.len() > factor
        && let Some(node) = most_crowded(layout, partition)
    {
        layout.remove(partition, node);
    }

    let available = layout.rows[partition].replicas.len() + layout.vacant(partition).count();
    while layout.rows[partition].replicas.len() < factor.min(available) {
        let fitting = layout.vacant(partition).filter(|it| layout.has_room(partition, *it, Mark::High));
        let best = fitting.min_by_key(|&node| {
            let is_tight = !layout.has_room(partition, node, Mark::Low);
            (layout.in_rack(partition, node), is_tight, layout.nodes[node].replica_count)
        });
        layout.add(partition, best.ok_or_else(|| no_room(layout, partition))?);
    }
    if available < factor {
        let partition = layout.cluster.partitions[partition].name();
        return Err(Obstacle::TooFewBrokers { partition, needed: factor, available });
    }
    Ok(())
}

fn check_racks(layout: &Layout<'_>, partition: usize, needed: usize) -> Result<(), Obstacle> {
    let row = &layout.rows[partition];
    let available = layout.rack_count(&row.replicas);
    // Replicas that shared a rack before are for a rebalance to repair.
    let adds_sharing = row.replicas.iter().any(|it| !row.original.contains(it) && layout.in_rack(partition, *it) > 1);
    if available >= needed || !adds_sharing {
        Ok(())
    } else if layout.vacant(partition).any(|node| layout.in_rack(partition, node) == 0) {
        Err(no_room(layout, partition))
    } else {
        Err(Obstacle::TooFewRacks { partition: layout.cluster.partitions[partition].name(), needed, available })
    }
}

/// A dead broker's replica stays assigned until it has a replacement, so the replication factor is not forgotten.
fn keep_unreplaced(layout: &mut Layout<'_>, partition: usize) {
    for node in layout.rows[partition].original.clone() {
        let row = &layout.rows[partition];
        if row.replicas.len() < row.original.len() && !row.replicas.contains(&node) {
            layout.add(partition, node);
        }
    }
}

/// The replica that a partition misses least.
fn most_crowded(layout: &Layout<'_>, partition: usize) -> Option<usize> {
    layout.rows[partition].replicas.iter().copied().max_by_key(|&at| {
        let node = &layout.nodes[at];
        (node.state == State::Paused, layout.in_rack(partition, at), node.state, node.replica_count)
    })
}

fn destination(layout: &Layout<'_>, partition: usize, from: usize) -> Option<usize> {
    let allowed = layout.active().filter(|to| layout.cost(Unit::Replica, partition, from, *to).is_some());
    allowed.min_by_key(|to| (layout.in_rack(partition, *to), layout.nodes[*to].replica_count))
}

fn no_room(layout: &Layout<'_>, partition: usize) -> Obstacle {
    let (input, percent) = (&layout.cluster.partitions[partition], layout.cluster.watermarks.high_percent);
    Obstacle::NoRoom { partition: input.name(), size_bytes: input.size_bytes, percent }
}
