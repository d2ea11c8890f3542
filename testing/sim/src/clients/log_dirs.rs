//! Moves replicas between log directories. A replica is in one directory and its future copy in another, and a move
//! completes.

use super::admin;
use crate::actor::Actor;
use crate::checks::{Checked, TopicState, Violation, ensure};
use crate::cluster::process::DATA;
use crate::plan::Feature;
use broker::PartitionKey;
use protocol::ErrorCode;
use protocol::messages::DescribeLogDirsRequest;
use protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};

/// As in Kafka, a longer topic name may leave no room for the `-future` suffix.
const MOVABLE_NAME_MAX: usize = 200;
const MOVES_MS: u64 = 120_000;

pub(super) async fn move_replica(me: &mut Actor, to: i32, key: PartitionKey) -> Checked {
    let (count, name) = (me.scene.node(to).setup.folders, me.scene.log(key).topic.clone());
    let path = me.pick(&DATA[..count]);
    tracing::info!("{name}-{} is to move to {path} of node {to}", key.index);
    me.scene.log(key).moves_to = None;

    let topics = vec![AlterReplicaLogDirTopic { name: name.as_str().into(), partitions: vec![key.index] }];
    let request = AlterReplicaLogDirsRequest { dirs: vec![AlterReplicaLogDir { path: path.into(), topics }] };
    let Some(reply) = me.call(to, 2, &request).await? else { return Ok(()) };
    let code = reply.read().results[0].partitions[0].error_code;
    let is_too_long = code == ErrorCode::InvalidTopicException.code() && name.len() > MOVABLE_NAME_MAX;
    if !is_too_long && me.succeeded_for(key, code)? && me.scene.plan.is_single() {
        me.scene.log(key).moves_to = Some((path, me.scene.node(to).starts));
    }
    describe(me, to).await.map(drop)
}

pub(crate) async fn await_moves(me: &mut Actor) -> Checked {
    let deadline = me.now().plus_millis(MOVES_MS);
    for id in me.scene.ids() {
        while me.scene.plan.has(Feature::LogDirMoves) && !describe(me, id).await? {
            ensure!(me.now() < deadline, "stuck: node {id} does not finish its moves between log directories");
            me.sleep(200).await;
        }
    }
    Ok(())
}

/// Checks a node's log directories. True if no move is in progress.
pub(super) async fn describe(me: &mut Actor, id: i32) -> Checked<bool> {
    let (keys, deleted) = (me.scene.named_partitions(), admin::names(me, TopicState::Deleted));
    let Some(reply) = me.call(id, 4, &DescribeLogDirsRequest { topics: None }).await? else { return Ok(false) };
    let response = reply.read();
    let code = response.results.iter().map(|dir| dir.error_code).find(|code| *code != 0).unwrap_or(response.error_code);
    if !me.succeeded(code)? || !me.was_current {
        return Ok(false);
    }

    let mut found = Vec::new();
    for (dir, topic) in response.results.iter().flat_map(|dir| dir.topics.iter().map(move |it| (&*dir.log_dir, it))) {
        let name = topic.name.to_string();
        ensure!(!deleted.contains(&name), Violation::TopicBack(name, format!("in {dir} of node {id}")));
        found.extend(topic.partitions.iter().map(|it| (format!("{name}-{}", it.partition_index), dir, it)));
    }

    let mut is_settled = found.iter().all(|(.., it)| !it.is_future_key);
    for key in keys.into_iter().filter(|key| me.scene.exists(*key)) {
        let (log, node) = (me.scene.log(key), me.scene.node(id));
        let mut copies = Vec::from_iter(
            found.iter().filter(|it| it.0 == log.name).map(|(_, dir, it)| (it.is_future_key, *dir, it.offset_lag)),
        );
        copies.sort_unstable();
        let is_right = match copies[..] {
            [] => node.may_be_damaged || !log.is_only_copy,
            [(false, dir, 0..)] => {
                // A restart or a disk fault may abandon a move.
                is_settled &=
                    node.may_be_damaged || log.moves_to.is_none_or(|(to, starts)| to == dir || starts != node.starts);
                DATA.contains(&dir)
            }
            [(false, from, 0..), (true, to, 0..)] => from != to,
            _ => false,
        };
        ensure!(
            is_right || log.is_damaged,
            Violation::LogDir { at: log.place(), what: format!("node {id} has {copies:?}") }
        );
    }
    Ok(is_settled)
}
