//! The options of `ringlog start`. They are apart from the rest of the command line, in [`args`](crate::args), because
//! the configuration is built from them and must not depend on the commands.

use clap::{Args, FromArgMatches, ValueEnum};
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// How to start a broker.
#[derive(Clone, Debug, Default, Args)]
#[command(arg = StartArgs::registry_flag())]
pub struct StartArgs {
    /// Join the cluster of the controller at HOST:PORT. Without an address, use the configured controller listener even
    /// if controller.quorum.bootstrap.servers names only this node, so that others can join. Membership is persisted in
    /// the log directory.
    #[arg(long, value_name = "HOST:PORT")]
    pub join: Option<Option<String>>,
    /// Whether `--join` was given.
    #[arg(skip)]
    pub is_member: bool,
    /// Open a controller listener at this address, where other nodes can --join.
    #[arg(long, value_name = "HOST:PORT")]
    pub controller: Option<String>,
    /// This node's id; each node of a cluster needs its own.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    pub node_id: Option<i32>,
    /// A file with Kafka's property names (server.properties).
    #[arg(value_name = "server.properties")]
    pub properties: Option<PathBuf>,
    /// Override one property of the file; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    pub overrides: Vec<String>,
    /// Client transport: tcp, quic, or tcp,quic for both on the same port.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "tcp")]
    pub transport: Vec<Transport>,
    /// Congestion control for QUIC responses.
    #[arg(long, value_enum, default_value_t)]
    pub congestion: CongestionChoice,
    /// Address to listen on; port 0 picks a free port.
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// Log directory; created if missing. An existing Kafka log directory can be used.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// I/O driver; auto uses io_uring where available.
    #[arg(long, value_enum, default_value_t = IoChoice::Auto)]
    pub io: IoChoice,
    /// Number of shards, one per core; by default as many as the process's CPU and memory limits allow.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub shards: Option<u16>,
}

/// The id of `--registry`. A new field in the public [`StartArgs`] would be a breaking change, so the flag becomes an
/// override.
const REGISTRY_FLAG: &str = "registry";

impl StartArgs {
    fn registry_flag() -> clap::Arg {
        let help = "Serve the schema registry on 127.0.0.1:8081; schema.registry.listener sets another address";
        clap::Arg::new(REGISTRY_FLAG).long("registry").action(clap::ArgAction::SetTrue).help(help)
    }

    /// Applies `--registry`. An `--override` of the same key comes later, and so takes precedence.
    pub(crate) fn with_registry_flag(mut self, matches: &clap::ArgMatches) -> StartArgs {
        if matches.get_flag(REGISTRY_FLAG) {
            self.overrides.insert(0, format!("{}=127.0.0.1:8081", broker::internal::SCHEMA_REGISTRY_LISTENER));
        }
        self
    }

    /// The fast path for a valid command line that can only mean `start`. Building the clap definitions of all commands
    /// would take a tenth of a broker's startup.
    pub(crate) fn parse_fast(line: &[OsString]) -> Option<StartArgs> {
        let line = match line.get(1).map(|word| word.to_string_lossy()).as_deref() {
            Some("start") => &line[1..],
            Some(word) if !(word.starts_with("--") || word.contains('/') || word.ends_with(".properties")) => {
                return None;
            }
            _ => line,
        };
        let matches = StartArgs::augment_args(clap::Command::new("ringlog")).try_get_matches_from(line).ok()?;
        StartArgs::from_arg_matches(&matches).ok().map(|start| start.with_registry_flag(&matches))
    }

    /// The address after `--join`.
    pub(crate) fn join_address(&self) -> Option<&str> {
        self.join.as_ref()?.as_deref()
    }

    /// Resolves `--join server.properties`, where the word after the option is the file.
    pub(crate) fn resolved(mut self) -> StartArgs {
        self.is_member |= self.join.is_some();
        if let (Some(word), None) = (&mut self.join, &self.properties) {
            self.properties = word.take_if(|word| !word.contains(':') || Path::new(word).exists()).map(PathBuf::from);
        }
        self
    }
}

/// Transports that clients can be served over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Transport {
    /// Kafka's protocol over TCP.
    Tcp,
    /// Kafka's protocol over QUIC, with TLS 1.3; Kafka clients connect through `ringlog gateway`.
    Quic,
}

/// Which congestion controller is asked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum CongestionChoice {
    /// Follows the measured delivery rate; tolerates random packet loss.
    #[default]
    Rate,
    /// CUBIC, TCP's default: backs off on packet loss.
    Cubic,
}

/// Which driver is asked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum IoChoice {
    /// io_uring where the kernel allows it, else posix.
    #[default]
    Auto,
    /// io_uring; fails if unavailable.
    Uring,
    /// epoll, with threads for file I/O.
    Posix,
    /// io_uring through tokio-uring; fails if unavailable.
    #[cfg_attr(not(feature = "tokio-uring"), value(hide = true))]
    TokioUring,
    /// io_uring through glommio; fails if unavailable.
    #[cfg_attr(not(feature = "glommio"), value(hide = true))]
    Glommio,
}
