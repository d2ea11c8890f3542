//! `ringlog region`: a cluster that follows another one. The commands set the cluster's `region.*` keys, and watch what its controller
//! and its partitions' leaders make of them.

mod promote;
mod state;

use crate::client::{Client, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output, print_json};
use clap::{Args, Subcommand};
use state::{PEER, PEER_ID, ROLE, State, TROUBLE};
use std::time::{Duration, Instant};

/// Pause between two looks at a region that is expected to change.
const PAUSE: Duration = Duration::from_millis(200);
/// How long that is waited for.
const PATIENCE: Duration = Duration::from_secs(30);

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
        /// Truncate divergent records, which the followed region lacks, so that replication can resume.
        #[arg(long)]
        cut_tail: bool,
    },
    /// Print each partition's replication lag. Exits with 1 if one is stalled.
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
    /// Fail over: make the follower at -b writable, and report missing records. The other region becomes its follower once it is reachable.
    Promote {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// Switch over even while the followed region's quorum responds. If that one can be reached, it is made read-only first, and either
        /// nothing is lost or nothing changes.
        #[arg(long)]
        force: bool,
    },
}

/// Does what was asked.
pub fn run(args: &RegionArgs, io: &mut Io<'_>) -> Outcome {
    match &args.command {
        RegionCommand::Add { cluster, from, cut_tail } => {
            let mut client = cluster.connect(io)?;
            from.iter().try_for_each(|from| add(&mut client, cluster, from, io))?;
            if *cut_tail { cut(&mut client, io) } else { Ok(()) }
        }
        RegionCommand::Status { cluster, all, output } => {
            let state = State::of(&mut cluster.connect(io)?)?;
            match output {
                Output::Json => print_json(io, &state.document())?,
                Output::Table => state.print(*all, io)?,
            }
            if state.is_well() { Ok(()) } else { Err(Failure::failed("")) }
        }
        RegionCommand::Promote { cluster, force } => promote::run(&mut cluster.connect(io)?, cluster, *force, io),
    }
}

/// A client of the other region, with the settings of this one's.
fn connect_to(peer: &str, cluster: &ClusterArgs, io: &mut Io<'_>) -> Result<Client, Failure> {
    ClusterArgs { bootstrap_server: Some(peer.to_owned()), ..cluster.clone() }.connect(io)
}

/// Looks at the region until it `is_there`; the last look, and whether it was.
fn watch(client: &mut Client, mut is_there: impl FnMut(&State) -> bool) -> Result<(State, bool), Failure> {
    let end = Instant::now() + PATIENCE;
    loop {
        let state = State::of(client)?;
        let is_there = is_there(&state);
        if is_there || Instant::now() > end {
            return Ok((state, is_there));
        }
        std::thread::sleep(PAUSE);
    }
}

fn add(client: &mut Client, cluster: &ClusterArgs, from: &str, io: &mut Io<'_>) -> Outcome {
    let mut peer = connect_to(from, cluster, io).map_err(|failure| {
        failure.hint("--from names brokers of the region to follow, at their inter.broker.listener.name")
    })?;
    let (here, there) = (client.metadata(Topics::All)?, peer.metadata(Topics::All)?);
    if here.id == there.id {
        return Err(Failure::failed("both addresses belong to the same cluster, or to clusters with the same id")
            .hint("-b names the follower, --from the region that it follows"));
    }
    if State::of(&mut peer)?.follows() {
        return Err(Failure::failed(format!("the cluster at {from} follows another region itself"))
            .hint("name that one in --from"));
    }
    let own: Vec<_> = here.topics.iter().filter(|topic| topic.name != "__consumer_offsets").collect();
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
        .hint("its nodes' logs say why: they must reach the advertised listeners there, and QUIC needs certificates that both regions trust"))
}

fn cut(client: &mut Client, io: &mut Io<'_>) -> Outcome {
    let before = following(client)?;
    state::set(client, &[(ROLE, "cutting")])?;
    let outcome = watch(client, |state| state.copies.iter().all(|copy| copy.tail.is_none() && !copy.is_offline));
    state::set(client, &[(ROLE, "follower")])?;
    let (after, is_cut) = outcome?;
    for copy in before
        .copies
        .iter()
        .filter(|copy| after.copy(&copy.topic, copy.partition).is_some_and(|now| now.tail.is_none()))
    {
        if let Some(tail) = copy.tail {
            writeln!(io.out, "{}-{}: the offsets {tail} to {} are cut", copy.topic, copy.partition, copy.end - 1)?;
        }
    }
    after.print(false, io)?;
    if is_cut {
        Ok(())
    } else {
        Err(Failure::failed("not every divergent tail was truncated")
            .hint("run it again when both regions are healthy and reach each other"))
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
