//! `ringlog region failover`: promotes a follower without its primary, and reports the data loss.

use super::cut::{self, IfStuck};
use super::primary::{HOW_TO_REACH, Primary};
use super::state::{self, ROLE, State};
use super::watch;
use crate::client::{Client, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use client::admin::region::inherited_ends;
use std::time::{Duration, Instant};

/// The time within which a healthy broker learns of a role change.
const PROPAGATION: Duration = Duration::from_secs(3);

pub(super) const FORCE: &str = "`ringlog region failover --force` promotes it as it is, and loses unreplicated records";
const SWITCH: &str = "`ringlog region switchover` swaps the roles without loss";

/// Promotes the region if neither the command nor the controller gets a response from the primary.
pub(super) fn run(client: &mut Client, before: State, primary: Primary, if_stuck: IfStuck, io: &mut Io<'_>) -> Outcome {
    let unreachable = match primary {
        Primary::Unreachable(failure) => failure,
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
    let (requested_at, mut last) = (Instant::now(), before);
    let (state, is_decided) = watch(client, |state| {
        if state.follows()
            && state.report().is_some() >= last.report().is_some()
            && state.copies.iter().all(|it| !it.is_offline)
        {
            last = state.clone();
        }
        !state.follows()
            || state.pending_cut().is_some()
            || (state.value(ROLE) == Some("follower") && requested_at.elapsed() > PROPAGATION)
    })?;
    if !is_decided {
        return Err(
            Failure::failed("the controller has not decided yet").hint("`ringlog region status` shows the outcome")
        );
    } else if state.follows() && state.pending_cut().is_none() {
        let text = "not promoted: the followed region's quorum still responds to this region's nodes, or its brokers reject them";
        let mut failure = Failure::failed(text);
        failure.hints.extend(state.trouble().map(str::to_owned));
        return Err(failure
            .hint(format!("this command does not reach it: {unreachable}"))
            .hint(HOW_TO_REACH)
            .hint(SWITCH)
            .hint(FORCE));
    }
    finish(client, last, if_stuck, io)
}

/// Fails unless the data loss can be determined.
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
    let text = format!("{}-{} has no reachable leader, so its replication lag is unknown", copy.topic, copy.partition);
    Err(Failure::failed(text).hint("bring its node back, or promote with --force"))
}

/// Waits for a granted failover to complete, and reports the data loss.
pub(super) fn finish(client: &mut Client, mut last: State, if_stuck: IfStuck, io: &mut Io<'_>) -> Outcome {
    let promoted = cut::await_promotion(client, if_stuck, io)?;
    writeln!(io.out, "promoted: this region takes records")?;

    // Records may have arrived since `last`.
    if let Ok(cluster) = client.metadata(Topics::All) {
        let ends = cluster.brokers.iter().flat_map(|it| inherited_ends(client, &cluster, it.id).unwrap_or_default());
        for (topic, partition, end) in ends {
            if let Some(copy) = last.copy_mut(&topic, partition) {
                (copy.end, copy.is_offline) = (end, false);
            }
        }
    }
    last.print_loss(io)?;
    cut::print_outcome(client, &promoted, io)
}
