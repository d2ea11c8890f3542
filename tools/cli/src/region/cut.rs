//! Waits while the controller brings the region to a consistent cut, and reports the outcome.

use super::state::{self, CUT, ROLE, State};
use super::{POLL_INTERVAL, set_aside, watch};
use crate::client::{Client, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use client::text::escaped;
use protocol::region::{CUT_CONSISTENT, CUT_PENDING, SHADOW_TRANSACTIONS};
use std::collections::BTreeSet;

/// A forced failover skips the cut after this many failed attempts, which are at least a second apart.
const FAILURES_MAX: usize = 20;

/// What to do if the controller cannot make the cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IfStuck {
    Fail,
    Promote,
}

/// Begins a failover without contacting the primary.
pub(super) fn force(client: &mut Client) -> Outcome {
    let shadow = client.metadata(Topics::Named(&[SHADOW_TRANSACTIONS]))?;
    if shadow.topics.iter().any(|topic| !topic.partitions.is_empty()) {
        state::set(client, &[(ROLE, "promoting"), (CUT, CUT_PENDING)])
    } else {
        state::set(client, &[(ROLE, "promoted")])
    }
}

/// Promotes the region as it is.
pub(super) fn skip(client: &mut Client, why: &str) -> Outcome {
    let outcome =
        format!("it was skipped ({why}), so recent transactions may be torn, and jobs may skip or repeat them");
    state::set(client, &[(ROLE, "promoted"), (CUT, &outcome)])
}

/// Returns once the region is promoted. An attempt that is still reading logs has no time limit.
pub(super) fn await_promotion(client: &mut Client, if_stuck: IfStuck, io: &mut Io<'_>) -> Result<State, Failure> {
    let (mut statuses, mut why) = (BTreeSet::new(), "see the controller's log".to_owned());
    loop {
        let (state, _) =
            watch(client, |state| !state.follows() || state.pending_cut().is_some() || !statuses.is_empty())?;
        match state.pending_cut() {
            None if !state.follows() => return Ok(state),
            None if if_stuck == IfStuck::Promote && statuses.len() > 1 => break,
            None if state.value(ROLE) == Some("promoting") => {}
            None => {
                return Err(Failure::failed(format!("not promoted: there is no consistent cut: {why}"))
                    .hint("the region follows again; fix that, and rerun this command")
                    .hint("`ringlog region failover --force --skip-cut` promotes it as it is"));
            }
            Some(status) => {
                if statuses.is_empty() {
                    io.notice(
                        "finding a consistent cut; `ringlog region failover --force --skip-cut` promotes without one",
                    );
                }
                statuses.insert(status.to_owned());
                status.split_once(": ").into_iter().for_each(|(_, reason)| reason.clone_into(&mut why));
            }
        }
        if if_stuck == IfStuck::Promote && statuses.len() > FAILURES_MAX {
            break;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    skip(client, &why)?;
    await_promotion(client, IfStuck::Fail, io)
}

/// Prints the outcome of the cut. A region without shadow topics has none.
pub(super) fn print_outcome(client: &mut Client, promoted: &State, io: &mut Io<'_>) -> Outcome {
    match promoted.value(CUT) {
        None => {
            io.notice(
                "no cut was made, since this region knows of no transactions. If the primary had any, they may be torn",
            );
            return Ok(());
        }
        Some(CUT_CONSISTENT) => writeln!(
            io.out,
            "\nthe cut is consistent: transactions are whole, and exactly-once jobs resume where their output ends"
        )?,
        Some(caveats) => writeln!(io.out, "\nthe cut is not fully consistent: {}", escaped(caveats))?,
    }
    io.notice("delete the state.dir of Kafka Streams applications before they restart: it may hold lost updates");
    // The promotion has succeeded in any case.
    if let Err(failure) = set_aside::print_summary(client, io) {
        io.notice(format!("run `ringlog region set-aside` to see what was aborted; this command could not: {failure}"));
    }
    Ok(())
}
