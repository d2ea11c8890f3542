//! `ringlog region failover`: promotes a follower without its primary, and states the loss.

use super::primary::{HOW_TO_REACH, Primary};
use super::state::{self, ROLE, State};
use super::watch;
use crate::client::{Client, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use protocol::messages::OffsetForLeaderEpochRequest;
use protocol::messages::offset_for_leader_epoch::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use std::time::{Duration, Instant};

/// By then a healthy broker knows of a changed role.
const PROPAGATION: Duration = Duration::from_secs(3);
/// The bits of a leader epoch below its region's generation.
const EPOCH_MASK: i32 = (1 << 20) - 1;

pub(super) const FORCE: &str = "`ringlog region failover --force` promotes it as it is, and loses what it lacks";
const SWITCH: &str = "`ringlog region switchover` swaps the roles without loss";

/// Promotes the region if neither the command nor the controller gets a response from the primary.
pub(super) fn run(client: &mut Client, before: State, primary: Primary, io: &mut Io<'_>) -> Outcome {
    let silence = match primary {
        Primary::Silent(failure) => failure,
        Primary::Alive(_) => {
            return Err(Failure::failed("not promoted: the followed region's quorum still responds")
                .hint(SWITCH)
                .hint(FORCE));
        }
        Primary::Rejects(failure) => {
            let text = format!("not promoted: the followed region is running, and rejects this command: {failure}");
            return Err(Failure::failed(text).hint(HOW_TO_REACH).hint(FORCE));
        }
    };

    state::set(client, &[(ROLE, "promoting")])?;
    io.notice("contacting the other region's quorum, for five seconds at most");
    let (asked, mut last) = (Instant::now(), before);
    let (state, is_decided) = watch(client, |state| {
        if state.follows()
            && state.report().is_some() >= last.report().is_some()
            && state.copies.iter().all(|it| !it.is_offline)
        {
            last = state.clone();
        }
        !state.follows() || (state.value(ROLE) == Some("follower") && asked.elapsed() > PROPAGATION)
    })?;
    if !is_decided {
        return Err(
            Failure::failed("the controller has not decided yet").hint("`ringlog region status` shows the outcome")
        );
    } else if state.follows() {
        let text = "not promoted: the followed region's quorum still responds to this region's nodes, or its brokers reject them";
        let mut failure = Failure::failed(text);
        failure.hints.extend(state.trouble().map(str::to_owned));
        return Err(failure
            .hint(format!("this command does not reach it: {silence}"))
            .hint(HOW_TO_REACH)
            .hint(SWITCH)
            .hint(FORCE));
    }
    print_loss(client, last, io)
}

/// Promotes the region whatever the primary does.
pub(super) fn force(client: &mut Client, before: State, io: &mut Io<'_>) -> Outcome {
    state::set(client, &[(ROLE, "promoted")])?;
    watch(client, |state| !state.follows())?;
    print_loss(client, before, io)
}

/// Fails unless the loss can be stated.
pub(super) fn check_known(state: &State) -> Outcome {
    if !state.has_begun() {
        return Err(Failure::failed(
            "not promoted: this region has never reached the other one, and has none of its data",
        )
        .hint(
            "the logs of the nodes here say why; `ringlog configs unset broker default region.role` ends following",
        ));
    }
    let Some(copy) = state.copies.iter().find(|copy| copy.is_offline) else { return Ok(()) };
    let text = format!("{}-{} has no reachable leader, so what it lacks is unknown", copy.topic, copy.partition);
    Err(Failure::failed(text).hint("bring its node back, or promote with --force"))
}

/// Records may have arrived since `last`, so the leaders are asked where the previous generation's records end.
fn print_loss(client: &mut Client, mut last: State, io: &mut Io<'_>) -> Outcome {
    writeln!(io.out, "promoted: this region takes records")?;
    let Ok(cluster) = client.metadata(Topics::All) else { return last.print_loss(io) };
    for broker in &cluster.brokers {
        let topics = cluster.topics.iter().filter(|topic| !topic.is_internal).map(|topic| {
            let partitions = topic.partitions.iter().filter(|it| it.leader == Some(broker.id)).map(|it| {
                let leader_epoch = (it.leader_epoch.max(0) & !EPOCH_MASK) - 1;
                OffsetForLeaderPartition { partition: it.index, leader_epoch, ..Default::default() }
            });
            OffsetForLeaderTopic { topic: topic.name.as_str().into(), partitions: partitions.collect() }
        });
        let request = OffsetForLeaderEpochRequest { replica_id: -1, topics: topics.collect() };
        let Ok(answer) = client.broker(broker.id, &request) else { continue };
        for topic in answer.read().topics {
            for found in topic.partitions.iter().filter(|it| it.error_code == 0 && it.end_offset >= 0) {
                if let Some(copy) = last.copy_mut(&topic.topic, found.partition) {
                    (copy.end, copy.is_offline) = (found.end_offset, false);
                }
            }
        }
    }
    last.print_loss(io)
}
