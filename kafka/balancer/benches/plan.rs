//! Times plans for 100 brokers and 100,000 partitions with three replicas, and fails if one takes over 2 s.

#[path = "../tests/plans/clusters.rs"]
mod clusters;

use balancer::slices::{Budget, Sliced};
use balancer::{Cluster, Disk, Goal, State, plan_in_slices};
use clusters::{Random, Shape};
use std::process::ExitCode;
use std::time::{Duration, Instant};

const LIMIT: Duration = Duration::from_secs(2);

fn main() -> ExitCode {
    let cluster =
        |filled, racks| Shape { brokers: 100, filled, racks, partitions: 100_000, factor: 3 }.cluster(&mut Random(1));
    let (mut shrinking, mut full) = (cluster(100, 5), cluster(100, 1));
    shrinking.brokers[90..].iter_mut().for_each(|broker| broker.state = State::Leaving);
    full.brokers[90..].iter_mut().for_each(|broker| broker.disk = Disk::of([(320_000, 10_000)]));

    println!("{:<36} {:>8} {:>9} {:>7} {:>14}", "scenario", "copies", "time", "slices", "longest slice");
    let times = [
        measure("random placement", &cluster(100, 1), &Goal::rebalance()),
        measure("90 to 100 brokers", &cluster(90, 1), &Goal::rebalance()),
        measure("50 to 100 brokers", &cluster(50, 1), &Goal::rebalance()),
        measure("50 to 100 brokers, repair 3 racks", &cluster(50, 3), &Goal::rebalance()),
        measure("10 full disks", &full, &Goal::rebalance()),
        measure("decommission 10 brokers, 5 racks", &shrinking, &Goal::default()),
    ];
    if times.iter().all(|time| *time <= LIMIT) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn measure(name: &str, cluster: &Cluster, goal: &Goal) -> Duration {
    let mut budget = Budget::default();
    let mut planning = Sliced::new(plan_in_slices(cluster, goal, &mut budget));
    let (mut total, mut longest, mut count) = (Duration::ZERO, Duration::ZERO, 0);
    loop {
        let start = Instant::now();
        let result = planning.step();
        let time = start.elapsed();
        (total, longest, count) = (total + time, longest.max(time), count + 1);

        if let Some(plan) = result {
            println!("{name:<36} {:>8} {total:>9.2?} {count:>7} {longest:>14.1?}", plan.copy_count());
            return total;
        }
    }
}
