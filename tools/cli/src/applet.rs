//! Ringlog's versions of Kafka's tools: the list of them, and how the binary detects that it was invoked as one.
//!
//! `kafka-topics`, `kafka-topics.sh` and `ringlog kafka-topics` are equivalent. clap parses the options, with two
//! differences from Kafka's parser: a long option with a single dash is rewritten first, and abbreviated options are
//! not accepted.

#[doc(hidden)]
pub use crate::compat::*;

use crate::failure::Outcome;
use crate::io::{self, Io};
use crate::registry::ConfluentApplet;
use crate::zookeeper::shell;
use crate::{acls, brokers, cluster, configs, console, groups, log_dirs, offsets, records, topics, transactions};
use clap::{CommandFactory, Parser, Subcommand};
use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::ExitCode;

/// The Kafka version whose tools these are compatible with.
pub const KAFKA_VERSION: &str = "4.3.1";

/// The tools.
#[derive(Clone, Debug, Subcommand)]
pub enum Applet {
    /// Create, list, describe, alter and delete topics, as Kafka's tool does.
    #[command(name = "kafka-topics", arg_required_else_help = true)]
    Topics(topics::kafka::TopicsArgs),
    /// List, describe and delete consumer groups, and reset offsets.
    #[command(name = "kafka-consumer-groups", arg_required_else_help = true)]
    ConsumerGroups(groups::kafka::GroupsArgs),
    /// Write lines of standard input to a topic.
    #[command(name = "kafka-console-producer", arg_required_else_help = true)]
    ConsoleProducer(console::kafka_producer::ProducerArgs),
    /// Print the records of topics.
    #[command(name = "kafka-console-consumer", arg_required_else_help = true)]
    ConsoleConsumer(console::kafka_consumer::ConsumerArgs),
    /// List, describe and delete share groups, and reset offsets.
    #[command(name = "kafka-share-groups", arg_required_else_help = true)]
    ShareGroups(groups::kafka::share::ShareGroupsArgs),
    /// List, describe and delete streams groups, and reset offsets.
    #[command(name = "kafka-streams-groups", arg_required_else_help = true)]
    StreamsGroups(groups::kafka::streams::StreamsGroupsArgs),
    /// List groups of all types.
    #[command(name = "kafka-groups", arg_required_else_help = true)]
    AllGroups(groups::kafka::all::AllGroupsArgs),
    /// Print and acknowledge records as a member of a share group.
    #[command(name = "kafka-console-share-consumer", arg_required_else_help = true)]
    ConsoleShareConsumer(console::kafka_share_consumer::ShareConsumerArgs),
    /// Describe and alter configs, quotas and SCRAM credentials, as Kafka's tool does.
    #[command(name = "kafka-configs", arg_required_else_help = true)]
    Configs(configs::kafka::ConfigsArgs),
    /// Add, remove and list ACLs, as Kafka's tool does.
    #[command(name = "kafka-acls", arg_required_else_help = true)]
    Acls(acls::kafka::AclsArgs),
    /// Print offsets of partitions, as Kafka's tool does.
    #[command(name = "kafka-get-offsets")]
    GetOffsets(offsets::kafka::GetOffsetsArgs),
    /// Delete records from the start of partitions, as Kafka's tool does.
    #[command(name = "kafka-delete-records", arg_required_else_help = true)]
    DeleteRecords(records::kafka::DeleteRecordsArgs),
    /// Describe log directories and replica sizes, as Kafka's tool does.
    #[command(name = "kafka-log-dirs", arg_required_else_help = true)]
    LogDirs(log_dirs::kafka::LogDirsArgs),
    /// List and describe transactions, find and abort hanging ones, as Kafka's tool does.
    #[command(name = "kafka-transactions", arg_required_else_help = true)]
    Transactions(transactions::kafka::TransactionsArgs),
    /// Print the API versions that each broker supports, as Kafka's tool does.
    #[command(name = "kafka-broker-api-versions")]
    BrokerApiVersions(brokers::ApiVersionsArgs),
    /// Print the cluster's id and nodes, or unregister a broker, as Kafka's tool does.
    #[command(name = "kafka-cluster", arg_required_else_help = true)]
    Cluster(cluster::nodes::ClusterArgs),
    /// Describe the controller quorum, add and remove voters, as Kafka's tool does.
    #[command(name = "kafka-metadata-quorum", arg_required_else_help = true)]
    MetadataQuorum(cluster::metadata_quorum::QuorumArgs),
    /// Show and change feature levels, as Kafka's tool does.
    #[command(name = "kafka-features", arg_required_else_help = true)]
    Features(cluster::features::FeaturesArgs),
    /// Elect preferred or unclean leaders, as Kafka's tool does.
    #[command(name = "kafka-leader-election", arg_required_else_help = true)]
    LeaderElection(cluster::election::ElectionArgs),
    /// Move replicas between brokers and log directories, as Kafka's tool does.
    #[command(name = "kafka-reassign-partitions", arg_required_else_help = true)]
    ReassignPartitions(cluster::reassign::ReassignArgs),
    /// Measure a producer's throughput and latency, as Kafka's tool does.
    #[command(name = "kafka-producer-perf-test", arg_required_else_help = true)]
    ProducerPerfTest(console::perf::producer::ProducerPerfArgs),
    /// Measure a consumer's throughput, as Kafka's tool does.
    #[command(name = "kafka-consumer-perf-test", arg_required_else_help = true)]
    ConsumerPerfTest(console::perf::consumer::ConsumerPerfArgs),
    /// Measure the latency from producer to consumer, as Kafka's tool does.
    #[command(name = "kafka-e2e-latency", arg_required_else_help = true)]
    EndToEndLatency(console::perf::end_to_end::EndToEndArgs),
    /// Read znodes, such as /brokers/ids, from a ZooKeeper port.
    #[command(name = "zookeeper-shell", arg_required_else_help = true)]
    ZookeeperShell(shell::ShellArgs),
    /// Read znodes, with the options of ZooKeeper's own script.
    #[command(name = "zkCli")]
    ZkCli(shell::ZkCliArgs),
}

impl Applet {
    /// Runs the tool.
    pub fn run(self, io: &mut Io<'_>) -> Outcome {
        match self {
            Applet::Topics(args) => topics::kafka::run(&args, io),
            Applet::ConsumerGroups(args) => groups::kafka::run(&args, io),
            Applet::ConsoleProducer(args) => console::kafka_producer::run(&args, io),
            Applet::ConsoleConsumer(args) => console::kafka_consumer::run(&args, io),
            Applet::ShareGroups(args) => groups::kafka::share::run(&args, io),
            Applet::StreamsGroups(args) => groups::kafka::streams::run(&args, io),
            Applet::AllGroups(args) => groups::kafka::all::run(&args, io),
            Applet::ConsoleShareConsumer(args) => console::kafka_share_consumer::run(&args, io),
            Applet::Configs(args) => configs::kafka::run(&args, io),
            Applet::Acls(args) => acls::kafka::run(&args, io),
            Applet::GetOffsets(args) => offsets::kafka::run(&args, io),
            Applet::DeleteRecords(args) => records::kafka::run(&args, io),
            Applet::LogDirs(args) => log_dirs::kafka::run(&args, io),
            Applet::Transactions(args) => transactions::kafka::run(&args, io),
            Applet::BrokerApiVersions(args) => brokers::api_versions(&args, io),
            Applet::Cluster(args) => cluster::nodes::run(&args, io),
            Applet::MetadataQuorum(args) => cluster::metadata_quorum::run(&args, io),
            Applet::Features(args) => cluster::features::run(&args, io),
            Applet::LeaderElection(args) => cluster::election::run(&args, io),
            Applet::ReassignPartitions(args) => cluster::reassign::run(&args, io),
            Applet::ProducerPerfTest(args) => console::perf::producer::run(&args, io),
            Applet::ConsumerPerfTest(args) => console::perf::consumer::run(&args, io),
            Applet::EndToEndLatency(args) => console::perf::end_to_end::run(&args, io),
            Applet::ZookeeperShell(args) => shell::run(&args, io),
            Applet::ZkCli(args) => shell::run(&args.into(), io),
        }
    }
}

/// What clap calls a program whose name is the sub-command.
#[derive(Debug, Parser)]
#[command(multicall = true)]
struct Multicall {
    #[command(subcommand)]
    applet: AnyApplet,
}

#[derive(Debug, Subcommand)]
enum AnyApplet {
    #[command(flatten)]
    Kafka(Box<Applet>),
    #[command(flatten)]
    Confluent(Box<ConfluentApplet>),
}

/// The name of the tool that `program` invokes, in any directory and with or without `.sh`.
pub fn tool_name(program: &OsStr) -> Option<String> {
    tool(&Multicall::command(), Path::new(program).file_name()?).map(|tool| tool.get_name().to_owned())
}

/// Strips the `.sh` suffix of Kafka's scripts.
pub fn strip_sh_suffix(word: &OsStr) -> Option<&str> {
    word.to_str().map(|word| word.strip_suffix(".sh").unwrap_or(word))
}

/// Whether `name` has the prefix of a Kafka or ZooKeeper tool.
pub fn is_kafka_tool(name: &str) -> bool {
    ["kafka-", "zookeeper-", "zk"].iter().any(|prefix| name.starts_with(prefix))
}

/// Whether the binary was invoked under such a name. Unlike [`as_called`], this needs no command definitions, which
/// take milliseconds to build.
pub fn is_invoked_as_kafka_tool(args: &[OsString]) -> bool {
    args.first().and_then(|program| Path::new(program).file_name()?.to_str()).is_some_and(is_kafka_tool)
}

/// The tool of `program` with this name, with or without `.sh`.
pub fn tool<'p>(program: &'p clap::Command, word: &OsStr) -> Option<&'p clap::Command> {
    strip_sh_suffix(word).filter(|name| is_kafka_tool(name)).and_then(|name| program.find_subcommand(name))
}

/// Returns the arguments in the form that clap expects, if the binary was invoked under the name of one of its tools.
pub fn as_called(program: &clap::Command, args: &[OsString]) -> Option<Vec<OsString>> {
    let tool = tool(program, Path::new(args.first()?).file_name()?)?;
    Some(std::iter::once(tool.get_name().into()).chain(with_two_dashes(tool, &args[1..])).collect())
}

/// Runs the tool that the binary was invoked as. Returns `None` if its name is not a tool's.
pub fn run_as_called(args: &[OsString]) -> Option<ExitCode> {
    let line = is_invoked_as_kafka_tool(args).then(|| as_called(&Multicall::command(), args))??;
    Some(match Multicall::try_parse_from(line) {
        Ok(Multicall { applet: AnyApplet::Kafka(applet) }) => io::on_process(|io| applet.run(io)),
        Ok(Multicall { applet: AnyApplet::Confluent(applet) }) => io::on_process(|io| applet.run(io)),
        Err(error) => print_clap_error(&error),
    })
}

/// Handles `--version`: prints the compatible Kafka version for scripts, and Ringlog's own build as a notice.
pub fn print_version(io: &mut Io<'_>) -> Outcome {
    io.notice(format!("this is ringlog {}", protocol::build::Build::current()));
    Ok(writeln!(io.out, "{KAFKA_VERSION}")?)
}

/// Prints clap's help or usage error, and returns its exit code: 0 or 2.
fn print_clap_error(error: &clap::Error) -> ExitCode {
    // If the output is closed, there is nowhere to report that.
    let _ = error.print();
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2))
}

/// Normalizes a command line whose subcommand is a Kafka tool, such as `ringlog kafka-topics.sh -list`, for clap.
pub fn normalize(program: &clap::Command, args: Vec<OsString>) -> Vec<OsString> {
    let Some(tool) = args.get(1).and_then(|word| tool(program, word)) else { return args };
    let rest = with_two_dashes(tool, &args[2..]);
    args.into_iter().take(1).chain([tool.get_name().into()]).chain(rest).collect()
}

/// Kafka's parser accepts `-topic` for `--topic`. This rewrites only the options that the tool has.
pub(crate) fn with_two_dashes(tool: &clap::Command, args: &[OsString]) -> Vec<OsString> {
    let is_option = |name: &str| tool.get_arguments().any(|arg| arg.get_long() == Some(name));
    let rewrite = |arg: &OsString| match arg.to_str().and_then(|text| text.strip_prefix('-')) {
        Some(text) if is_option(text.split('=').next().unwrap_or(text)) => OsString::from(format!("--{text}")),
        _ => arg.clone(),
    };
    args.iter().map(rewrite).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn definitions_are_consistent() {
        Multicall::command().debug_assert();
    }

    #[test]
    fn a_tool_is_found_by_any_of_its_names() {
        for name in ["kafka-topics", "kafka-topics.sh", "/opt/kafka/bin/kafka-topics.sh", "./kafka-topics"] {
            assert_eq!(tool_name(OsStr::new(name)).as_deref(), Some("kafka-topics"), "{name}");
        }
        for name in ["ringlog", "kafka-topics.bat", "topics", "kafka", ""] {
            assert_eq!(tool_name(OsStr::new(name)), None, "{name}");
        }
    }

    #[test]
    fn known_long_options_accept_a_single_dash() {
        let program = Multicall::command();
        for name in ["kafka-topics", "kafka-topics.sh"] {
            let args = ["x", name, "-topic", "-list", "-topic=a", "--topic", "-1", "-t", "x"].map(OsString::from);
            let expect = ["x", "kafka-topics", "--topic", "--list", "--topic=a", "--topic", "-1", "-t", "x"];
            assert_eq!(normalize(&program, args.to_vec()), expect);
        }
        assert_eq!(normalize(&program, vec!["x".into(), "topics.sh".into()]), ["x", "topics.sh"]);
    }
}
