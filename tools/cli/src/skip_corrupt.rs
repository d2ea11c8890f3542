//! `ringlog skip-corrupt`: discards the batches of a partition that no replica can read, so that consumers and
//! followers get past them.

use crate::client::{Client, Partition, TopicPartition, Topics};
use crate::failure::{Failure, Outcome};
use crate::in_bucket;
use crate::io::Io;
use crate::options::{ClusterArgs, progress_mode};
use crate::progress::{Progress, counted};
use clap::Args;
use client::admin::damage::{self, Damage, Step};
use client::text::joined;
use std::ops::Range;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Each check of the result reads the leader's log.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);
/// After this long, the operator is told why an inspection may be slow.
const SLOW_INSPECTION: Duration = Duration::from_secs(20);

/// `ringlog skip-corrupt`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct SkipCorruptArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The partition, as `cluster status` names it.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = partition)]
    partition: TopicPartition,
    /// Print the offsets that would be lost; give up nothing.
    #[arg(long)]
    dry_run: bool,
}

fn partition(text: &str) -> Result<TopicPartition, &'static str> {
    let parsed = text.rsplit_once(['-', ':']).and_then(|(topic, index)| Some((topic, index.parse().ok()?)));
    parsed.map(|(topic, index)| TopicPartition::new(topic, index)).ok_or("expected TOPIC-PARTITION, such as orders-0")
}

/// Inspects all replicas, and skips what none of them has. Except in a dry run, it fails unless the partition works
/// afterwards.
pub fn run(args: &SkipCorruptArgs, io: &mut Io<'_>) -> Outcome {
    let (mut client, name) = (args.cluster.connect(io)?, &args.partition);
    let state = describe(&mut client, name)?;
    let running = client.metadata(Topics::None)?.brokers;
    if let Some(id) = state.replicas.iter().find(|id| running.iter().all(|broker| broker.id != **id)) {
        return Err(Failure::failed(format!("broker {id} is down, and may have the corrupt batches of {name} intact"))
            .hint("start it. If it will not return, reassign the partition away from it, and unregister it"));
    }

    let progress = Progress::begin(progress_mode(io), format!("reading every replica of {name}"));
    let mut notice_at = Some(Instant::now() + SLOW_INSPECTION);
    let replicas = take_step_with(&mut client, name, &state.replicas, &Step::Inspect, || {
        if notice_at.take_if(|at| *at <= Instant::now()).is_some() {
            io.notice(
                "still reading. A large log takes long, and so does a bucket that fails, for which the brokers wait several \
                 minutes: see `ringlog cluster status`",
            );
        }
    })?;
    drop(progress);
    if replicas.iter().all(|replica| !replica.is_damaged) {
        writeln!(io.out, "{name} has no corrupt batch.")?;
        return if args.dry_run || state.leader.is_some() { Ok(()) } else { await_service(&mut client, name) };
    }

    let lost = damage::lost_offsets(&replicas);
    let needs_skip = |it: &Damage| it.overlaps(&lost) || (it.is_damaged && it.unreadable.is_empty());
    let brokers = state.replicas.iter().zip(&replicas).filter(|(_, replica)| needs_skip(replica));
    let brokers = Vec::from_iter(brokers.map(|(id, _)| *id));
    if brokers.is_empty() {
        writeln!(io.out, "{name} loses nothing: each corrupt batch is intact on another replica, which repairs it.")?;
        if !args.dry_run {
            return await_service(&mut client, name);
        }
        if state.leader.is_none() {
            io.notice(
                "if it stays offline, the repair cannot rule out that the other replica has diverged: see what \
                 `ringlog kafka-leader-election --election-type unclean` would lose with --dry-run",
            );
        }
        return Ok(());
    }

    if args.dry_run {
        writeln!(io.out, "{name} would lose {}.", offsets(&lost))?;
        return if lost.is_empty() { Ok(()) } else { in_bucket::report_skip(&mut client, name, &lost, io) };
    }
    // Afterwards the bucket also has the gaps that replace the lost batches.
    let progress = Progress::begin(progress_mode(io), format!("searching the bucket for {name}"));
    let stored = if lost.is_empty() { None } else { in_bucket::find_among(&mut client, name, &lost) };
    drop(progress);

    let progress = Progress::begin(progress_mode(io), format!("rewriting the damaged segments of {name}"));
    take_step(&mut client, name, &brokers, &Step::Skip(lost.clone()))?;
    drop(progress);
    writeln!(io.out, "{name} has lost {}, which consumers skip.", offsets(&lost))?;
    match stored {
        Some(Ok(stored)) if !stored.is_empty() => {
            writeln!(io.out, "Of these, the bucket had {}. Those that could be verified are back.", offsets(&stored))?;
        }
        Some(Err(error)) => io.notice(format!(
            "the bucket could not be checked: {error}. With a backup, `ringlog restore --topic {} --as NAME --at TIME` copies \
             the records as they were before now",
            name.topic
        )),
        Some(Ok(_)) | None => {}
    }
    if !lost.is_empty() {
        io.notice("the damaged segments are kept: see `ringlog strays list`");
    }
    await_service(&mut client, name)
}

fn describe(client: &mut Client, name: &TopicPartition) -> Result<Partition, Failure> {
    let cluster = client.metadata(Topics::Named(&[&name.topic]))?;
    let found = cluster.require(&name.topic)?.partitions.iter().find(|it| it.index == name.partition);
    found.cloned().ok_or_else(|| Failure::not_found(format!("there is no partition {name}")))
}

/// Runs a step on all of these brokers at once, and waits until all have finished.
fn take_step(client: &mut Client, name: &TopicPartition, brokers: &[i32], step: &Step) -> Result<Vec<Damage>, Failure> {
    take_step_with(client, name, brokers, step, || {})
}

/// Like [`take_step`], but calls `on_wait` between polls.
fn take_step_with(
    client: &mut Client,
    name: &TopicPartition,
    brokers: &[i32],
    step: &Step,
    mut on_wait: impl FnMut(),
) -> Result<Vec<Damage>, Failure> {
    let (is_skip, mut step) = (matches!(step, Step::Skip(_)), step.clone());
    loop {
        let mut replicas = Vec::new();
        for id in brokers {
            match damage::step(client, *id, name, step.clone()) {
                // A skip can unblock a reassignment, which then removes the replica before the next poll.
                Err(_) if is_skip && matches!(step, Step::Poll) && !describe(client, name)?.replicas.contains(id) => {}
                result => replicas.push((id, result?)),
            }
        }

        if replicas.iter().all(|(_, replica)| !replica.is_busy) {
            let errors = replicas.iter().filter_map(|(id, replica)| Some((id, replica.error.as_ref()?)));
            let failures = errors.map(|(id, error)| {
                Failure::failed(format!("{name} on broker {id}: {error}")).hint(
                    "if this persists, stop that broker and run `ringlog verify`, which names the files and the fix",
                )
            });
            crate::failure::all(failures.collect())?;
            return Ok(replicas.into_iter().map(|(_, replica)| replica).collect());
        }
        on_wait();
        std::thread::sleep(POLL_INTERVAL);
        step = Step::Poll;
    }
}

/// Waits until the partition has a leader that can read all of its log and append to it. A partition whose replicas
/// were all found damaged at startup is offline, until the controller has compared the rewritten logs.
pub(crate) fn await_service(client: &mut Client, name: &TopicPartition) -> Outcome {
    let deadline = Instant::now() + client.settings().request_timeout;
    let _progress = Progress::begin(client.settings().signs, format!("checking that {name} works"));
    loop {
        let failure = match describe(client, name)?.leader {
            None => Failure::failed(format!("{name} still has no leader")).hint(
                "`ringlog cluster status` says why. If a repair cannot rule out that another replica has diverged, see \
                 what `ringlog kafka-leader-election --election-type unclean` would lose with --dry-run",
            ),
            Some(leader) => match take_step(client, name, &[leader], &Step::Inspect) {
                Ok(replicas) if replicas.iter().all(|replica| !replica.is_damaged) => return Ok(()),
                Ok(_) => Failure::failed(format!("{name} is still damaged on its leader, broker {leader}"))
                    .hint("run `ringlog skip-corrupt` on it, or stop that broker and run `ringlog verify` on its log directory"),
                // The leader may have changed meanwhile.
                Err(failure) => failure,
            },
        };
        if Instant::now() >= deadline {
            return Err(failure);
        }
        std::thread::sleep(RECHECK_INTERVAL);
    }
}

pub(crate) fn offsets(ranges: &[Range<i64>]) -> String {
    if ranges.is_empty() {
        return "no record, only corrupt bytes between batches".to_owned();
    }
    let count = ranges.iter().map(|range| range.end.abs_diff(range.start)).sum();
    let each = ranges.iter().map(|range| format!("{} to {}", range.start, range.end - 1));
    format!("{} ({})", counted(count, "offset"), joined(each, ", "))
}
