//! What sets `--drill` apart from the restore of a cluster: it only reads the bucket, and the cluster that it fills does
//! not use that bucket at all. So it needs no claim, and the old cluster may keep running.

use super::source::Source;
use super::target::Target;
use broker::internal::{EVER_TIERED, REMOTE_STORAGE_URL};
use bucket::BlockingService;
use cli::failure::{Failure, Outcome};
use client::Cluster;
use client::admin::configs::resource::{Kind, Resource};
use tiering::backup::Snapshot;

/// Fails if the target would write to the backup's bucket. Its settings show that before its first request, and its
/// objects even if it has another name for the bucket.
pub(super) fn check_isolated(
    target: &mut Target,
    cluster: &Cluster,
    source: &Source,
    bucket: &BlockingService,
) -> Outcome {
    let timeout = target.client.settings().request_timeout;
    let is_configured = cluster.brokers.iter().any(|broker| {
        let resource = Resource::new(Kind::Brokers, broker.id.to_string());
        source.is_named_by(|key| resource.value_on(&mut target.client, broker.id, key, timeout))
    });

    let id = cluster.id.as_deref().unwrap_or_default();
    if !is_configured && !bucket.run(async |it| it.is_used_by(id).await).map_err(|error| source.explain(&error))? {
        return Ok(());
    }
    Err(Failure::failed(format!("the target, cluster {id}, uses the backup's bucket; nothing was changed"))
        .hint(format!("a drill needs a new, empty cluster without {REMOTE_STORAGE_URL}, or with another bucket"))
        .hint("name that cluster with -b, and give this command a file with the backup's settings"))
}

/// Makes all topics local. They are then copied whole, since an inherited history is safe only under a claim.
pub(super) fn remove_tiering(snapshot: &mut Snapshot) {
    for topic in &mut snapshot.topics {
        topic.configs.retain(|config| !is_about_bucket(&config.key));
    }
}

/// Whether this is a topic's or a broker's setting that makes it use the bucket.
pub(super) fn is_about_bucket(key: &str) -> bool {
    key == EVER_TIERED
        || ["remote.", "replication.path", "local.retention.", "log.local.retention."]
            .iter()
            .any(|it| key.starts_with(it))
}
