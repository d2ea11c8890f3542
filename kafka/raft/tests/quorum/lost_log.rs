//! A voter that has lost its log but keeps its identity. If these tests fail, it elects a leader that lacks committed
//! records.

use crate::support::*;

/// Nodes 1 and 2 have committed a batch that node 3 lacks. All are down, and `victim` has lost its log.
fn after_loss(kraft_version: i16, victim: i32) -> Cluster {
    let mut cluster = Cluster::formatted(kraft_version, 3, 0).led_by_first();
    cluster.crash(3);
    cluster.append(1).unwrap();
    cluster.settle();
    cluster.crash(3 - victim);
    cluster.kill(victim).1.lose_log();
    cluster
}

#[test]
fn it_does_not_elect_a_voter_that_lacks_what_it_acknowledged() {
    for (kraft_version, victim) in [(0, 1), (0, 2), (1, 1), (1, 2)] {
        let mut cluster = after_loss(kraft_version, victim);
        cluster.start(victim);
        cluster.start(3);
        cluster.run(10_000);
        assert_eq!(cluster.leader(), None);

        cluster.heal();
        assert_eq!(cluster.settle(), 3 - victim);
    }
}

#[test]
fn it_elects_the_last_good_copy_and_can_lead_once_it_has_caught_up() {
    for (kraft_version, victim) in [(0, 1), (0, 2), (1, 1), (1, 2)] {
        let mut cluster = after_loss(kraft_version, victim);
        cluster.start(1);
        cluster.start(2);
        assert_eq!(cluster.settle(), 3 - victim);

        cluster.crash(3 - victim);
        cluster.start(3);
        assert_eq!(cluster.settle(), victim);
        assert_eq!(cluster[3].values, cluster.truth.values);
    }
}
