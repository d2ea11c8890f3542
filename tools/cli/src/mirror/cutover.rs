//! `ringlog mirror cutover`: waits until the copies have caught up, and turns them into regular, writable topics.
//!
//! The cutover waits for zero lag, no open transactions, empty groups and 5 s without writes. Then it copies the group
//! offsets once more.

use super::progress::{self, DIVERGED, Row};
use super::topics::{self, MirrorState, Snapshot};
use super::{PartitionKey, SAME_SELECTION, Sides, SidesArgs, groups, stale_keys};
use crate::client::{Error, Isolation, OffsetSpec};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::progress_mode;
use crate::progress::{Progress, counted};
use clap::Args;
use client::text::escaped;
use protocol::btree::CollectBTree;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Debug, Args)]
pub(super) struct CutoverArgs {
    #[command(flatten)]
    sides: SidesArgs,
    /// How long the source must be idle before cutover; a bare number is seconds.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = crate::duration::seconds)]
    quiet: Duration,
    /// How long to wait before giving up; a bare number is seconds.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = crate::duration::seconds)]
    timeout: Duration,
    /// Wait until cutover is possible, but change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not read compacted topics on both sides to find keys whose deletion the mirror has missed.
    #[arg(long)]
    skip_key_check: bool,
    /// Cut over without contacting the source, using the records mirrored so far.
    #[arg(long, conflicts_with = "dry_run")]
    force: bool,
}

pub(super) fn run(args: &CutoverArgs, io: &mut Io<'_>) -> Outcome {
    if args.force {
        return force(args, io);
    }
    let sides = &mut args.sides.connect(io)?;
    groups::visibility_warning(sides).into_iter().for_each(|warning| io.notice(warning));
    let (snapshot, ends) = await_ready(sides, args, io)?;
    if !args.skip_key_check {
        stale_keys::check(sides, &snapshot, &ends, io)?;
    }

    let names: Vec<&str> = snapshot.mirrored().map(topics::Pair::name).collect();
    writeln!(
        io.out,
        "Lag is zero in {} with {}, and the source is quiet.",
        counted(names.len() as u64, "topic"),
        counted(ends.len() as u64, "partition")
    )?;
    for pair in snapshot.pairs.iter().filter(|pair| pair.state() == MirrorState::Writable) {
        writeln!(io.out, "{} is left as it is: it takes records at the target already.", pair.name())?;
    }
    if args.dry_run {
        return Ok(());
    }
    let copied = groups::copy(sides, &ends, true)?;
    crate::failure::all(copied.failed.into_iter().map(Failure::from).collect())
        .map_err(|failure| failure.hint("nothing was cut over"))?;
    copied
        .kept
        .iter()
        .map(escaped)
        .try_for_each(|id| writeln!(io.out, "Group {id} keeps its own offsets: it has consumed at the target."))?;
    names.iter().try_for_each(|name| topics::release(&mut sides.target, name))?;
    writeln!(
        io.out,
        "Cut over, with the offsets of {}. Start the clients at the target.",
        counted(copied.count - copied.kept.len() as u64, "group")
    )?;
    let after =
        sides.source.offsets(&snapshot.source, &snapshot.places(), OffsetSpec::Latest, Isolation::ReadUncommitted)?;
    let late = after.iter().filter(|(place, end)| ends.get(*place) < Some(*end));
    let failure = |(place @ (topic, index), _): (&PartitionKey, _)| {
        Failure::failed(format!(
            "{topic}-{index}: a producer wrote to the source meanwhile; the target may lack its records from offset {} on",
            ends[place]
        ))
    };
    crate::failure::all(late.map(failure).collect())
}

/// Waits until nothing blocks the cutover. Returns the last snapshot, and the source's log end offsets.
fn await_ready(
    sides: &mut Sides,
    args: &CutoverArgs,
    io: &mut Io<'_>,
) -> Result<(Snapshot, BTreeMap<PartitionKey, i64>), Failure> {
    let (started_at, progress) = (Instant::now(), Progress::begin(progress_mode(io), "comparing both clusters"));
    let (mut ends, mut since, mut has_advised) = (BTreeMap::new(), started_at, false);
    loop {
        let snapshot = Snapshot::of(sides)?;
        let rows = progress::rows(sides, &snapshot)?;
        check_permanent_problems(&snapshot, &rows, &progress::stuck(sides, &snapshot)?)?;
        if !has_advised && let Some(pair) = snapshot.pairs.iter().find(|pair| pair.state() == MirrorState::Missing) {
            has_advised = true;
            io.notice(format!("{} has no copy yet; {SAME_SELECTION}", pair.name()));
        }
        let now: BTreeMap<PartitionKey, i64> =
            rows.iter().filter_map(|row| Some((row.place.clone(), row.source_end?))).collect_map();
        let moved = now
            .iter()
            .find(|(place, end)| ends.get(*place).is_some_and(|before| before != *end))
            .map(|(place, _)| place.clone());
        if now != ends {
            (ends, since) = (now, Instant::now());
        }
        let blocker = match moved {
            Some((topic, index)) => Some(format!("producers still write to {topic}-{index} at the source")),
            None => blocker(sides, &snapshot, &rows, &ends)?,
        };
        let is_quiet = since.elapsed() >= args.quiet;
        let Some(why) = blocker.or_else(|| {
            (!is_quiet)
                .then(|| format!("lag is zero, and the source has not been quiet for {} s", args.quiet.as_secs_f64()))
        }) else {
            return Ok((snapshot, ends));
        };
        if started_at.elapsed() >= args.timeout {
            return Err(Failure::new(Exit::TimedOut, format!("nothing was cut over: {why}"))
                .hint("stop the source's clients, and keep `ringlog mirror start` running"));
        }
        progress.set_message(format!("waiting: {why}"));
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Fails on the problems that waiting cannot fix.
fn check_permanent_problems(snapshot: &Snapshot, rows: &[Row], stuck: &[(String, String)]) -> Outcome {
    let leave_out = "--exclude leaves a topic out";
    if let Some(Row { place: (topic, index), .. }) = rows.iter().find(|row| row.has_diverged) {
        Err(Failure::failed(format!("{topic}-{index}: {DIVERGED}")).hint(leave_out))
    } else if let Some((topic, why)) = stuck.first() {
        Err(Failure::failed(format!("{topic} is not mirrored: {why}")).hint(leave_out))
    } else if snapshot.pairs.iter().all(|pair| pair.state() == MirrorState::Writable) {
        Err(Failure::not_found("no topic is being mirrored: all are cut over, or none matches"))
    } else {
        Ok(())
    }
}

fn blocker(
    sides: &mut Sides,
    snapshot: &Snapshot,
    rows: &[Row],
    ends: &BTreeMap<PartitionKey, i64>,
) -> Result<Option<String>, Error> {
    if let Some(pair) = snapshot.pairs.iter().find(|pair| pair.state() == MirrorState::Missing) {
        return Ok(Some(format!("{} has no copy yet", pair.name())));
    } else if let Some(Row { place: (topic, index), .. }) =
        rows.iter().find(|row| row.lag().is_none() || !row.is_compared)
    {
        return Ok(Some(format!("{topic}-{index} cannot be read on both sides")));
    }
    let lag: i64 = rows.iter().filter_map(Row::lag).sum();
    if lag > 0 {
        return Ok(Some(format!("lag is {}", counted(lag.unsigned_abs(), "record"))));
    }
    for (side, client, cluster) in
        [("source", &mut sides.source, &snapshot.source), ("target", &mut sides.target, &snapshot.target)]
    {
        let stable = client.offsets(cluster, &snapshot.places(), OffsetSpec::Latest, Isolation::ReadCommitted)?;
        if let Some(((topic, index), _)) = ends.iter().find(|(place, end)| stable.get(*place) < Some(*end)) {
            return Ok(Some(format!("a transaction is open in {topic}-{index} at the {side}")));
        }
    }
    Ok(groups::copy(sides, ends, false)?
        .active
        .first()
        .map(|id| format!("group {} still has members at the source", escaped(id))))
}

fn force(args: &CutoverArgs, io: &mut Io<'_>) -> Outcome {
    let (filter, mut target) = (args.sides.filter()?, args.sides.cluster.connect(io)?);
    let names: Vec<String> = topics::copies(&mut target)?.into_iter().filter(|name| filter.matches(name)).collect();
    if names.is_empty() {
        return Err(Failure::not_found("no topic is being mirrored: all are cut over, or none matches"));
    }
    names.iter().try_for_each(|name| topics::release(&mut target, name))?;
    writeln!(io.out, "Cut over without the source: {}.", names.join(", "))?;
    Ok(writeln!(
        io.out,
        "What was not copied is missing. Transactions that were open stay so: `ringlog transactions` finds and aborts them."
    )?)
}
