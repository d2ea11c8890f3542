//! Joins or creates the cluster as the [`ClusterEntry`] says, before any log directory is locked or changed.

use super::StartError;
use super::plan::ClusterEntry;
use crate::cluster::join::{self, Past};
use crate::config::Config;
use crate::credential_reload::CredentialReloader;
use crate::identity;
use crate::shards::ShardsError;
use crate::start_args::StartArgs;
use broker::config::resource::ResourceType;
use broker::config::{Layers, Values};

/// Finds the node's cluster, which may block, and completes `config` with its id. Returns the membership to record in
/// the log directories.
pub(super) fn enter(entry: ClusterEntry, config: &mut Config, args: &StartArgs) -> Result<Past, StartError> {
    let refused = |why: String| ShardsError::Cluster(format!("nothing was changed; {why}"));
    match entry {
        ClusterEntry::Standalone => Ok(Past::Alone),
        ClusterEntry::FirstVoter { probes_own_address } => {
            join::check_no_quorum(config).map_err(refused)?;
            if let Some(listener) = config.controller().filter(|_| probes_own_address) {
                join::quorum_probe::check_no_raft_peer(listener.bind).map_err(refused)?;
            }
            Ok(Past::Alone)
        }
        ClusterEntry::Member { waits_for_controller } => {
            if waits_for_controller {
                join::waiting::for_controller(config);
            }
            let membership = join::wait_for_cluster(config, args.properties.as_deref())?;
            join::check_levels(config).map_err(refused)?;
            join::check_same_cluster(config, args).map_err(refused)?;
            Ok(membership)
        }
    }
}

/// Refuses the start if the dynamic TLS settings in the local metadata log cannot be applied.
///
/// A node that is already a member checks them only once it has caught up, because they may have been corrected while
/// it was down.
pub(super) fn check_stored_trust(reloader: &CredentialReloader, config: &Config) -> Result<(), String> {
    let metadata_dir = &config.data_dirs[0];
    let image = match Past::of(&config.data_dirs) {
        Past::Unused => crate::stopped::metadata_of_member(metadata_dir),
        _ if !config.shares_metadata_log() => crate::stopped::metadata(metadata_dir),
        _ => None,
    };
    let (Some(image), Ok(Some(identity))) = (image, identity::stored(metadata_dir)) else { return Ok(()) };

    let none = Values::new();
    let of = |name: &str| image.configs(ResourceType::Broker, name).unwrap_or(&none);
    reloader.apply_config(Layers {
        broker: of(&identity.node_id.to_string()),
        cluster: of(""),
        statics: &config.statics,
    });
    reloader.check_trust()
}
