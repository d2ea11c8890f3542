//! Cluster-wide commands: status, rebalancing and decommissioning, and Kafka's tools for nodes, the quorum, features,
//! leader elections and reassignments.
//!
//! `ringlog cluster start` starts processes, so it is in `node`.

pub mod election;
pub mod features;
pub(crate) mod file;
pub mod jobs;
pub mod maintenance;
pub mod metadata_quorum;
pub mod nodes;
pub mod reassign;
pub mod recovery;
pub mod safe_to_stop;
pub mod status;
pub mod survey;
mod unique_keys;
mod usable;

use crate::client::{Client, Error};
use crate::failure::{Failure, Outcome};
use crate::progress::Progress;
use client::admin::health::ClusterSnapshot;
use client::text::{joined, plural};
use client::{TopicPartition, grouped};
use std::time::{Duration, Instant};

/// The poll interval of a command that waits.
const POLL: Duration = Duration::from_millis(500);
/// How long such a command tolerates an unresponsive cluster.
const OUTAGE_MAX: Duration = Duration::from_secs(120);

/// Retries a call after transient errors, such as those of a failover or a restart.
fn with_retries<T>(client: &mut Client, mut call: impl FnMut(&mut Client) -> Result<T, Error>) -> Result<T, Error> {
    let (start, mut progress) = (Instant::now(), None);
    loop {
        match call(client) {
            Err(error) if error.is_transient() && start.elapsed() < OUTAGE_MAX => {
                let progress = progress.get_or_insert_with(|| Progress::begin(client.settings().signs, ""));
                progress.set_message(format!("waiting for the cluster: {}", error.to_string().replace("\n ", "")));
                std::thread::sleep(POLL);
            }
            result => return result,
        }
    }
}

fn require_node(snapshot: &ClusterSnapshot, id: i32) -> Outcome {
    if snapshot.nodes.contains_key(&id) {
        return Ok(());
    }
    Err(Failure::not_found(format!("the cluster has no node {id}; it has {}", joined(snapshot.nodes.keys(), ", "))))
}
