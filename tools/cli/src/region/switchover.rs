//! `ringlog region switchover`: swaps the roles of two live regions. Either nothing is lost, or the primary stays the
//! primary.

use super::failover::FORCE;
use super::state::{self, PEER, PEER_ID, ROLE, State};
use super::verify::{self, Differences, Tolerance};
use super::{POLL_INTERVAL, WAIT_TIMEOUT, client_settings, watch};
use crate::client::{Client, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use std::time::{Duration, Instant};

/// The regions must be equal in two comparisons this far apart, so that requests in flight have taken effect.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(1);
/// The follower may report an obstacle for this long after the operator has removed it.
const STALE_REPORT_MAX: Duration = Duration::from_secs(2);
/// How long to wait for a recent change of group settings, ACLs, users or quotas to replicate.
const SETTINGS_LAG_MAX: Duration = Duration::from_secs(2);
/// The most differences that are printed.
const SHOWN_MAX: usize = 10;

pub(super) fn run(client: &mut Client, primary: &mut Client, tolerance: Tolerance, io: &mut Io<'_>) -> Outcome {
    let (here, before) = (client.metadata(Topics::None)?, State::of(primary)?);
    check_no_third(&before, here.id.as_deref())?;
    preflight(client, primary, tolerance).map_err(|failure| {
        // An interrupted run has left both regions read-only.
        if before.yields() { roll_back(primary, &failure) } else { refusal(&failure).hint("nothing was changed") }
    })?;
    let differences = compare_client_settings(client, primary);

    let own: Vec<String> = here.brokers.iter().map(|broker| broker.address.to_string()).collect();
    let values = [(ROLE, "yielding"), (PEER, &own.join(",")), (PEER_ID, here.id.as_deref().unwrap_or_default())];
    state::set(primary, &values).map_err(|failure| {
        Failure::failed(format!("not promoted: the other region could not be made read-only: {failure}"))
            .hint("after a timeout it may be read-only all the same; check `ringlog region status` there")
    })?;
    io.notice("the other region is read-only; waiting for its last records. If you interrupt this, run it again");
    let equal = await_equal(client, primary, tolerance);
    // Another follower's switchover may have begun at the same time.
    let after = State::of(primary);
    after.iter().try_for_each(|after| check_no_third(after, here.id.as_deref()))?;
    let equal = equal.and_then(|equal| after.map(|_| equal)).map_err(|failure| roll_back(primary, &failure))?;
    equal.notices.iter().chain(&differences).for_each(|notice| io.notice(notice));

    state::set(client, &[(ROLE, "promoted")])
        .map_err(|failure| failure.hint("both regions may be read-only; run this command again"))?;
    writeln!(io.out, "promoted: this region takes records")?;
    let is_refused = |state: &State| state.trouble().is_some_and(|text| text.contains("refuses to become"));
    let (state, _) = watch(client, |state| state.value(ROLE).is_none() || is_refused(state))?;
    if state.value(ROLE).is_none() {
        return Ok(writeln!(io.out, "nothing is lost, and the other region follows this one")?);
    }
    io.notice(state.trouble().unwrap_or("see `ringlog region status` in the other region"));
    Ok(writeln!(io.out, "nothing is lost; the other region is read-only, but does not replicate this one yet")?)
}

/// Fails if the `other` region follows or yields to a third cluster, which would be writable too.
fn check_no_third(other: &State, own_id: Option<&str>) -> Outcome {
    match other.value(PEER_ID) {
        Some(third) if Some(third) != own_id && (other.follows() || other.yields()) => {
            let relation = if other.follows() { "follows" } else { "is switching over to" };
            Err(Failure::failed(format!("not promoted: the other region {relation} cluster {third}"))
                .hint("make this region that cluster's follower with `ringlog region add`, then switch over"))
        }
        _ => Ok(()),
    }
}

/// Fails if the `follower` of an interrupted switchover has been promoted meanwhile.
pub(super) fn check_still_follows(client: &mut Client, follower: &mut Client) -> Outcome {
    let other = State::of(follower)?;
    if !other.follows() {
        return Err(Failure::failed("not promoted: the other region is already the primary")
            .hint("make this one its follower with `ringlog region add`, then switch over"));
    }
    check_no_third(&other, client.metadata(Topics::None)?.id.as_deref())
}

/// Makes a primary writable again after an interrupted switchover. Its controller then resumes with the same follower.
pub(super) fn cancel_switchover(client: &mut Client, io: &mut Io<'_>) -> Outcome {
    state::set(client, &[(ROLE, "promoted")])?;
    watch(client, |state| !state.yields())?;
    Ok(writeln!(io.out, "this region takes records again")?)
}

/// Finds the obstacles that waiting cannot fix, before the primary stops accepting writes.
fn preflight(client: &mut Client, primary: &mut Client, tolerance: Tolerance) -> Outcome {
    let started_at = Instant::now();
    loop {
        let obstacles = verify::compare(client, primary, tolerance)?.obstacles;
        if obstacles.is_empty() {
            return [client, primary].into_iter().try_for_each(verify::check_settings_readable);
        } else if started_at.elapsed() > STALE_REPORT_MAX {
            return Err(listed(&obstacles));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Runs while the primary still accepts writes. Differences may be permanent, so it waits only briefly for them to
/// clear.
fn compare_client_settings(client: &mut Client, primary: &mut Client) -> Vec<String> {
    let started_at = Instant::now();
    loop {
        let differences = client_settings::compare_replicable(client, primary);
        if differences.is_empty() || started_at.elapsed() > SETTINGS_LAG_MAX {
            let passwords = Vec::from_iter(client_settings::compare_passwords(client, primary));
            return [differences, passwords, client_settings::compare_local(client, primary)].concat();
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Waits for as long as the differences shrink.
fn await_equal(client: &mut Client, primary: &mut Client, tolerance: Tolerance) -> Result<Differences, Failure> {
    let (mut least, mut progressed, mut was_equal) = ((u64::MAX, 0), Instant::now(), false);
    loop {
        let failure = match verify::check_read_only(primary).and_then(|()| verify::compare(client, primary, tolerance))
        {
            Ok(found) if found.obstacles.is_empty() && found.pending.is_empty() => {
                if std::mem::replace(&mut was_equal, true) {
                    return Ok(found);
                }
                std::thread::sleep(CONFIRM_INTERVAL);
                continue;
            }
            Ok(found) => {
                if (found.missing_records, found.pending.len()) < least {
                    (least, progressed) = ((found.missing_records, found.pending.len()), Instant::now());
                }
                listed(&[found.obstacles, found.pending].concat())
            }
            Err(failure) => failure,
        };

        if progressed.elapsed() > WAIT_TIMEOUT {
            return Err(Failure::failed(format!("no progress in {} seconds: {failure}", WAIT_TIMEOUT.as_secs())));
        }
        was_equal = false;
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Makes the primary writable again after a `failure`.
fn roll_back(primary: &mut Client, failure: &Failure) -> Failure {
    let outcome = match state::set(primary, &[(ROLE, "promoted")]) {
        Ok(()) => "accepts writes again",
        Err(_) => "stays read-only until `ringlog region switchover` there or here",
    };
    refusal(failure).hint(format!("the other region {outcome}; see `ringlog region status`")).hint(FORCE)
}

pub(super) fn refusal(failure: &Failure) -> Failure {
    Failure::failed(format!("not promoted: {failure}"))
}

fn listed(differences: &[String]) -> Failure {
    let (shown, rest) = differences.split_at(differences.len().min(SHOWN_MAX));
    let more = if rest.is_empty() { String::new() } else { format!("\n  and {} more", rest.len()) };
    Failure::failed(shown.join("\n  ") + &more)
}
