//! `ringlog region`: manages a cluster that replicates another one. The commands set the cluster's `region.*` configs,
//! and poll how its controller and partition leaders act on them.

mod client_settings;
mod cut;
mod failover;
mod primary;
mod report;
mod set_aside;
mod state;
mod switchover;
mod verify;

use crate::client::{Client, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output, print_json};
use crate::progress::Progress;
use clap::{Args, Subcommand};
use cut::IfStuck;
use primary::{HOW_TO_REACH, Primary, PrimaryArgs};
use protocol::region::{SHADOW_OFFSETS, SHADOW_TRANSACTIONS};
use state::{PEER, PEER_ID, ROLE, State, TROUBLE};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use verify::Tolerance;

/// The poll interval while a region is expected to change.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long to wait for such a change.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// `ringlog region`.
#[derive(Clone, Debug, Args)]
pub struct RegionArgs {
    #[command(subcommand)]
    command: RegionCommand,
}

#[derive(Clone, Debug, Subcommand)]
enum RegionCommand {
    /// Make the cluster at -b a read-only follower that replicates another region's topics and group offsets.
    Add {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// Brokers of the region to follow, at its inter-broker listener.
        #[arg(long, value_name = "HOST:PORT,…", required_unless_present = "cut_tail")]
        from: Option<String>,
        /// A file of client properties with which this command reaches that region [default: --command-config].
        #[arg(long, value_name = "FILE", requires = "from")]
        from_config: Option<PathBuf>,
        /// Truncate divergent records, which the followed region lacks, so that replication can resume.
        #[arg(long)]
        cut_tail: bool,
    },
    /// Print replication lag and what is not being replicated, in either region. Exits with 1 if this region is stalled.
    Status {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// Include partitions without lag.
        #[arg(long)]
        all: bool,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Swap the roles of the follower at -b and its primary. Either nothing is lost or the primary stays the primary.
    Switchover {
        #[command(flatten)]
        cluster: ClusterArgs,
        #[command(flatten)]
        primary: PrimaryArgs,
        /// Keep topics that only the follower has, such as those that the primary deleted. They are replicated back.
        #[arg(long)]
        keep_extra_topics: bool,
    },
    /// Make the follower at -b writable after its primary has failed, and report the loss. Refused while the primary responds.
    Failover {
        #[command(flatten)]
        cluster: ClusterArgs,
        #[command(flatten)]
        primary: PrimaryArgs,
        /// Skip all checks. A live primary keeps accepting writes until this region reaches it, and they are lost too.
        #[arg(long)]
        force: bool,
        /// Do not wait for a consistent cut, and abort no committed transaction. Recent transactions may be torn.
        #[arg(long, requires = "force")]
        skip_cut: bool,
    },
    /// Print the records that this region's failover has aborted, as JSON lines.
    SetAside {
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// The same as `failover`; with --force, a switchover if the primary responds.
    Promote {
        #[command(flatten)]
        cluster: ClusterArgs,
        #[command(flatten)]
        primary: PrimaryArgs,
        /// Switch over if the primary's quorum responds, keeping extra topics. Otherwise fail over, even with offline partitions.
        #[arg(long)]
        force: bool,
    },
}

/// Runs the command.
pub fn run(args: &RegionArgs, io: &mut Io<'_>) -> Outcome {
    match &args.command {
        RegionCommand::Add { cluster, from, from_config, cut_tail } => {
            let mut client = cluster.connect(io)?;
            from.iter().try_for_each(|from| {
                add(&mut client, &primary::args_for(from, from_config.as_ref(), cluster), from, io)
            })?;
            if *cut_tail { cut_tails(&mut client, io) } else { Ok(()) }
        }
        RegionCommand::Status { cluster, all, output } => {
            let state = State::of(&mut cluster.connect(io)?)?;
            match output {
                Output::Json => print_json(io, &state.document())?,
                Output::Table => state.print(*all, io)?,
            }
            if state.is_healthy() { Ok(()) } else { Err(Failure::failed("")) }
        }
        RegionCommand::Switchover { cluster, primary, keep_extra_topics } => {
            let tolerance = if *keep_extra_topics { Tolerance::ExtraTopics } else { Tolerance::Strict };
            promote(cluster, primary, Promotion::Switchover(tolerance), io)
        }
        RegionCommand::SetAside { cluster } => set_aside::print_records(&mut cluster.connect(io)?, io),
        RegionCommand::Failover { cluster, primary, skip_cut: true, .. } => {
            promote(cluster, primary, Promotion::Uncut, io)
        }
        RegionCommand::Failover { cluster, primary, force: true, .. } => {
            promote(cluster, primary, Promotion::Forced, io)
        }
        RegionCommand::Promote { cluster, primary, force: true } => promote(cluster, primary, Promotion::Either, io),
        RegionCommand::Failover { cluster, primary, .. } | RegionCommand::Promote { cluster, primary, .. } => {
            promote(cluster, primary, Promotion::Failover, io)
        }
    }
}

/// How a region may become the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Promotion {
    Switchover(Tolerance),
    Failover,
    /// A switchover if the primary responds, else a failover.
    Either,
    /// A failover without checks.
    Forced,
    /// The same without a consistent cut.
    Uncut,
}

fn promote(cluster: &ClusterArgs, primary: &PrimaryArgs, how: Promotion, io: &mut Io<'_>) -> Outcome {
    let client = &mut cluster.connect(io)?;
    let state = State::of(client)?;
    match how {
        Promotion::Failover if state.yields() => {
            Err(Failure::failed("this region waits for its follower's promotion")
                .hint("--force makes it writable again"))
        }
        // If the follower has been promoted meanwhile, both regions would accept writes.
        Promotion::Switchover(_) | Promotion::Either if state.yields() => {
            match primary.reach(cluster, &state, io)? {
                Primary::Unreachable(_) if how == Promotion::Either => {
                    io.notice("the other region does not respond; make sure that it was not promoted")
                }
                other => switchover::check_still_follows(client, &mut *alive(other)?)?,
            }
            switchover::cancel_switchover(client, io)
        }
        _ if state.yields() => switchover::cancel_switchover(client, io),
        _ if !state.follows() => {
            Err(Failure::failed("this region is already writable, and follows no other").hint("-b names the follower"))
        }
        Promotion::Switchover(_) if state.pending_cut().is_some() => {
            Err(Failure::failed("a failover of this region is in progress")
                .hint("`ringlog region failover` waits for it"))
        }
        Promotion::Failover if state.pending_cut().is_some() => failover::finish(client, state, IfStuck::Fail, io),
        Promotion::Either if state.pending_cut().is_some() => failover::finish(client, state, IfStuck::Promote, io),
        Promotion::Switchover(tolerance) => {
            switchover::run(client, &mut *alive(primary.reach(cluster, &state, io)?)?, tolerance, io)
        }
        Promotion::Failover => {
            failover::check_known(&state)?;
            let primary = primary.reach(cluster, &state, io)?;
            failover::run(client, state, primary, IfStuck::Fail, io)
        }
        Promotion::Either => match primary.reach(cluster, &state, io)? {
            Primary::Alive(mut primary) => switchover::run(client, &mut primary, Tolerance::LaterStarts, io),
            other => failover::run(client, state, other, IfStuck::Promote, io),
        },
        Promotion::Forced => {
            // A pending cut may complete at any moment, and must not be requested again after that.
            if state.pending_cut().is_none() {
                cut::force(client)?;
            }
            failover::finish(client, state, IfStuck::Promote, io)
        }
        Promotion::Uncut => {
            cut::skip(client, "--skip-cut")?;
            failover::finish(client, state, IfStuck::Promote, io)
        }
    }
}

fn alive(primary: Primary) -> Result<Box<Client>, Failure> {
    match primary {
        Primary::Alive(client) => Ok(client),
        Primary::Rejects(failure) => Err(switchover::refusal(&failure).hint(HOW_TO_REACH)),
        Primary::Unreachable(failure) => {
            Err(switchover::refusal(&failure).hint(HOW_TO_REACH).hint("if it is down, use `ringlog region failover`"))
        }
    }
}

/// Polls the region until `is_done` holds or the wait times out. Returns the last state, and whether it held.
fn watch(client: &mut Client, mut is_done: impl FnMut(&State) -> bool) -> Result<(State, bool), Failure> {
    let end = Instant::now() + WAIT_TIMEOUT;
    let _progress = Progress::begin(client.settings().signs, "waiting for the region's controller to apply the change");
    loop {
        let state = State::of(client)?;
        let is_done = is_done(&state);
        if is_done || Instant::now() > end {
            return Ok((state, is_done));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn add(client: &mut Client, primary: &ClusterArgs, from: &str, io: &mut Io<'_>) -> Outcome {
    let mut peer = primary.connect(io).map_err(|failure| {
        failure
            .hint("--from names brokers of the region to follow, at their inter.broker.listener.name")
            .hint("--from-config gives the client properties for it, if they differ")
    })?;
    let (here, there) = (client.metadata(Topics::All)?, peer.metadata(Topics::All)?);
    if here.id == there.id {
        return Err(Failure::failed("both addresses belong to the same cluster, or to clusters with the same id")
            .hint("-b names the follower, --from the region that it follows"));
    }
    if State::of(&mut peer)?.follows() {
        return Err(Failure::failed(format!("the cluster at {from} follows another region itself"))
            .hint("name that one in --from, or swap the two with `ringlog region switchover`"));
    }
    let own: Vec<_> = here
        .topics
        .iter()
        .filter(|topic| !["__consumer_offsets", SHADOW_OFFSETS, SHADOW_TRANSACTIONS].contains(&&*topic.name))
        .collect();
    let before = State::of(client)?;
    let is_related = before.value(PEER_ID) == there.id.as_deref()
        || own.iter().any(|topic| there.topics.iter().any(|other| other.id == topic.id));
    if let Some(topic) = own.first().filter(|_| !is_related) {
        let text = format!("this cluster has topics of its own, such as {}, which would become read-only", topic.name);
        return Err(
            Failure::failed(text).hint("-b names the follower, which begins empty; --from the region that it follows")
        );
    }
    let peers: Vec<String> = from
        .split(',')
        .map(|address| address.trim().trim_start_matches("quic://").split('#').next().unwrap_or_default().to_owned())
        .collect();
    state::set(
        client,
        &[
            (ROLE, "follower"),
            (PEER, &peers.join(",")),
            (PEER_ID, there.id.as_deref().unwrap_or_default()),
            (TROUBLE, ""),
        ],
    )?;
    let wanted: usize =
        there.topics.iter().filter(|topic| !topic.is_internal).map(|topic| topic.partitions.len()).sum();
    let (state, has_begun) = watch(client, |state| {
        state.trouble().is_some()
            || state.has_begun() && state.copies.iter().filter(|copy| copy.peer_end.is_some()).count() >= wanted.min(1)
    })?;
    state.print(false, io)?;
    if has_begun {
        return if state.trouble().is_none() { Ok(()) } else { Err(Failure::failed("")) };
    }
    Err(Failure::failed(format!("nothing has been replicated from {from} yet; the region keeps retrying"))
        .hint("if the primary is a single node, restart it with --controller HOST:PORT")
        .hint("its nodes' logs say why: they must reach the advertised listeners there, and QUIC needs certificates that both regions trust"))
}

fn cut_tails(client: &mut Client, io: &mut Io<'_>) -> Outcome {
    let before = following(client)?;
    state::set(client, &[(ROLE, "cutting")])?;
    // A new leader does not know of a divergent tail until its first fetch.
    let had_tail = |copy: &state::Copy| before.copy(&copy.topic, copy.partition).is_some_and(|it| it.tail.is_some());
    let is_cut =
        |copy: &state::Copy| copy.tail.is_none() && !copy.is_offline && (copy.peer_end.is_some() || !had_tail(copy));
    let outcome = watch(client, |state| state.copies.iter().all(is_cut));
    state::set(client, &[(ROLE, "follower")])?;
    let (after, is_cut) = outcome?;
    for copy in before.copies.iter().filter(|copy| {
        after.copy(&copy.topic, copy.partition).is_some_and(|now| now.peer_end.is_some() && !now.has_tail())
    }) {
        if let Some(tail) = copy.tail.filter(|_| copy.has_tail()) {
            writeln!(io.out, "{}-{}: the offsets {tail} to {} are cut", copy.topic, copy.partition, copy.end - 1)?;
        }
    }
    after.print(false, io)?;
    if is_cut {
        Ok(())
    } else {
        let has_tails = after.copies.iter().any(state::Copy::has_tail);
        let reason = if has_tails {
            "not every divergent tail was truncated"
        } else {
            "not every partition is replicating again"
        };
        Err(Failure::failed(reason)
            .hint("run it again when both regions are healthy and reach each other, and their buckets"))
    }
}

fn following(client: &mut Client) -> Result<State, Failure> {
    let state = State::of(client)?;
    if state.follows() {
        Ok(state)
    } else {
        Err(Failure::failed("this cluster follows no other region").hint("-b names the follower"))
    }
}
