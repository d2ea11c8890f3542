//! Plans where replicas belong: a pure function from a [`Cluster`] and a [`Goal`] to a [`Plan`].
//!
//! The controller executes plans, and the command line computes the same plan for a dry run. [`job`] and [`status`] are the texts that
//! the two exchange.
//!
//! ```
//! use balancer::{Broker, Cluster, Goal, Partition, plan};
//!
//! let cluster = Cluster {
//!     brokers: vec![Broker::new(1), Broker::new(2)],
//!     partitions: (0..4).map(|index| Partition::new("orders".into(), index, vec![1])).collect(),
//!     ..Cluster::default()
//! };
//! assert_eq!(plan(&cluster, &Goal::rebalance()).moves.len(), 2);
//! ```

mod dirs;
mod even;
pub mod job;
mod layout;
mod model;
mod offer;
mod outcome;
mod repair;
pub mod slices;
pub mod status;

pub use dirs::{LogDir, PlacedPlan};
pub use model::{Broker, Cluster, Condition, Disk, Goal, Partition, State, Watermarks};
pub use outcome::{Move, Obstacle, Plan};

use even::Leveller;
use layout::{Layout, Unit};
use slices::{Budget, Sliced};

/// The moves that take `cluster` to `goal`. They keep the disk watermarks in whichever order they run.
pub fn plan(cluster: &Cluster, goal: &Goal) -> Plan {
    Sliced::new(plan_in_slices(cluster, goal, &mut Budget::default())).finish()
}

/// The same as [`plan`], for a thread that must not stall: see [`slices`].
pub async fn plan_in_slices(cluster: &Cluster, goal: &Goal, budget: &mut Budget) -> Plan {
    plan_on_dirs(cluster, &[], goal, budget).await.plan
}

/// The same as [`plan_in_slices`], and the watermarks also hold for each of `dirs`.
pub async fn plan_on_dirs(cluster: &Cluster, dirs: &[LogDir], goal: &Goal, budget: &mut Budget) -> PlacedPlan {
    let mut layout = Layout::new(cluster, dirs, budget).await;
    let mut plan = Plan::default();

    // Balancing around a broker that will return would only be undone.
    let paused = cluster.brokers.iter().find(|broker| goal.balances && broker.state == State::Paused);
    plan.refusal = paused.map(|broker| Obstacle::Paused { broker: broker.id });
    let balances = goal.balances && paused.is_none();

    repair::replica_sets(&mut layout, goal, &mut plan, budget).await;
    if balances {
        repair::racks(&mut layout, budget).await;
    }
    if goal.balances {
        repair::disks(&mut layout, &mut plan, budget).await;
    }
    if !balances {
        layout.pin_unchanged();
    }

    // Redirecting a replica that is copied anyway costs nothing, so that comes first.
    let mut replicas = Leveller::new(&mut layout, Unit::Replica, budget).await;
    replicas.level(0, budget).await;
    if balances {
        replicas.level(1, budget).await;
        replicas.shorten(budget).await;
        plan.shortfall = plan.shortfall.or_else(|| layout.underfilled());
    }
    layout.restore_order(budget).await;

    let mut leaders = Leveller::new(&mut layout, Unit::Leader, budget).await;
    leaders.level(0, budget).await;
    leaders.level(1, budget).await;

    let mut placed = PlacedPlan { plan, dirs: Vec::new() };
    for partition in 0..cluster.partitions.len() {
        if let Some(step) = layout.to_move(partition) {
            placed.plan.moves.push(step);
            placed.dirs.push(layout.dirs_of(partition));
        }
        budget.spend(10).await;
    }
    placed
}
