//! The controller's rules for brokers and leaders, on one partition with the replicas 1, 2 and 3 and `min.insync.replicas=2`.

use super::Controller;
use super::compare::LogReports;
use super::limits::COMPARE_WAIT_MS;
use super::plan::{ConfigChange, ConfigResource, Layout, NewTopic, Plan};
use super::random::Random;
use super::sessions::Sessions;
use super::tests::settle;
use crate::config::Values;
use crate::controller::health_report::HealthReport;
use crate::metadata::image::{LOST_DIRECTORY, RECOVERING};
use crate::metadata::{PartitionImage, features};
use crate::replication::report::{Kind, LogState, Report, ReportedCompleteness};
use crate::testing::cluster_image;
use crate::{ConnId, PartitionKey};
use protocol::messages::alter_partition::{BrokerState, PartitionData};
use protocol::messages::{BrokerHeartbeatRequest, PartitionChangeRecord, RegisterBrokerRecord};
use protocol::{ErrorCode, Uuid};
use std::sync::Arc;

struct Cluster {
    plan: Plan,
    sessions: Sessions,
    logs: LogReports,
    random: Random,
}

fn disk(number: i32) -> Uuid {
    Uuid([number as u8; 16])
}

impl Cluster {
    /// Brokers 1 and 2 share a rack, as do 3 and 4.
    fn new() -> Cluster {
        let plan = Plan::new(cluster_image(&[("min.insync.replicas", "2")]));
        let mut cluster =
            Cluster { plan, sessions: Sessions::default(), logs: LogReports::default(), random: Random::new(1) };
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
        let record = RegisterBrokerRecord {
            broker_id: id,
            incarnation_id: Uuid(self.random.draw().to_be_bytes()),
            features: features::of_broker().collect(),
            rack: Some(((id + 1) / 2).to_string().into()),
            log_dirs: vec![directory],
            ..Default::default()
        };
        let previous = if directory == disk(id) { self.plan.image().broker_epoch(id) } else { -1 };
        self.plan.register_broker(&self.sessions, record, previous).map_err(|why| why.code)?;
        self.heartbeat(id, |_| {})
    }

    fn heartbeat(&mut self, broker_id: i32, change: impl FnOnce(&mut BrokerHeartbeatRequest)) -> Result<(), ErrorCode> {
        let broker_epoch = self.plan.image().broker_epoch(broker_id);
        let mut request = BrokerHeartbeatRequest {
            broker_id,
            broker_epoch,
            current_metadata_offset: broker_epoch,
            ..Default::default()
        };
        change(&mut request);
        self.plan.heartbeat(&mut self.sessions, &request, ConnId(broker_id as u64), 0).map(drop)
    }

    fn kill(&mut self, ids: &[i32]) {
        for id in ids {
            self.sessions.end(*id);
            self.plan.fence(*id);
        }
    }

    fn report(&mut self, id: i32, kind: Kind) {
        let PartitionImage { topic_id, leader_epoch, .. } = self.partition();
        let report = Report { key: PartitionKey { topic: topic_id, index: 0 }, leader_epoch, kind };
        self.plan.handle_report(&mut self.logs, id, report, 0);
    }

    /// Brokers report logs with these ends, and the controller has waited for the others.
    fn compare(&mut self, completeness: ReportedCompleteness, ends: &[(i32, i64)]) {
        for &(id, end) in ends {
            self.report(id, Kind::Log(LogState::ending_at(completeness, 0, end)));
        }
        self.plan.run_unclean_recovery(&mut self.logs, &self.sessions, COMPARE_WAIT_MS);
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
    cluster.compare(ReportedCompleteness::Recovered, &[(1, 5)]);
    cluster.expect(-1, &[], &[2, 3]);
    cluster.start(3, disk(30)).unwrap();
    cluster.compare(ReportedCompleteness::Recovered, &[(3, 0)]);
    cluster.expect(-1, &[], &[2, 3]);
    cluster.start(2, disk(2)).unwrap();
    cluster.compare(ReportedCompleteness::Recovered, &[(2, 9)]);
    cluster.expect(2, &[2], &[]);
}

#[test]
fn only_an_unclean_election_gives_up_the_directories_of_the_last_replicas_in_sync() {
    let mut cluster = Cluster::new();
    cluster.kill(&[3, 2, 1]);
    for (id, directory) in [(1, 10), (2, 20), (3, 3)] {
        cluster.start(id, disk(directory)).unwrap();
    }
    cluster.compare(ReportedCompleteness::Recovered, &[(1, 0), (2, 0), (3, 9)]);
    cluster.expect(-1, &[], &[1, 2]);
    let claim = cluster.plan.assign_directory(1, cluster.partition().topic_id, 0, disk(10));
    assert_eq!(claim, Err(ErrorCode::ReplicaNotAvailable));

    cluster.plan.elect_unclean(&cluster.logs, &cluster.sessions, ("t", 0), 0).unwrap();
    cluster.expect(3, &[3], &[]);
}

#[test]
fn a_replica_that_was_lost_with_its_disk_waits_for_that_disk() {
    let mut cluster = Cluster::new();
    cluster.kill(&[3, 2]);
    cluster.plan.assign_directory(1, cluster.partition().topic_id, 0, LOST_DIRECTORY).unwrap();
    cluster.kill(&[1]);
    cluster.start(1, disk(10)).unwrap();
    cluster.expect(-1, &[], &[1, 2]);
    assert_eq!(cluster.partition().directories[0], disk(1));
}

#[test]
fn a_truncated_replica_loses_the_election_and_its_eligibility() {
    let mut cluster = Cluster::new();
    cluster.kill(&[3, 2, 1]);
    cluster.start(1, disk(1)).unwrap();
    cluster.compare(ReportedCompleteness::Suspect, &[(1, 5)]);
    cluster.expect(-1, &[], &[1, 2]);
    cluster.start(2, disk(2)).unwrap();
    cluster.compare(ReportedCompleteness::Recovered, &[(2, 9)]);
    cluster.expect(2, &[2], &[]);
}

#[test]
fn an_unclean_election_picks_a_damaged_last_copy_that_was_reported_lost() {
    for others in [&[][..], &[2, 3]] {
        let mut cluster = Cluster::new();
        cluster.kill(&[3, 2, 1]);
        cluster.start(1, disk(1)).unwrap();
        cluster.plan.assign_directory(1, cluster.partition().topic_id, 0, LOST_DIRECTORY).unwrap();
        for &id in others {
            cluster.start(id, disk(10 * id)).unwrap();
            cluster.compare(ReportedCompleteness::Recovered, &[(id, 0)]);
        }
        cluster.compare(ReportedCompleteness::Damaged, &[(1, 9)]);
        assert_eq!(cluster.partition().leader, -1);

        cluster.plan.elect_unclean(&cluster.logs, &cluster.sessions, ("t", 0), 0).unwrap();
        cluster.expect(1, &[1], &[]);
        assert_eq!(cluster.partition().leader_recovery_state, RECOVERING);
    }
}

#[test]
fn an_isr_that_falls_silent_together_stays_eligible() {
    let mut cluster = Cluster::new();
    cluster.sessions.disconnected(ConnId(1), 100);
    for now_ms in (0..2_000).step_by(50) {
        let expired = cluster.sessions.expire_together(cluster.plan.image(), now_ms);
        cluster.plan.fence_together(&expired);
    }
    cluster.expect(-1, &[], &[1, 2, 3]);
}

#[test]
fn replicas_with_full_disks_leave_the_isr_only_down_to_its_minimum() {
    let mut cluster = Cluster::new();
    [1, 2, 3].into_iter().for_each(|id| cluster.report(id, Kind::LeaveIsr));
    cluster.expect(2, &[2, 3], &[]);
    cluster.report(2, Kind::HandOver);
    cluster.expect(3, &[2, 3], &[]);
}

#[test]
fn a_broker_that_is_cut_off_leads_only_where_min_isr_needs_it() {
    let mut cluster = Cluster::new();
    for id in [1, 2] {
        cluster.sessions.touch(cluster.plan.image(), id, None, 0).health.has_unreachable_peers = true;
    }
    cluster.heartbeat(1, |_| {}).unwrap();
    cluster.expect(1, &[1, 2, 3], &[]);
    cluster.sessions.touch(cluster.plan.image(), 2, None, 0).health.has_unreachable_peers = false;
    cluster.heartbeat(1, |_| {}).unwrap();
    cluster.expect(2, &[2, 3], &[]);
}

#[test]
fn a_recovery_does_not_await_the_empty_replacement_of_a_lost_directory() {
    let mut cluster = Cluster::new();
    cluster.plan.assign_directory(3, cluster.partition().topic_id, 0, LOST_DIRECTORY).unwrap();
    cluster.kill(&[3, 2, 1]);
    cluster.plan.push(PartitionImage { last_known_elr: Some(vec![1, 2, 3]), ..cluster.partition() }.into());
    (1..=3).for_each(|id| cluster.start(id, disk(id)).unwrap());
    cluster.compare(ReportedCompleteness::Recovered, &[(1, 9), (2, 9)]);
    assert_eq!(cluster.partition().leader, -1);
    cluster.compare(ReportedCompleteness::Recovered, &[(3, 0)]);
    assert_eq!(cluster.partition().leader, 1);
}

#[test]
fn a_leader_is_not_unhealthy_because_its_only_follower_died() {
    let mut cluster = Cluster::new();
    for isr in [[1, 4], [2, 3], [2, 4]] {
        cluster.sessions.mark_unreachable(isr[0], &isr, 0);
    }
    assert_eq!(cluster.sessions.unhealthy(), [1, 2]);
    cluster.kill(&[4]);
    assert_eq!(cluster.sessions.unhealthy(), [2]);
}

#[test]
fn a_failover_skips_an_unreachable_broker() {
    let mut cluster = Cluster::new();
    cluster.sessions.mark_unreachable(2, &[1, 2, 3], 0);
    cluster.plan = cluster.plan.avoiding_unhealthy_brokers(&cluster.sessions);
    cluster.kill(&[1]);
    cluster.expect(3, &[2, 3], &[]);
}

#[test]
fn at_most_half_of_the_brokers_are_fenced_for_hanging_disks() {
    let mut cluster = Cluster::new();
    (1..=4).for_each(|id| cluster.heartbeat(id, |request| request.want_fence = true).unwrap());
    assert_eq!([1, 2, 3, 4].map(|id| cluster.plan.image().is_unfenced(id)), [false, false, true, true]);
}

#[test]
fn a_hanging_disk_is_fenced_only_once_it_is_far_slower_than_the_others() {
    let mut cluster = Cluster::new();
    for id in 2..=4 {
        cluster.sessions.touch(cluster.plan.image(), id, None, 0).health.latency_ms = 2_000;
    }
    for (latency_ms, is_unfenced) in [(6_000, true), (16_000, false)] {
        cluster.sessions.touch(cluster.plan.image(), 1, None, 0).health =
            HealthReport { is_unwritable: true, is_hanging: true, latency_ms, has_unreachable_peers: false };
        cluster.heartbeat(1, |request| request.want_fence = true).unwrap();
        assert_eq!(cluster.plan.image().is_unfenced(1), is_unfenced);
    }
}

#[test]
fn sessions_last_longer_only_while_the_controller_is_overloaded() {
    let expiry_ms = |timeout_extension_ms, first_check_ms: u64| {
        let mut sessions = Cluster::new().sessions;
        (first_check_ms..10_000).step_by(50).find(|now_ms| {
            sessions.extend_for_overload(timeout_extension_ms, *now_ms);
            !sessions.expire(*now_ms).is_empty()
        })
    };
    assert_eq!([expiry_ms(0, 0), expiry_ms(60_000, 0), expiry_ms(0, 500)], [1_500, 6_000, 3_600].map(Some));

    let mut sessions = Cluster::new().sessions;
    sessions.mark_exited(2);
    sessions.extend_for_overload(60_000, 0);
    assert_eq!((0..=30).flat_map(|check| sessions.expire(50 * check)).collect::<Vec<_>>(), [2]);
}

#[test]
fn unhealthy_brokers_get_new_replicas_only_if_needed_and_never_lead() {
    let mut cluster = Cluster::new();
    cluster.sessions.touch(cluster.plan.image(), 1, None, 0).health.is_unwritable = true;
    cluster.sessions.mark_unreachable(3, &[1, 2, 3], 0);
    cluster.plan = cluster.plan.avoiding_unhealthy_brokers(&cluster.sessions);
    for factor in [2, 4] {
        let layout = Layout::Count { partitions: Some(8), replication_factor: Some(factor) };
        let partitions = cluster.create(&format!("t{factor}"), layout);
        assert!(partitions.iter().all(|it| matches!(it.replicas[..2], [2, 4] | [4, 2])), "{partitions:?}");
    }
}

#[test]
fn the_last_replica_in_sync_stays_eligible_when_it_steps_down() {
    let mut cluster = Cluster::new();
    cluster.kill(&[3, 2]);
    let (topic, epoch) = (cluster.partition().topic_id, cluster.partition().leader_epoch);
    cluster.plan.assign_directory(1, topic, 0, LOST_DIRECTORY).unwrap();
    cluster.expect(-1, &[], &[1, 2]);
    cluster.plan.assign_directory(1, topic, 0, disk(1)).unwrap();
    cluster.compare(ReportedCompleteness::Confirmed, &[(1, 9)]);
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
fn old_replicas_are_removed_once_the_new_ones_are_in_sync() {
    let mut cluster = Cluster::new();
    cluster.plan.reassign(&cluster.partition(), &[4, 3, 2]).unwrap();
    cluster.expect(1, &[1, 2, 3], &[]);
    cluster.propose(&cluster.proposal(&[1, 2, 3, 4])).unwrap();
    cluster.report(4, Kind::Intact);
    cluster.expect(4, &[2, 3, 4], &[]);
    cluster.plan.reassign(&cluster.partition(), &[1]).unwrap();
    cluster.plan.cancel_reassignment(&cluster.partition()).unwrap();
    assert_eq!(
        (cluster.partition().replicas, cluster.partition().directories),
        (vec![4, 3, 2], [4, 3, 2].map(disk).to_vec())
    );
}

#[test]
fn old_replicas_stay_until_a_remaining_one_in_sync_is_intact() {
    let mut cluster = Cluster::new();
    cluster.kill(&[2]);
    cluster.plan.reassign(&cluster.partition(), &[1, 2]).unwrap();
    cluster.start(2, disk(2)).unwrap();
    cluster.report(2, Kind::Intact);
    cluster.propose(&cluster.proposal(&[1, 2, 3])).unwrap();
    cluster.report(3, Kind::Intact);
    assert_eq!(cluster.partition().replicas, [1, 2, 3]);
    cluster.report(2, Kind::Intact);
    assert_eq!(cluster.partition().replicas, [1, 2]);

    // A broker that is down may return with the only good copy.
    cluster.kill(&[2]);
    cluster.plan.reassign(&cluster.partition(), &[1]).unwrap();
    assert_eq!(cluster.partition().replicas, [1, 2]);
    cluster.plan.unregister_broker(2);
    assert_eq!(cluster.partition().replicas, [1]);
}

#[test]
fn a_redirected_move_drops_what_it_had_added_unless_the_isr_needs_it() {
    let mut cluster = Cluster::new();
    (5..=6).for_each(|id| cluster.start(id, disk(id)).unwrap());
    for target in [[1, 2, 4], [1, 2, 5]] {
        cluster.plan.reassign(&cluster.partition(), &target).unwrap();
    }
    cluster.plan.cancel_reassignment(&cluster.partition()).unwrap();
    assert_eq!(cluster.partition().replicas, [1, 2, 3]);

    cluster.plan.reassign(&cluster.partition(), &[1, 4, 5]).unwrap();
    cluster.propose(&cluster.proposal(&[1, 4])).unwrap();
    cluster.plan.reassign(&cluster.partition(), &[1, 2, 6]).unwrap();
    assert_eq!(cluster.partition().replicas, [1, 2, 6, 4, 3]);
    cluster.expect(1, &[1, 4], &[]);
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
    cluster.heartbeat(4, |request| request.cordoned_log_dirs = Some(vec![disk(4)])).unwrap();
    let partitions = cluster.create("u", Layout::Count { partitions: Some(6), replication_factor: Some(2) });
    assert!(partitions.iter().all(|it| it.replicas.contains(&3) && !it.replicas.contains(&4)), "{partitions:?}");
    assert_eq!([1, 2, 3].map(|id| partitions.iter().filter(|it| it.leader == id).count()), [2; 3]);
}

#[test]
fn a_second_process_a_shared_directory_and_an_old_epoch_are_refused() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.start(1, disk(10)), Err(ErrorCode::DuplicateBrokerRegistration));
    assert_eq!(cluster.start(5, disk(1)), Err(ErrorCode::InvalidRegistration));
    assert_eq!(cluster.heartbeat(1, |request| request.broker_epoch -= 1), Err(ErrorCode::StaleBrokerEpoch));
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
    plan.alter_configs(&ConfigResource::Broker(1), &ConfigChange::Replace(values)).unwrap();
    assert_eq!(plan.image().settings().cluster.as_ref().unwrap().fetchers_from(plan.image().layers(), true), 2);
}

#[test]
fn a_broker_in_controlled_shutdown_serves_until_all_know_the_new_leaders() {
    let mut cluster = Cluster::new();
    cluster.heartbeat(1, |request| request.want_shut_down = true).unwrap();
    cluster.expect(2, &[2, 3], &[]);
    for id in [2, 3, 4] {
        assert!(cluster.plan.image().is_unfenced(1));
        cluster.heartbeat(id, |request| request.current_metadata_offset = i64::MAX).unwrap();
        cluster.heartbeat(1, |request| request.want_shut_down = true).unwrap();
    }
    assert!(!cluster.plan.image().is_unfenced(1));
}

#[test]
fn sessions_end_early_with_their_connection_and_not_by_a_stall_of_the_controller() {
    let mut sessions = Cluster::new().sessions;
    sessions.disconnected(ConnId(2), 0);
    let times = (0..=1_000).step_by(50).chain((60_000..61_000).step_by(50));
    let ended: Vec<_> = times.map(|ms| (ms, sessions.expire(ms))).filter(|(_, ids)| !ids.is_empty()).collect();
    assert_eq!(ended, [(400, vec![2]), (60_400, vec![1, 3, 4])]);
}

#[test]
fn an_unclean_election_is_counted_once_it_is_durable() {
    let cluster = Cluster::new();
    let topic_id = cluster.partition().topic_id;
    let (_, image) = cluster.plan.finish().unwrap();
    let mut controller = Controller::new(Arc::new(image), 1, 1);
    let elect = |controller: &mut Controller| {
        let election = PartitionChangeRecord {
            topic_id,
            partition_id: 0,
            leader: 2,
            isr: Some(vec![2]),
            leader_recovery_state: RECOVERING,
            ..Default::default()
        };
        let mut plan = controller.plan();
        plan.push(election.into());
        controller.stage(plan).unwrap()
    };

    let failed = elect(&mut controller);
    assert!(controller.poll().is_some(), "the change is submitted to the log");
    controller.appended(failed, Err(ErrorCode::KafkaStorageError));
    assert_eq!(settle(&mut controller, 1).0, [(failed, Err(ErrorCode::KafkaStorageError))]);
    assert_eq!(controller.unclean_elections(), 0, "the election was rolled back");

    elect(&mut controller);
    settle(&mut controller, 1);
    assert_eq!(controller.unclean_elections(), 1);
}

#[test]
fn changes_that_wait_for_a_commit_share_the_next() {
    let (_, image) = Cluster::new().plan.finish().unwrap();
    let mut controller = Controller::new(Arc::new(image), 1, 1);
    let tickets = ["a", "b", "c"].map(|name| {
        let new = NewTopic { name: name.to_owned(), layout: Layout::Manual(vec![vec![1]]), configs: Values::new() };
        let mut plan = controller.plan();
        plan.create_topic(&new, controller.random()).unwrap();
        controller.stage(plan).unwrap()
    });

    let (done, log) = settle(&mut controller, 1);
    assert_eq!(Vec::from_iter(log.iter().map(|batches| protocol::batch::iter_batches(batches).count())), [1, 2]);
    assert_eq!(done, tickets.map(|ticket| (ticket, Ok(()))));
}
