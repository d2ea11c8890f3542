//! The controller's rules for brokers and leaders, on one partition with the replicas 1, 2 and 3 and `min.insync.replicas=2`.

use super::elect::Election;
use super::plan::{How, Layout, NewTopic, Plan, Target};
use super::random::Random;
use super::sessions::Sessions;
use crate::config::Values;
use crate::metadata::image::LOST_DIRECTORY;
use crate::metadata::{MetadataImage, PartitionImage, features};
use crate::settings::ClusterSettings;
use crate::{BrokerSettings, ConnId};
use protocol::messages::alter_partition::{BrokerState, PartitionData};
use protocol::messages::metadata_records::BrokerFeature;
use protocol::messages::{BrokerHeartbeatRequest, RegisterBrokerRecord};
use protocol::{ErrorCode, Uuid};
use std::sync::Arc;

struct Cluster {
    plan: Plan,
    sessions: Sessions,
    random: Random,
}

fn disk(number: i32) -> Uuid {
    Uuid([number as u8; 16])
}

impl Cluster {
    /// Brokers 1 and 2 share a rack, as do 3 and 4.
    fn new() -> Cluster {
        let statics = Values::from([("min.insync.replicas".to_owned(), "2".to_owned())]);
        let settings = BrokerSettings {
            cluster: Some(ClusterSettings::new(&statics)),
            ..BrokerSettings::new(1, Vec::new(), statics)
        };
        let plan = Plan::new(MetadataImage::new(Arc::new(settings)));
        let mut cluster = Cluster { plan, sessions: Sessions::default(), random: Random::new(1) };
        cluster.plan.activate();
        (1..=4).for_each(|id| cluster.start(id, disk(id)).unwrap());
        cluster.create("t", Layout::Manual(vec![vec![1, 2, 3]]));
        cluster
    }

    fn create(&mut self, name: &str, layout: Layout) -> Vec<PartitionImage> {
        let new = NewTopic { name: name.to_owned(), layout, configs: Values::new() };
        self.plan.create_topic(&new, &mut self.random).unwrap().partitions.clone()
    }

    /// A new process, which has lost nothing if it has its first disk.
    fn start(&mut self, id: i32, directory: Uuid) -> Result<(), ErrorCode> {
        let features = features::registered().map(|(name, min, max)| BrokerFeature {
            name: name.into(),
            min_supported_version: min,
            max_supported_version: max,
        });
        let record = RegisterBrokerRecord {
            broker_id: id,
            incarnation_id: Uuid(self.random.draw().to_be_bytes()),
            features: features.collect(),
            rack: Some(((id + 1) / 2).to_string().into()),
            log_dirs: vec![directory],
            ..Default::default()
        };
        let previous = if directory == disk(id) { self.plan.image().broker_epoch(id) } else { -1 };
        self.plan.register_broker(&self.sessions, record, previous).map_err(|why| why.code)?;
        self.beat(id, |_| {})
    }

    fn beat(&mut self, broker_id: i32, change: impl FnOnce(&mut BrokerHeartbeatRequest)) -> Result<(), ErrorCode> {
        let broker_epoch = self.plan.image().broker_epoch(broker_id);
        let mut beat = BrokerHeartbeatRequest {
            broker_id,
            broker_epoch,
            current_metadata_offset: broker_epoch,
            ..Default::default()
        };
        change(&mut beat);
        self.plan.heartbeat(&mut self.sessions, &beat, ConnId(broker_id as u64), 0).map(drop)
    }

    fn kill(&mut self, ids: &[i32]) {
        for id in ids {
            self.sessions.end(*id);
            self.plan.fence(*id);
        }
    }

    fn partition(&self) -> PartitionImage {
        self.plan.partition_by_name("t", 0).unwrap()
    }

    fn proposal(&self, isr: &[i32]) -> PartitionData {
        let PartitionImage { leader_epoch, partition_epoch, .. } = self.partition();
        let state = |id: &i32| BrokerState { broker_id: *id, broker_epoch: self.plan.image().broker_epoch(*id) };
        PartitionData {
            leader_epoch,
            partition_epoch,
            new_isr_with_epochs: isr.iter().map(state).collect(),
            ..Default::default()
        }
    }

    fn propose(&mut self, proposal: &PartitionData) -> Result<(), ErrorCode> {
        self.plan.alter_partition(self.partition().leader, self.partition().topic_id, proposal).map(drop)
    }

    #[track_caller]
    fn expect(&self, leader: i32, isr: &[i32], elr: &[i32]) {
        let got = self.partition();
        assert_eq!(
            (got.leader, &got.isr[..], &got.eligible_leader_replicas.unwrap_or_default()[..]),
            (leader, isr, elr)
        );
    }
}

#[test]
fn only_replicas_with_all_committed_records_are_elected() {
    let mut cluster = Cluster::new();
    cluster.kill(&[1]);
    cluster.expect(2, &[2, 3], &[]);
    cluster.kill(&[2, 3]);
    cluster.start(1, disk(1)).unwrap();
    cluster.expect(-1, &[], &[2, 3]);
    cluster.start(3, disk(30)).unwrap();
    cluster.expect(-1, &[], &[2]);
    cluster.start(2, disk(2)).unwrap();
    cluster.expect(2, &[2], &[]);
}

#[test]
fn a_last_leader_with_an_empty_disk_waits_for_an_unclean_election() {
    let mut cluster = Cluster::new();
    cluster.kill(&[3, 2, 1]);
    for (id, directory) in [(1, 10), (2, 20), (3, 3)] {
        cluster.start(id, disk(directory)).unwrap();
    }
    cluster.expect(-1, &[], &[]);
    assert_eq!(cluster.plan.elect_leader("t", 0, Election::Unclean), Ok(()));
    cluster.expect(3, &[3], &[]);
}

#[test]
fn the_last_replica_in_sync_stays_eligible_when_it_steps_down() {
    let mut cluster = Cluster::new();
    cluster.kill(&[3, 2]);
    let (topic, epoch) = (cluster.partition().topic_id, cluster.partition().leader_epoch);
    cluster.plan.assign_directory(1, topic, 0, LOST_DIRECTORY).unwrap();
    cluster.expect(-1, &[], &[1, 2]);
    cluster.plan.assign_directory(1, topic, 0, disk(1)).unwrap();
    cluster.expect(1, &[1], &[2]);
    assert!(cluster.partition().leader_epoch > epoch);
}

#[test]
fn a_proposal_for_an_earlier_process_is_refused_and_so_is_its_copy() {
    let mut cluster = Cluster::new();
    cluster.kill(&[3]);
    let stale = cluster.proposal(&[1, 2, 3]);
    cluster.start(3, disk(3)).unwrap();
    assert_eq!(cluster.propose(&stale), Err(ErrorCode::IneligibleReplica));
    assert_eq!(cluster.propose(&stale), Err(ErrorCode::InvalidUpdateVersion));
    for isr in [&[2, 3][..], &[1, 4], &[1, 2, 2]] {
        assert_eq!(cluster.propose(&cluster.proposal(isr)), Err(ErrorCode::InvalidRequest));
    }
    assert_eq!(cluster.propose(&cluster.proposal(&[1, 2, 3])), Ok(()));
}

#[test]
fn old_replicas_go_when_the_new_are_in_sync() {
    let mut cluster = Cluster::new();
    cluster.plan.reassign(&cluster.partition(), &[4, 3, 2]).unwrap();
    cluster.expect(1, &[1, 2, 3], &[]);
    assert_eq!(cluster.propose(&cluster.proposal(&[1, 2, 3, 4])), Err(ErrorCode::NewLeaderElected));
    cluster.expect(4, &[2, 3, 4], &[]);
    cluster.plan.reassign(&cluster.partition(), &[1]).unwrap();
    cluster.plan.cancel_reassignment(&cluster.partition()).unwrap();
    assert_eq!(
        (cluster.partition().replicas, cluster.partition().directories),
        (vec![4, 3, 2], [4, 3, 2].map(disk).to_vec())
    );
}

#[test]
fn a_preferred_leader_comes_back_once_it_is_in_sync() {
    let mut cluster = Cluster::new();
    cluster.kill(&[1]);
    cluster.start(1, disk(1)).unwrap();
    cluster.plan.rebalance_leaders();
    cluster.expect(2, &[2, 3], &[]);
    cluster.propose(&cluster.proposal(&[1, 2, 3])).unwrap();
    cluster.plan.rebalance_leaders();
    cluster.expect(1, &[1, 2, 3], &[]);
}

#[test]
fn replicas_span_the_racks_and_keep_off_cordoned_brokers() {
    let mut cluster = Cluster::new();
    cluster.beat(4, |beat| beat.cordoned_log_dirs = Some(vec![disk(4)])).unwrap();
    let partitions = cluster.create("u", Layout::Count { partitions: Some(6), replication_factor: Some(2) });
    assert!(partitions.iter().all(|it| it.replicas.contains(&3) && !it.replicas.contains(&4)), "{partitions:?}");
    assert_eq!([1, 2, 3].map(|id| partitions.iter().filter(|it| it.leader == id).count()), [2; 3]);
}

#[test]
fn a_second_process_a_shared_directory_and_an_old_epoch_are_refused() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.start(1, disk(10)), Err(ErrorCode::DuplicateBrokerRegistration));
    assert_eq!(cluster.start(5, disk(1)), Err(ErrorCode::InvalidRegistration));
    assert_eq!(cluster.beat(1, |beat| beat.broker_epoch -= 1), Err(ErrorCode::StaleBrokerEpoch));
}

#[test]
fn a_zookeeper_broker_and_one_without_a_metadata_version_are_refused() {
    let Cluster { mut plan, sessions, .. } = Cluster::new();
    for (is_migrating_zk_broker, code) in
        [(true, ErrorCode::BrokerIdNotRegistered), (false, ErrorCode::InvalidRegistration)]
    {
        let record = RegisterBrokerRecord {
            broker_id: 5,
            is_migrating_zk_broker,
            log_dirs: vec![disk(5)],
            ..Default::default()
        };
        assert_eq!(plan.register_broker(&sessions, record, -1).unwrap_err().code, code);
    }
}

#[test]
fn the_number_of_fetchers_is_dynamic() {
    let mut plan = Cluster::new().plan;
    let values = Values::from([("num.replica.fetchers".to_owned(), "2".to_owned())]);
    plan.alter_configs(&Target::Broker(1), &How::Replace(values)).unwrap();
    assert_eq!(plan.image().settings().cluster.as_ref().unwrap().fetchers_from(plan.image().layers(), true), 2);
}

#[test]
fn a_broker_that_leaves_serves_until_the_others_know() {
    let mut cluster = Cluster::new();
    cluster.beat(1, |beat| beat.want_shut_down = true).unwrap();
    cluster.expect(2, &[2, 3], &[]);
    for id in [2, 3, 4] {
        assert!(cluster.plan.image().is_alive(1));
        cluster.beat(id, |beat| beat.current_metadata_offset = i64::MAX).unwrap();
        cluster.beat(1, |beat| beat.want_shut_down = true).unwrap();
    }
    assert!(!cluster.plan.image().is_alive(1));
}

#[test]
fn sessions_end_early_with_their_connection_and_not_by_a_stall_of_the_controller() {
    let mut sessions = Cluster::new().sessions;
    sessions.disconnected(ConnId(2), 0);
    let times = (0..=1_000).step_by(50).chain((60_000..61_000).step_by(50));
    let ended: Vec<_> = times.map(|ms| (ms, sessions.expire(ms))).filter(|(_, ids)| !ids.is_empty()).collect();
    assert_eq!(ended, [(400, vec![2]), (60_400, vec![1, 3, 4])]);
}
