//! A share group (KIP-932) that reads the permanent topic, and the committed records of the ledger. Each member is one
//! script that sends heartbeats, and one per node that runs its share sessions there. A monitor follows the group's
//! start offsets.

mod session;

use super::admin::PERMANENT_TOPIC;
use super::configs;
use super::ledger::LEDGER_TOPIC;
use super::member::SESSION_MS;
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, SharePartition, ensure};
use crate::scene::Scene;
use broker::PartitionKey;
use protocol::ErrorCode;
use protocol::messages::ShareGroupHeartbeatRequest;
use protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use std::cell::RefCell;
use std::rc::Rc;

const GROUP: &str = "queue";
const MONITOR: &str = "the monitor of the share group";

/// What the scripts of one member share.
struct Member {
    id: String,
    assignment: RefCell<Vec<PartitionKey>>,
}

/// Configures the group on every node, and starts its scripts. No fault has begun.
pub(crate) async fn start(me: &mut Actor) -> Checked {
    let configs = [("share.auto.offset.reset", "earliest"), ("share.isolation.level", "read_committed")];
    let request = requests::set_configs(configs::GROUP, GROUP, &configs);
    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
    let reply = me.call(1, 1, &request).await?.ok_or("stuck: the share group cannot be configured")?;
    let response = reply.read();
    ensure!(response.responses[0].error_code == 0, "refused: {response:?}");
    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;

    Actor::spawn(&me.scene, MONITOR, monitor);
    for n in 0..me.pick(&[2, 3, 4]) {
        let member = Rc::new(Member { id: format!("worker-{n}"), assignment: RefCell::default() });
        Actor::spawn(&me.scene, &member.id, |me| send_heartbeats(me, Rc::clone(&member)));
        for node in me.scene.ids() {
            Actor::spawn(&me.scene, &format!("{} at node {node}", member.id), |me| {
                session::run(me, Rc::clone(&member), node)
            });
        }
    }
    Ok(())
}

/// Once every log was read: the group has skipped no record.
pub(crate) fn audit(scene: &Scene) -> Checked {
    let partitions = std::mem::take(&mut scene.oracle.borrow_mut().shares);
    for (key, partition) in partitions.iter().filter(|(key, _)| is_reliable(scene, **key)) {
        let log = scene.log(*key);
        partition
            .check_none_skipped(|offset| log.has_always_had(offset))
            .map_err(|error| format!("{error}, in {}", log.name))?;
    }
    Ok(())
}

/// Runs until the faults are over and the group has completed every record of the permanent topic.
async fn monitor(mut me: Actor) -> Checked {
    let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: GROUP.into(), topics: None }];
    let request = DescribeShareGroupOffsetsRequest { groups };
    while !is_drained(&me.scene) {
        me.sleep_about(300).await;
        let Some(to) = me.find_coordinator(GROUP, 0).await? else { continue };
        let Some(reply) = me.call(to, 1, &request).await? else { continue };

        let response = reply.read();
        tracing::info!("{:?}", response.groups);
        for topic in response.groups.iter().flat_map(|group| &group.topics) {
            for partition in topic.partitions.iter().filter(|it| it.error_code == 0) {
                let key = PartitionKey { topic: topic.topic_id, index: partition.partition_index };
                me.scene.share(key).starts_at(partition.start_offset);
            }
        }
    }
    Ok(())
}

fn is_drained(scene: &Scene) -> bool {
    let has_no_lag = |key| {
        let bounds = scene.log(key).bounds();
        !is_reliable(scene, key) || scene.share(key).start.max(bounds.start) >= bounds.end
    };
    scene.fault_free_since.get().is_some() && scene.partitions_of(PERMANENT_TOPIC).into_iter().all(has_no_lag)
}

async fn send_heartbeats(mut me: Actor, member: Rc<Member>) -> Checked {
    let (mut coordinator, mut epoch) = (None, 0);
    while is_running(&me.scene) {
        let dice_roll = (!me.scene.is_ending.get() && epoch > 0).then(|| me.rng.below(30));
        me.sleep_about(if dice_roll == Some(0) { SESSION_MS } else { 300 }).await;

        // After a failure, a heartbeat has all fields, and its response the whole assignment.
        let is_full = coordinator.is_none() || epoch == 0;
        if coordinator.is_none() {
            coordinator = me.find_coordinator(GROUP, 0).await?;
        }
        let Some(to) = coordinator.take() else { continue };
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: member.id.as_str().into(),
            member_epoch: if dice_roll == Some(1) { -1 } else { epoch },
            subscribed_topic_names: is_full.then(|| vec![PERMANENT_TOPIC.into(), LEDGER_TOPIC.into()]),
            ..Default::default()
        };
        let Some(reply) = me.call(to, 1, &request).await? else { continue };
        let response = reply.read();
        tracing::info!(epoch, code = response.error_code, ?response.assignment, "{}: heartbeat at node {to}", me.name);

        let fenced = [ErrorCode::UnknownMemberId, ErrorCode::FencedMemberEpoch, ErrorCode::GroupIdNotFound];
        if request.member_epoch < 0 || fenced.map(ErrorCode::code).contains(&response.error_code) {
            epoch = 0;
            member.assignment.take();
        } else if me.succeeded(response.error_code)? {
            (coordinator, epoch) = (Some(to), response.member_epoch);
            if let Some(assignment) = response.assignment {
                let topics = assignment.topic_partitions.iter();
                let keys =
                    topics.flat_map(|it| it.partitions.iter().map(|&index| PartitionKey { topic: it.topic_id, index }));
                member.assignment.replace(keys.collect());
            }
        }
    }
    Ok(())
}

fn is_running(scene: &Scene) -> bool {
    scene.running.borrow().iter().any(|name| name == MONITOR)
}

/// False for a log that may lose committed records and reuse their offsets.
fn is_reliable(scene: &Scene, key: PartitionKey) -> bool {
    let log = scene.log(key);
    !log.is_damaged && !log.was_weak
}

/// Reports to a partition's checks, and names it in a violation.
fn check(scene: &Scene, key: PartitionKey, report: impl FnOnce(&mut SharePartition) -> Checked) -> Checked {
    let outcome = report(&mut scene.share(key));
    match outcome {
        Err(error) if is_reliable(scene, key) => Err(format!("{error}, in {}", scene.log(key).name).into()),
        _ => Ok(()),
    }
}
