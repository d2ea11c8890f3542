//! The balancer against scripted brokers, in virtual time. `min.insync.replicas` is 2, and every replica has 100 bytes.

use super::*;
use crate::config::Values;
use crate::config::alter::{Operation, Step};
use crate::controller::plan::{ConfigChange, ConfigResource, Layout, NewTopic, Rejection};
use crate::controller::random::Random;
use crate::controller::sessions::Sessions;
use crate::controller::tests::settle;
use crate::io::{ConnId, Now};
use crate::metadata::{PartitionImage, features};
use crate::testing::cluster_image;
use balancer::job::{JOB, MAINTENANCE};
use protocol::Uuid;
use protocol::messages::alter_partition::PartitionData;
use protocol::messages::describe_log_dirs::{DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic};
use protocol::messages::{BrokerHeartbeatRequest, RegisterBrokerRecord};
use std::sync::Arc;

struct Rig {
    controller: Controller,
    now_ms: u64,
    /// Brokers whose replicas never catch up.
    slow: Vec<i32>,
    /// A broker whose disk of 1,000 bytes has 50 free, whatever is removed.
    full: Option<i32>,
}

impl Rig {
    /// One broker for each letter of `racks`, and the topic `t`.
    fn new(racks: &str, assignment: Vec<Vec<i32>>) -> Rig {
        let controller = Controller::new(Arc::new(cluster_image(&[("min.insync.replicas", "2")])), 1, 1);
        let mut rig = Rig { controller, now_ms: 0, slow: Vec::new(), full: None };
        rig.change(Plan::activate);
        (1..).zip(racks.chars()).for_each(|(id, rack)| rig.change(|plan| register(plan, id, rack)));
        rig.create("t", Layout::Manual(assignment));
        rig
    }

    fn change<T>(&mut self, change: impl FnOnce(&mut Plan) -> T) -> T {
        let mut plan = self.controller.plan();
        let result = change(&mut plan);
        self.controller.stage(plan);
        settle(&mut self.controller, 1);
        result
    }

    fn create(&mut self, name: &str, layout: Layout) {
        let topic = NewTopic { name: name.to_owned(), layout, configs: Values::new() };
        self.change(|plan| _ = plan.create_topic(&topic, &mut Random::new(name.len() as u64)).unwrap());
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), Rejection> {
        let step = Step { key: key.to_owned(), operation: Operation::Set, value: value.to_owned() };
        self.change(|plan| plan.alter_configs(&ConfigResource::AllBrokers, &ConfigChange::Steps(vec![step])))
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 10 {
            self.now_ms += 100;
            self.controller.balance(&mut Timer::new(Now { mono_ms: self.now_ms, wall_ms: 0 }), &mut |_| Ok(true));
            while let Some(measurement) = self.controller.balancer.poll_measurement() {
                self.controller.handle_measurement(measurement, Some(&self.log_dirs(measurement.broker)));
            }
            let slow = self.slow.clone();
            self.change(|plan| catch_up(plan, &slow));
        }
    }

    fn log_dirs(&self, broker: i32) -> DescribeLogDirsResponse<'static> {
        let replicas = (-1..100).map(|partition_index| DescribeLogDirsPartition {
            partition_index,
            partition_size: 100,
            ..Default::default()
        });
        let topics = vec![DescribeLogDirsTopic { name: "t".into(), partitions: replicas.collect() }];
        let (total_bytes, usable_bytes) = if self.full == Some(broker) { (1000, 50) } else { (i64::MAX, i64::MAX) };
        let results = vec![DescribeLogDirsResult { topics, total_bytes, usable_bytes, ..Default::default() }];
        DescribeLogDirsResponse { results, ..Default::default() }
    }

    fn by_broker(&self, counts: impl Fn(&PartitionImage, i32) -> bool) -> Vec<usize> {
        let image = self.controller.uncommitted_image();
        image.brokers().into_iter().map(|id| image.partitions().filter(|it| counts(it, id)).count()).collect()
    }

    fn replicas(&self) -> Vec<usize> {
        self.by_broker(|it, id| it.replicas.contains(&id))
    }

    fn leaders(&self) -> Vec<usize> {
        self.by_broker(|it, id| it.leader == id)
    }

    fn status(&self) -> Status {
        self.controller.balancer_status(self.now_ms)
    }
}

/// The broker sends no replica reports, so its reassignments end without one.
fn register(plan: &mut Plan, broker_id: i32, rack: char) {
    let features = features::of_broker().filter(|it| it.name != features::RINGLOG_REPORTS);
    let record = RegisterBrokerRecord {
        broker_id,
        features: features.collect(),
        rack: Some(rack.to_string().into()),
        log_dirs: vec![Uuid([broker_id as u8; 16])],
        ..Default::default()
    };
    let broker_epoch = plan.register_broker(&Sessions::default(), record, -1).unwrap();
    let beat =
        BrokerHeartbeatRequest { broker_id, broker_epoch, current_metadata_offset: broker_epoch, ..Default::default() };
    plan.heartbeat(&mut Sessions::default(), &beat, ConnId(0), 0).unwrap();
}

fn catch_up(plan: &mut Plan, slow: &[i32]) {
    let image = plan.image().clone();
    for state in image.partitions() {
        let is_in_sync = |id: &i32| state.isr.contains(id) || (image.is_active(*id) && !slow.contains(id));
        let proposal = PartitionData {
            partition_index: state.partition_id,
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            new_isr: state.replicas.iter().copied().filter(is_in_sync).collect(),
            ..Default::default()
        };
        if proposal.new_isr.len() > state.isr.len() {
            _ = plan.alter_partition(state.leader, state.topic_id, &proposal);
        }
    }
}

#[test]
fn a_job_moves_a_few_partitions_at_a_time_and_survives_a_failover() {
    let mut rig = Rig::new("aaaa", vec![vec![1, 2, 3]; 20]);
    rig.run(100);
    assert_eq!(rig.replicas(), [20, 20, 20, 0]);

    rig.slow = vec![4];
    rig.set(JOB, "rebalance throttle=5").unwrap();
    assert!(
        rig.set(JOB, "replication-factor t 2").is_err()
            && rig.set(JOB, "x").is_err()
            && rig.set(MAINTENANCE, "x").is_err()
    );
    for _ in 0..2 {
        rig.run(2);
        assert_eq!((rig.replicas()[3], rig.status().queued.unwrap().1), (4, 1100));
        rig.controller = Controller::new(rig.controller.uncommitted_image().clone(), 1, 2);
    }

    rig.slow.clear();
    rig.run(5);
    assert_eq!((rig.replicas(), rig.leaders(), rig.status().job), (vec![15; 4], vec![5; 4], None));
}

#[test]
fn a_dead_broker_is_replaced_after_the_timeout_unless_it_is_in_maintenance() {
    for (maintenance, expected) in [("", [4, 4, 0, 4]), ("3", [3; 4])] {
        let mut rig = Rig::new("aaaa", vec![vec![1, 2, 3]; 4]);
        rig.set("balancer.enable", "true").unwrap();
        rig.set("balancer.dead.broker.timeout.ms", "20000").unwrap();
        rig.run(3);
        rig.set(MAINTENANCE, maintenance).unwrap();
        rig.change(|plan| plan.fence(3));
        rig.run(19);
        assert_eq!(rig.replicas(), [3; 4]);
        rig.run(4);
        assert_eq!(rig.replicas(), expected);
    }
}

#[test]
fn a_move_to_a_broker_that_dies_is_reverted() {
    let mut rig = Rig::new("aaaa", vec![vec![1, 2, 3]; 4]);
    rig.slow = vec![4];
    rig.set("balancer.enable", "true").unwrap();
    rig.set("balancer.dead.broker.timeout.ms", "1000").unwrap();
    rig.run(2);
    assert_eq!(rig.replicas(), [4, 4, 4, 3]);

    rig.change(|plan| plan.fence(4));
    rig.run(4);
    assert_eq!((rig.replicas(), rig.status().job), (vec![4, 4, 4, 0], None));
}

#[test]
fn racks_are_repaired() {
    let mut rig = Rig::new("aabb", vec![vec![1, 2], vec![3, 4]]);
    rig.set("balancer.enable", "true").unwrap();
    rig.run(3);
    assert!(rig.controller.uncommitted_image().partitions().all(|it| (it.replicas[0] <= 2) != (it.replicas[1] <= 2)));
}

#[test]
fn a_full_disk_is_relieved_once_while_its_deletions_are_pending() {
    let mut rig = Rig::new("aa", (0..16).map(|index| vec![1 + index % 2]).collect());
    rig.full = Some(1);
    rig.set("balancer.enable", "true").unwrap();
    rig.run(70);
    assert_eq!(rig.replicas(), [6, 10]);
}

#[test]
fn a_cancellation_keeps_a_new_replica_that_min_isr_needs() {
    let mut rig = Rig::new("aaaa", vec![vec![1, 2]]);
    rig.slow = vec![4];
    rig.set(JOB, "replication-factor t 4").unwrap();
    rig.run(2);
    rig.change(|plan| plan.fence(2));
    rig.set(JOB, "cancel").unwrap();
    rig.run(2);
    assert!(rig.status().obstacle.unwrap().contains("min.insync.replicas"));

    rig.change(|plan| register(plan, 2, 'a'));
    rig.run(2);
    assert_eq!((rig.replicas(), rig.status().job), (vec![1, 1, 0, 0], None));
}

#[test]
fn a_cancellation_spares_manual_moves_across_a_failover() {
    let mut rig = Rig::new("aaaa", vec![vec![1, 2]]);
    rig.slow = vec![3, 4];
    let move_by_hand = |rig: &mut Rig, topic: &str| {
        rig.create(topic, Layout::Manual(vec![vec![1, 2]]));
        rig.change(|plan| {
            let old = plan.partition_by_name(topic, 0).unwrap();
            plan.reassign(&old, &[1, 4]).unwrap();
            plan.add_manual_moves(&[old]);
        });
    };
    move_by_hand(&mut rig, "earlier");
    rig.set(JOB, "replication-factor t 3").unwrap();
    rig.run(2);
    move_by_hand(&mut rig, "later");
    assert_eq!(rig.replicas(), [3, 3, 1, 2]);

    rig.controller = Controller::new(rig.controller.uncommitted_image().clone(), 1, 2);
    // The second is a client's retry.
    for _ in 0..2 {
        rig.set(JOB, "cancel").unwrap();
        rig.run(2);
        assert_eq!((rig.replicas(), rig.status().job), (vec![3, 3, 0, 2], None));
    }
}

#[test]
fn a_cancellation_reverts_its_own_moves_beside_more_manual_ones_than_a_config_lists() {
    let (mut rig, topic) = (Rig::new("aaaaa", vec![vec![1, 2]]), "m".repeat(240));
    rig.slow = vec![3, 4, 5];
    rig.set(JOB, "replication-factor t 3").unwrap();
    rig.run(2);
    rig.create(&topic, Layout::Manual(vec![vec![1, 2]; 200]));
    rig.change(|plan| {
        let old = Vec::from_iter((0..200).map(|index| plan.partition_by_name(&topic, index).unwrap()));
        old.iter().for_each(|old| plan.reassign(old, &[1, 4]).unwrap());
        plan.add_manual_moves(&old);
    });
    let moving =
        |rig: &Rig| rig.controller.uncommitted_image().partitions().filter(|it| !it.adding_replicas.is_empty()).count();
    assert_eq!(moving(&rig), 201);

    rig.set(JOB, "cancel").unwrap();
    rig.run(2);
    assert_eq!((moving(&rig), rig.controller.uncommitted_image().topic("t").unwrap().replication_factor()), (200, 2));
}

#[test]
fn a_broker_in_maintenance_leads_only_as_the_last_resort() {
    let mut rig = Rig::new("aa", vec![vec![1, 2]]);
    rig.set(MAINTENANCE, "1").unwrap();
    rig.run(1);
    rig.change(Plan::rebalance_leaders);
    rig.create("new", Layout::Count { partitions: Some(2), replication_factor: Some(2) });
    assert_eq!(rig.leaders(), [0, 3]);

    rig.change(|plan| plan.fence(2));
    assert_eq!(rig.leaders(), [3, 0]);
    rig.change(|plan| register(plan, 2, 'a'));
    rig.run(1);
    assert_eq!(rig.leaders(), [0, 3]);
}

#[test]
fn a_decommissioned_broker_stays_empty_and_is_unregistered_when_it_stops() {
    let mut rig = Rig::new("aaa", vec![vec![3, 1]]);
    rig.set(JOB, "decommission 3").unwrap();
    rig.run(10);
    rig.create("new", Layout::Count { partitions: Some(3), replication_factor: Some(2) });
    assert_eq!((rig.replicas(), rig.status().job), (vec![4, 4, 0], None));

    rig.change(|plan| plan.fence(3));
    rig.run(5);
    assert_eq!(rig.replicas(), [4, 4]);

    // Neither a restart nor a replacement of all cluster-wide configs brings it back.
    let values = [("min.insync.replicas", "2"), ("balancer.enable", "true")].map(|(k, v)| (k.to_owned(), v.to_owned()));
    rig.change(|plan| plan.alter_configs(&ConfigResource::AllBrokers, &ConfigChange::Replace(values.into()))).unwrap();
    rig.change(|plan| register(plan, 3, 'a'));
    rig.run(3);
    assert_eq!(rig.replicas(), [4, 4, 0]);
}

#[test]
fn a_single_replica_stays_writable_when_a_new_one_fails() {
    let mut rig = Rig::new("aaa", vec![vec![1]]);
    rig.slow = vec![3];
    rig.set(JOB, "replication-factor t 3").unwrap();
    rig.run(2);
    rig.change(|plan| plan.fence(2));

    let topic = rig.controller.uncommitted_image().topic("t").unwrap();
    let by_kafka = PartitionImage { eligible_leader_replicas: Some(vec![2]), ..topic.partitions[0].clone() };
    assert_eq!([&topic.partitions[0], &by_kafka].map(|it| topic.min_isr_to_commit(it)), [1, 2]);
}

#[test]
fn a_replication_factor_job_leaves_a_recreated_topic_alone() {
    let mut rig = Rig::new("aaa", vec![vec![1]]);
    rig.set(JOB, "replication-factor t 2").unwrap();
    let topic = Arc::clone(rig.controller.uncommitted_image().topic("t").unwrap());
    rig.change(|plan| plan.delete_topic(&topic)).unwrap();
    rig.create("t", Layout::Manual(vec![vec![1, 2, 3]]));

    rig.run(10);
    assert_eq!(rig.replicas(), [1, 1, 1]);
}
