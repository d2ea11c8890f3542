//! `ringlog mirror`: copies topics from any Kafka cluster into Ringlog batch by batch, preserving their offsets. The
//! source sees only a consumer.
//!
//! ```text
//! start   ─► topics::reconcile · groups::copy, every few seconds
//!         └► lanes, some for each broker of the source: fetch ─► batches::for_target ─► produce
//! status, cutover ─► progress ─► topics::release
//! ```
//!
//! The mirror is stateless: a copy resumes at its log end offset, and its `mirror.source` config identifies its source.

mod batches;
mod cutover;
mod groups;
mod lane;
mod progress;
mod stale_keys;
mod start;
mod tiering;
mod topics;

use crate::client::{Client, Program, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output};
use crate::topic_filter::TopicFilter;
use clap::{Args, Subcommand};
use client::admin::groups::plan::PartitionKey;
use std::path::PathBuf;

/// The target knows its copies, but not which topics were left out on purpose.
const SAME_SELECTION: &str =
    "if `ringlog mirror start` runs with --topics or --exclude, give this command the same options";

/// `ringlog mirror`.
#[derive(Clone, Debug, Args)]
pub struct MirrorArgs {
    #[command(subcommand)]
    command: MirrorCommand,
}

#[derive(Clone, Debug, Subcommand)]
enum MirrorCommand {
    /// Mirror into the Ringlog at -b until stopped. Resumes from the target's end offsets.
    Start(start::StartArgs),
    /// Print each partition's lag. Exits with 1 if one cannot be mirrored. Repeat the --topics and --exclude of `start`.
    Status {
        #[command(flatten)]
        sides: SidesArgs,
        /// Include partitions without lag.
        #[arg(long)]
        all: bool,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Wait until lag is zero and the source's clients have stopped, then make the target topics writable.
    Cutover(cutover::CutoverArgs),
}

/// The source and target clusters, and what to mirror.
#[derive(Clone, Debug, Args)]
struct SidesArgs {
    /// Brokers of the cluster to copy from.
    #[arg(long, value_name = "HOST:PORT,…")]
    from: Option<String>,
    /// A file of client properties for that cluster.
    #[arg(long, value_name = "FILE")]
    from_config: Option<PathBuf>,
    /// Only topics whose whole name matches [default: all except internal topics].
    #[arg(long, value_name = "REGEX")]
    topics: Option<String>,
    /// Exclude topics whose whole name matches.
    #[arg(long, value_name = "REGEX")]
    exclude: Option<String>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Clients for the source and the target.
struct Sides {
    source: Client,
    target: Client,
    source_id: String,
    filter: Filter,
}

/// `--topics` and `--exclude`.
struct Filter(TopicFilter, TopicFilter);

impl Filter {
    fn matches(&self, topic: &str) -> bool {
        self.0.matches(topic) && !self.1.matches(topic)
    }
}

/// Runs the command.
pub fn run(args: &MirrorArgs, io: &mut Io<'_>) -> Outcome {
    match &args.command {
        MirrorCommand::Start(args) => start::run(args, io),
        MirrorCommand::Status { sides, all, output } => progress::status(&mut sides.connect(io)?, *all, *output, io),
        MirrorCommand::Cutover(args) => cutover::run(args, io),
    }
}

impl SidesArgs {
    fn filter(&self) -> Result<Filter, Failure> {
        let wanted = TopicFilter::new("--topics", self.topics.as_deref().unwrap_or(".*"))?;
        Ok(Filter(wanted, TopicFilter::new("--exclude", self.exclude.as_deref().unwrap_or_default())?))
    }

    fn connect(&self, io: &mut Io<'_>) -> Result<Sides, Failure> {
        let filter = self.filter()?;
        let from = ClusterArgs {
            bootstrap_server: Some(self.from.clone().ok_or_else(|| {
                Failure::usage("--from is missing").hint("add --from HOST:PORT of the cluster to copy")
            })?),
            command_config: self.from_config.clone(),
            ..self.cluster.clone()
        };
        let of_source = |failure: Failure| {
            let named = |text: &String| {
                text.replace("--bootstrap-server", "--from").replace("--command-config", "--from-config")
            };
            Failure {
                message: format!("the source: {}", named(&failure.message)),
                hints: failure.hints.iter().map(named).collect(),
                ..failure
            }
        };
        let mut source = from.connect(io).map_err(of_source)?;
        let there = source.metadata(Topics::All).map_err(|error| of_source(error.into()))?;
        if self.topics.is_some() && !there.topics.iter().any(|topic| filter.matches(&topic.name)) {
            io.notice("--topics matches no topic of the source; it is a regular expression, such as orders.*");
        }
        let mut target = self.cluster.connect(io)?;
        let here = target.metadata(Topics::None)?;
        if here.id == there.id {
            return Err(Failure::failed("both addresses belong to the same cluster, or to clusters with the same id")
                .hint("-b names the Ringlog to copy into, --from the source"));
        }
        // Any other broker would treat the batches as a producer's, and assign new offsets.
        if let Some(other) =
            here.brokers.iter().find(|it| target.hello(&it.address).is_ok_and(|it| it.program != Program::Ringlog))
        {
            return Err(Failure::failed(format!(
                "broker {} at {} is not Ringlog, or is a version without mirroring",
                other.id, other.address
            ))
            .hint("-b names the Ringlog to copy into, --from the source"));
        }
        Ok(Sides { source, target, source_id: there.id.unwrap_or_default(), filter })
    }
}
