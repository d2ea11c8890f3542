//! `ringlog format`, and `kafka-storage format` for a cluster's node: the operator's explicit command to create a
//! cluster.

#[doc(hidden)]
pub use crate::compat::in_format::*;

use super::join::{self, Past};
use crate::config::{self, Config, ConfigError};
use crate::failure::failed;
use crate::identity::{self, Identity};
use crate::initial_users;
use crate::kafka_bootstrap;
use crate::metadata_log::FOLDER;
use crate::start_args::StartArgs;
use broker::metadata::batches::NO_TIMESTAMP;
use broker::metadata::snapshot::SnapshotId;
use broker::settings::ClusterSettings;
use clap::Args;
use cli::failure::{Failure, Outcome};
use cli::internal::InitialLevelArgs;
use cli::io::Io;
use protocol::Uuid;
use raft::{Address, Endpoints, KRAFT_VERSIONS, ReplicaKey, Voter, VoterSet};
use std::fs;
use std::path::PathBuf;

/// The options of `ringlog format`.
#[derive(Clone, Debug, Args)]
pub struct FormatArgs {
    /// The node's server.properties.
    #[arg(value_name = "server.properties")]
    file: PathBuf,
    #[command(flatten)]
    bootstrap: BootstrapArgs,
}

/// Which cluster, who votes first, and at which feature levels.
#[derive(Clone, Debug, Args)]
pub struct BootstrapArgs {
    /// Cluster id; random if omitted.
    #[arg(short = 't', long, value_name = "ID", allow_hyphen_values = true)]
    pub cluster_id: Option<String>,
    /// This node is the only voter, until others join. For one node of a cluster without controller.quorum.voters.
    #[arg(short, long)]
    pub(crate) standalone: bool,
    /// This node joins an existing quorum.
    #[arg(short = 'N', long)]
    pub(crate) no_initial_controllers: bool,
    /// The initial voters; must be identical on all of them.
    #[arg(short = 'I', long, value_name = "ID@HOST:PORT:DIRECTORY,…")]
    initial_controllers: Option<String>,
    /// An initial user, as SCRAM-SHA-512=[name=admin,password=…]; may be repeated. No effect once the cluster has a
    /// user.
    #[arg(short = 'S', long, value_name = "CREDENTIAL")]
    add_scram: Vec<String>,
    #[command(flatten)]
    pub(crate) levels: InitialLevelArgs,
}

impl FormatArgs {
    /// Formats for a cluster, even where the file names no other node.
    pub fn run(&self, io: &mut Io<'_>) -> Outcome {
        let args = StartArgs { properties: Some(self.file.clone()), is_member: true, ..StartArgs::default() };
        let config = Config::load(&args).map_err(|error| match error {
            ConfigError::Missing { .. } => {
                failed(error).hint("`ringlog format` is for a cluster's nodes: start a standalone broker without it")
            }
            error => failed(error),
        })?;
        self.bootstrap.format(&config, io)
    }
}

impl BootstrapArgs {
    /// The users of `--add-scram`.
    pub fn users(&self) -> Result<Vec<initial_users::User>, Failure> {
        let users: Result<_, String> = self.add_scram.iter().map(|text| initial_users::parse(text)).collect();
        users.map_err(|why| Failure::usage(format!("--add-scram: {why}")))
    }

    /// Reports that the given feature levels, if any, are ignored because the cluster already exists.
    pub(crate) fn ignore_levels(&self, io: &mut Io<'_>) {
        if self.levels.is_given() {
            io.notice("--release-version and --feature apply only to a new cluster: change levels with kafka-features");
        }
    }

    /// Writes the cluster id to the log directories, unless they already have one.
    pub fn format(&self, config: &Config, io: &mut Io<'_>) -> Outcome {
        let (data, shown) = (&config.data_dirs[0], config.data_dirs[0].display());
        let cluster = config.cluster.as_ref().filter(|_| Past::of(&config.data_dirs) != Past::Alone);
        let (Some(cluster), Some(node_id)) = (cluster, config.node_id) else {
            return Err(failed(format!("{shown} belongs to a single-node cluster"))
                .hint("start it with --join to let other nodes join it, or set log.dirs to an empty directory"));
        };
        let users = self.users()?;
        if let Some(stored) = join::stored(&config.data_dirs).map_err(failed)? {
            initial_users::write(data, &users).map_err(|error| failed(format!("{shown}: {error}")))?;
            io.notice(format!("{shown} belongs to cluster {} already, and stays there", stored.cluster_id));
            self.ignore_levels(io);
            return Ok(());
        }
        let levels = self.levels.levels(io);
        let (running, past) =
            join::probe_controllers_with_progress(cluster, &config.security.to_controllers, io).unzip();
        if let Some(id) = running.as_ref().filter(|id| self.cluster_id.as_ref().is_some_and(|own| own != *id)) {
            return Err(failed(format!("the configured controllers are already running, as cluster {id}"))
                .hint("start the node, and it joins them"));
        }
        let cluster_id = self.cluster_id.clone().or(running).map_or_else(identity::random_id, Ok).map_err(failed)?;
        check_id(&cluster_id)?;
        let random_directory_id: Uuid = identity::random_id().map_err(failed)?.parse().map_err(failed)?;
        let voters = self.voters(cluster, ReplicaKey { id: node_id, directory_id: random_directory_id })?;
        // The script that created the cluster runs again when this node has lost its disk. Other initial controllers
        // may still be waiting for this one, under the directory id that they were given.
        let has_begun = || join::has_metadata(cluster, &config.security.to_controllers);
        let rejoins = past.is_some() && (self.standalone || (self.initial_controllers.is_some() && has_begun()));
        if rejoins {
            io.notice("the configured controllers are already running: this node joins them");
        }
        let voters = voters.filter(|_| !rejoins);
        if !levels.is_empty() && voters.as_ref().map_or(cluster.voters.len(), |all| all.iter().count()) > 1 {
            io.notice("the first leader sets the feature levels, so format every controller with the same ones");
        }
        let write = || {
            // Without static voters, the operator names the initial ones and adds further ones explicitly.
            past.filter(|_| rejoins || !cluster.voters.is_empty()).unwrap_or(Past::Member).mark(data)?;
            initial_users::write(data, &users)?;
            kafka_bootstrap::write(data, &levels)?;
            let Some(voters) = &voters else { return Ok(()) };
            let name = SnapshotId { end_offset: 0, epoch: 0 }.file_name();
            fs::create_dir_all(data.join(FOLDER))?;
            identity::replace(&data.join(FOLDER).join(name), &raft::bootstrap_snapshot(voters, NO_TIMESTAMP))
        };
        write().map_err(|error| failed(format!("{shown}: {error}")))?;
        // A waiting node continues once `meta.properties` exists, and then writes it to the other directories.
        let directory =
            voters.as_ref().and_then(|all| all.by_id(node_id)).map_or(random_directory_id, |own| own.key.directory_id);
        identity::write_as(data, &Identity { cluster_id: cluster_id.clone(), node_id }, &directory.to_string())
            .map_err(failed)?;
        Ok(writeln!(
            io.out,
            "{shown} belongs to cluster {cluster_id}. Nodes with empty log directories join it when they start."
        )?)
    }

    /// The initial voters of a dynamic quorum, which are written to the bootstrap snapshot.
    fn voters(&self, cluster: &ClusterSettings, own: ReplicaKey) -> Result<Option<VoterSet>, Failure> {
        let chosen = usize::from(self.standalone) + usize::from(self.initial_controllers.is_some());
        let Some(listener) = cluster.controller.as_ref().filter(|_| cluster.voters.is_empty()) else {
            let why = "this node is not a controller, or controller.quorum.voters names the voters";
            return if chosen == 0 {
                Ok(None)
            } else {
                Err(Failure::usage(why).hint("leave out --standalone and --initial-controllers"))
            };
        };
        if chosen + usize::from(self.no_initial_controllers) != 1 {
            let hint =
                "give one of --standalone (for the first node), --initial-controllers and --no-initial-controllers";
            return Err(Failure::usage(
                "the file has no controller.quorum.voters, so the initial voters must be specified",
            )
            .hint(hint));
        }
        let entries = match &self.initial_controllers {
            Some(list) => list.split(',').map(entry).collect::<Option<Vec<_>>>(),
            None if self.standalone => Some(vec![(own, listener.advertised.clone())]),
            None => return Ok(None),
        };
        let expected = || {
            Failure::usage(format!(
                "--initial-controllers: expected ID@HOST:PORT:DIRECTORY,… with node {} among them",
                own.id
            ))
        };
        let entries = entries.filter(|all| all.iter().any(|(key, _)| key.id == own.id)).ok_or_else(expected)?;
        let voter = |(key, at): &(ReplicaKey, Address)| {
            let endpoints = Endpoints::new([(cluster.controller_listener_name.as_str(), at.host.as_str(), at.port)])?;
            Ok(Voter { key: *key, endpoints, kraft_versions: KRAFT_VERSIONS })
        };
        entries.iter().map(voter).collect::<Result<_, _>>().and_then(VoterSet::new).map(Some).map_err(failed)
    }
}

/// `ID@HOST:PORT:DIRECTORY`.
fn entry(word: &str) -> Option<(ReplicaKey, Address)> {
    let (voter, directory) = word.trim().rsplit_once(':')?;
    let (id, at) = config::cluster::voter(voter)?;
    Some((ReplicaKey { id, directory_id: directory.parse().ok()? }, at))
}

/// Validates a cluster id. Kafka's are 16 bytes in URL-safe base64; other ids of such characters are accepted too.
pub fn check_id(id: &str) -> Result<(), Failure> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if !id.is_empty() && id.chars().all(is_plain) {
        return Ok(());
    }
    let text = format!("--cluster-id {id:?}: expected letters, digits, - and _");
    Err(Failure::usage(text).hint("kafka-storage random-uuid prints one"))
}
