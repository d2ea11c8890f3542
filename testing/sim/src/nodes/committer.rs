//! Commits rising offsets for a group without members, and reads them back from whichever node coordinates it then.

use super::actor::Actor;
use super::operator::LASTING_TOPIC;
use super::truth::{Checked, ensure};
use protocol::messages::FindCoordinatorRequest;
use protocol::messages::offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestTopic};
use std::collections::BTreeSet;

const GROUP: &str = "group";
const WHO: &str = "the committer";

pub(super) async fn commit(mut me: Actor) -> Checked {
    // The last acknowledged offset, and the metadata's version then. A commit without an answer may arrive at any time.
    let (mut acknowledged, mut version, mut unanswered) = (-1, 0, BTreeSet::new());
    for offset in 0.. {
        me.sleep_about(150).await;
        let Some(to) = find(&mut me).await? else { continue };
        // As in Kafka, a coordinator that has not heard of its successor answers with what it has.
        let is_current = me.scene.node(to).version() >= version;
        if let Some(read) = read(&mut me, to).await?.filter(|_| is_current) {
            let is_right = (acknowledged..offset).contains(&read) || unanswered.contains(&read);
            ensure!(is_right, "commit lost: node {to} has {read}, after {acknowledged}");
            if me.scene.is_ending.get() {
                break;
            }
        }
        let partitions = vec![OffsetCommitRequestPartition { committed_offset: offset, ..Default::default() }];
        let topics = vec![OffsetCommitRequestTopic { name: LASTING_TOPIC.into(), partitions, ..Default::default() }];
        match me.ask(to, 8, &OffsetCommitRequest { group_id: GROUP.into(), topics, ..Default::default() }).await? {
            Some(answer) if answer.read::<OffsetCommitRequest<'_>>(WHO)?.topics[0].partitions[0].error_code == 0 => {
                (acknowledged, version) = (offset, me.scene.image().version());
            }
            Some(_) => {}
            None => _ = unanswered.insert(offset),
        }
    }
    Ok(())
}

async fn find(me: &mut Actor) -> Checked<Option<i32>> {
    let (to, request) = (me.any_node(), FindCoordinatorRequest { key: GROUP.into(), ..Default::default() });
    let Some(answer) = me.ask(to, 3, &request).await? else { return Ok(None) };
    let answer = answer.read::<FindCoordinatorRequest<'_>>(WHO)?;
    Ok((answer.error_code == 0).then_some(answer.node_id))
}

async fn read(me: &mut Actor, from: i32) -> Checked<Option<i64>> {
    let topics = Some(vec![OffsetFetchRequestTopic { name: LASTING_TOPIC.into(), partition_indexes: vec![0] }]);
    let request = OffsetFetchRequest { group_id: GROUP.into(), topics, ..Default::default() };
    let Some(answer) = me.ask(from, 7, &request).await? else { return Ok(None) };
    let answer = answer.read::<OffsetFetchRequest<'_>>(WHO)?;
    let part = answer.topics.first().and_then(|topic| topic.partitions.first());
    Ok(part.filter(|part| answer.error_code == 0 && part.error_code == 0).map(|part| part.committed_offset))
}
