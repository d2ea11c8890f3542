//! `ringlog region promote`. While the other region can be reached, either nothing is lost or nothing changes.

use super::state::{self, PEER, PEER_ID, ROLE, State};
use super::{PATIENCE, PAUSE, connect_to, watch};
use crate::client::{At, Client, FoundOffset, Isolation, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::ClusterArgs;
use crate::progress::counted;
use std::time::{Duration, Instant};

/// By then the groups' offsets have had a round, and a broker that is well knows of a changed key.
const SETTLED: Duration = Duration::from_secs(3);
/// The way round all checks.
const ANYWAY: &str = "to promote it as it is: `ringlog configs set broker default region.role=promoted`";

pub(super) fn run(client: &mut Client, cluster: &ClusterArgs, force: bool, io: &mut Io<'_>) -> Outcome {
    let mut last = State::of(client)?;
    if last.yields() {
        return take_back(client, force, io);
    } else if !last.follows() {
        return Err(Failure::failed("this region is already writable, and follows no other"));
    }
    let mut is_level = false;
    if force {
        if let Some(mut peer) = make_yield(client, cluster, &last, io)? {
            await_last_records(client, &mut peer).map_err(|failure| give_back(&mut peer, failure))?;
            is_level = true;
        }
        last = State::of(client)?;
        state::set(client, &[(ROLE, "promoted")])?;
    } else {
        check_known(&last)?;
        state::set(client, &[(ROLE, "promoting")])?;
        io.notice("contacting the other region's quorum, for five seconds at most");
    }
    let asked = Instant::now();
    let (state, is_decided) = watch(client, |state| {
        if state.follows() && !state.copies.iter().any(|copy| copy.is_offline) {
            last = state.clone();
        }
        // At first a broker may not know yet what was asked for.
        !state.follows() || (!force && state.value(ROLE) == Some("follower") && asked.elapsed() > SETTLED)
    })?;
    if !is_decided {
        return Err(
            Failure::failed("the controller has not decided yet").hint("`ringlog region status` shows the outcome")
        );
    } else if state.follows() {
        return Err(Failure::failed("not promoted: the followed region's quorum still responds")
            .hint("--force makes that region read-only, waits until this one has all its records, and switches over"));
    }
    writeln!(io.out, "promoted: this region takes records")?;
    if !is_level {
        return last.print_loss(io);
    }
    watch(client, |state| state.value(ROLE).is_none())?;
    Ok(writeln!(io.out, "nothing is lost, and the other region follows this one")?)
}

/// Without `--force` the loss has to be known.
fn check_known(state: &State) -> Outcome {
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

/// A region that has yielded in vain takes records again. Its controller then finds its follower where it was.
fn take_back(client: &mut Client, force: bool, io: &mut Io<'_>) -> Outcome {
    if !force {
        return Err(
            Failure::failed("this region waits for its follower's promotion").hint("--force makes it writable again")
        );
    }
    state::set(client, &[(ROLE, "promoted")])?;
    watch(client, |state| !state.yields())?;
    Ok(writeln!(io.out, "this region takes records again")?)
}

/// Makes the other region read-only; `None` if that cannot be done.
fn make_yield(
    client: &mut Client,
    cluster: &ClusterArgs,
    state: &State,
    io: &mut Io<'_>,
) -> Result<Option<Client>, Failure> {
    let Ok(mut peer) = connect_to(state.value(PEER).unwrap_or_default(), cluster, io) else { return Ok(None) };
    if !peer.metadata(Topics::None).is_ok_and(|there| there.id.as_deref() == state.value(PEER_ID)) {
        return Ok(None);
    }
    if let Some(copy) = state.copies.iter().find(|copy| copy.tail.is_some()) {
        let text = format!(
            "not promoted: {}-{} has a divergent tail, and lacks what the other region has written since",
            copy.topic, copy.partition
        );
        return Err(Failure::failed(text).hint(format!("run `ringlog region add --cut-tail` here first; {ANYWAY}")));
    }
    let here = client.metadata(Topics::None)?;
    let own: Vec<String> = here.brokers.iter().map(|broker| broker.address.to_string()).collect();
    let values = [(ROLE, "yielding"), (PEER, &own.join(",")), (PEER_ID, here.id.as_deref().unwrap_or_default())];
    if let Err(failure) = state::set(&mut peer, &values) {
        io.notice(format!("the other region is not made read-only: {failure}"));
        return Ok(None);
    }
    io.notice("the other region is read-only; waiting for its last records. If you interrupt this, run it again");
    Ok(Some(peer))
}

/// Waits until this region has all that the `peer` has, for as long as it gets on.
fn await_last_records(client: &mut Client, peer: &mut Client) -> Outcome {
    let (mut lacked, mut changed) = (None, Instant::now());
    loop {
        let state = State::of(client)?;
        let lacks = lacking(peer, &state).ok();
        if lacks != lacked {
            (lacked, changed) = (lacks, Instant::now());
        }
        let refused = state.trouble().filter(|trouble| trouble.starts_with("the topic "));
        if lacks == Some(0) && changed.elapsed() > SETTLED {
            return Ok(());
        } else if let Some(trouble) = refused.filter(|_| changed.elapsed() > SETTLED) {
            return Err(Failure::failed(trouble));
        } else if changed.elapsed() > PATIENCE {
            return Err(Failure::failed(format!(
                "this region lacks records, and has received none in {}",
                counted(PATIENCE.as_secs(), "second")
            )));
        }
        std::thread::sleep(PAUSE);
    }
}

/// Lets the `peer` take records again after a `failure`.
fn give_back(peer: &mut Client, failure: Failure) -> Failure {
    let outcome = match state::set(peer, &[(ROLE, "promoted")]) {
        Ok(()) => "takes records again",
        Err(_) => "stays read-only until `ringlog region promote --force` there or here",
    };
    Failure::failed(format!("not promoted: {failure}"))
        .hint(format!("the other region {outcome}; see `ringlog region status`; {ANYWAY}"))
}

/// How many offsets of the `peer` are not here, also those that it has yet to commit. A partition of which that is unknown counts as
/// one, and so does a broker that still takes records.
fn lacking(peer: &mut Client, state: &State) -> Result<i64, Failure> {
    let there = peer.metadata(Topics::All)?;
    let writable = there.brokers.iter().filter(|broker| !state::yields_at(peer, broker.id)).count() as i64;
    let topics = there.topics.iter().filter(|topic| !topic.is_internal);
    let wanted: Vec<_> = topics
        .flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.as_str(), it.index, At::Latest)))
        .collect();
    let lacks = |found: &FoundOffset| {
        let copy =
            state.copy(&found.topic, found.partition).filter(|copy| copy.peer_end.is_some() && copy.tail.is_none());
        found.result.as_ref().ok().zip(copy).map_or(1, |((end, _), copy)| (end - copy.end).max(0))
    };
    Ok(writable + peer.list_offsets(&there, &wanted, Isolation::Appended)?.iter().map(lacks).sum::<i64>())
}
