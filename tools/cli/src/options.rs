//! Options that several commands share: the connection to the cluster, and the output format.

#[doc(hidden)]
pub use crate::compat::in_options::*;

use crate::client::{Client, Settings, read_file};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::progress::ProgressMode;
use crate::properties::Entry;
use crate::zookeeper::ConnectString;
use clap::{Args, ValueEnum};
use client::text::escaped_json;
use security::Protocol;
use std::path::PathBuf;
use std::time::Duration;

/// The environment variable that supplies a default for `--bootstrap-server`.
pub const BOOTSTRAP_VARIABLE: &str = "KAFKA_BOOTSTRAP_SERVERS";

/// The `--help` heading of these options. It is set on each option, because on the struct it would also apply to the
/// options that a command declares afterwards.
const HEADING: &str = "Cluster";

/// The connection options of Ringlog's commands.
#[derive(Clone, Debug, Default, Args)]
pub struct ClusterArgs {
    /// Bootstrap servers; quic://HOST:PORT goes over QUIC [default: $KAFKA_BOOTSTRAP_SERVERS, else 127.0.0.1:9092].
    #[arg(help_heading = HEADING, short = 'b', long, value_name = "HOST:PORT,…")]
    pub bootstrap_server: Option<String>,
    /// A file of client properties (bootstrap.servers, client.id, request.timeout.ms, security.protocol, ssl.*, sasl.*, …).
    #[arg(help_heading = HEADING, long, value_name = "FILE")]
    pub command_config: Option<PathBuf>,
    /// Connection timeout across all addresses; a bare number is milliseconds [default: 3s].
    #[arg(help_heading = HEADING, long, value_name = "DURATION", value_parser = crate::duration::positive_millis)]
    pub connect_timeout: Option<u64>,
}

/// The connection options of Kafka's tools.
#[derive(Clone, Debug, Default, Args)]
pub struct KafkaArgs {
    /// Bootstrap servers; required unless $KAFKA_BOOTSTRAP_SERVERS names them.
    #[arg(help_heading = HEADING, long, value_name = "HOST:PORT,…", allow_hyphen_values = true)]
    pub bootstrap_server: Option<String>,
    /// A file of client properties (client.id, request.timeout.ms, …).
    #[arg(help_heading = HEADING, long, value_name = "FILE", allow_hyphen_values = true)]
    pub command_config: Option<PathBuf>,
    /// Connection timeout across all addresses; a bare number is milliseconds [default: 3s].
    #[arg(help_heading = HEADING, long, value_name = "DURATION", value_parser = crate::duration::positive_millis)]
    pub connect_timeout: Option<u64>,
    /// Finds the brokers at a ZooKeeper port. Kafka's tools dropped the option in 3.0.
    #[arg(help_heading = HEADING, long, value_name = "HOST:PORT,…", hide = true, allow_hyphen_values = true)]
    pub zookeeper: Option<String>,
    /// Print the Kafka version that the tool is compatible with.
    #[arg(help_heading = HEADING, long)]
    pub version: bool,
}

/// The connection options of the Kafka tools that can also connect to a controller.
#[derive(Clone, Debug, Default, Args)]
pub struct ControllerArgs {
    /// The options that all of Kafka's tools share.
    #[command(flatten)]
    pub common: KafkaArgs,
    /// Addresses of controllers' listeners, instead of --bootstrap-server.
    #[arg(help_heading = HEADING, long, value_name = "HOST:PORT,…", conflicts_with = "bootstrap_server")]
    pub bootstrap_controller: Option<String>,
}

/// The output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Human-readable table.
    #[default]
    Table,
    /// One JSON document for programs; `schema` names its shape and version.
    Json,
}

/// The style of progress reports that suits standard error.
pub fn progress_mode(io: &Io<'_>) -> ProgressMode {
    if io.watched { ProgressMode::Terminal } else { ProgressMode::Lines }
}

/// Pretty-prints one JSON document.
pub fn print_json(io: &mut Io<'_>, document: &serde_json::Value) -> Outcome {
    Ok(writeln!(io.out, "{}", escaped_json(&format!("{document:#}")))?)
}

impl ClusterArgs {
    /// Connects, and prints a notice for each setting that has no effect.
    pub fn connect(&self, io: &mut Io<'_>) -> Result<Client, Failure> {
        let (settings, _) = self.settings(io, &[])?;
        Ok(Client::connect(settings)?)
    }

    /// Returns the connection settings, and the entries of the properties file whose keys are in `also_known`.
    pub fn settings(&self, io: &mut Io<'_>, also_known: &[&str]) -> Result<(Settings, Vec<Entry>), Failure> {
        if let Some(injected) = io.cluster {
            return Ok((injected.clone(), Vec::new()));
        }
        let mut settings = Settings { signs: progress_mode(io), ..Settings::default() };
        if let Ok(list) = std::env::var(BOOTSTRAP_VARIABLE) {
            settings.set_bootstrap(&list).map_err(|e| Failure::usage(format!("${BOOTSTRAP_VARIABLE}: {e}")))?;
        }
        let mut rest = Vec::new();
        if let Some(path) = &self.command_config {
            // One file serves the commands for brokers and those for the registry.
            let mut entries = read_file(path)?;
            entries.retain(|it| {
                also_known.contains(&it.key.as_str()) || !crate::registry::KEYS.contains(&it.key.as_str())
            });
            let (left, notices) = settings.apply(entries, also_known)?;
            notices.iter().for_each(|notice| io.notice(format!("{}: {notice}", path.display())));
            rest = left;
        }
        if let Some(list) = &self.bootstrap_server {
            let invalid = |error| Failure::usage(format!("--bootstrap-server: {error}"));
            settings.set_bootstrap(list).map_err(invalid)?;
        }
        if let Some(ms) = self.connect_timeout {
            settings.connect_timeout = Duration::from_millis(ms);
        }
        Ok((settings, rest))
    }
}

impl ControllerArgs {
    /// Connects, and prints a notice for each setting that has no effect.
    pub fn connect(&self, io: &mut Io<'_>) -> Result<Client, Failure> {
        self.connect_with_default(None, io)
    }

    /// Connects with `protocol` if the properties file has no `security.protocol`.
    pub(crate) fn connect_with_default(&self, protocol: Option<Protocol>, io: &mut Io<'_>) -> Result<Client, Failure> {
        let Some(list) = &self.bootstrap_controller else {
            let (mut settings, _) = self.common.settings(io, &[])?;
            settings.protocol = settings.protocol.or(protocol);
            return Ok(Client::connect(settings)?);
        };

        self.common.refuse_zookeeper()?;
        let (mut settings, _) = self.common.as_ours().settings(io, &[])?;
        settings.protocol = settings.protocol.or(protocol);
        settings.set_bootstrap(list).map_err(|error| Failure::usage(format!("--bootstrap-controller: {error}")))?;
        Ok(Client::connect_to_controllers(settings)?)
    }
}

impl KafkaArgs {
    /// Returns these options with the address from a deprecated alias of `--bootstrap-server` as a fallback.
    #[must_use]
    pub fn or_deprecated_alias(&self, option: &str, given: Option<&str>, io: &mut Io<'_>) -> KafkaArgs {
        let Some(given) = given else { return self.clone() };
        io.notice(format!("{option} is now called --bootstrap-server"));
        let bootstrap_server = self.bootstrap_server.clone().or_else(|| Some(given.to_owned()));
        KafkaArgs { bootstrap_server, ..self.clone() }
    }

    /// Connects, and prints a notice for each setting that has no effect.
    pub fn connect(&self, io: &mut Io<'_>) -> Result<Client, Failure> {
        let (settings, _) = self.settings(io, &[])?;
        Ok(Client::connect(settings)?)
    }

    /// Like [`ClusterArgs::settings`], but requires an address. As in Kafka's tools, one in the properties file does
    /// not count.
    pub fn settings(&self, io: &mut Io<'_>, also_known: &[&str]) -> Result<(Settings, Vec<Entry>), Failure> {
        if let (Some(connect), None) = (&self.zookeeper, &self.bootstrap_server) {
            let (mut settings, rest) = self.as_ours().settings(io, also_known)?;
            let brokers = connect.parse::<ConnectString>().map_err(Failure::usage);
            let brokers =
                brokers.and_then(|it| it.brokers(settings.protocol.unwrap_or(Protocol::Plaintext), progress_mode(io)));
            let brokers = brokers.map_err(|failure| {
                Failure { hints: failure.hints, ..Failure::usage(format!("--zookeeper: {}", failure.message)) }
                    .hint("or use --bootstrap-server HOST:PORT with the address of a broker")
            })?;
            settings.set_bootstrap(&brokers).map_err(|error| Failure::failed(format!("--zookeeper: {error}")))?;
            return Ok((settings, rest));
        }

        self.refuse_zookeeper()?;
        if self.bootstrap_server.is_none() && std::env::var_os(BOOTSTRAP_VARIABLE).is_none() {
            return Err(Failure::usage("--bootstrap-server is missing").hint("add --bootstrap-server HOST:PORT"));
        }
        self.as_ours().settings(io, also_known)
    }

    pub(crate) fn refuse_zookeeper(&self) -> Result<(), Failure> {
        match &self.zookeeper {
            None => Ok(()),
            Some(_) => {
                Err(Failure::usage("--zookeeper cannot be used with another address, or with the performance tools")
                    .hint("use --bootstrap-server HOST:PORT with the address of a broker"))
            }
        }
    }

    pub(crate) fn as_ours(&self) -> ClusterArgs {
        ClusterArgs {
            bootstrap_server: self.bootstrap_server.clone(),
            command_config: self.command_config.clone(),
            connect_timeout: self.connect_timeout,
        }
    }
}
