//! After the faults: uploads catch up, both tiers shrink to their retention, unused objects disappear, and then no node
//! calls the bucket any more.

use super::ENABLE;
use crate::actor::Actor;
use crate::checks::{Checked, Tier, ensure, key_of};
use crate::clients::router::Router;
use crate::faults::unlinking::{base_of, files_of};
use crate::scene::Scene;
use broker::PartitionKey;
use broker::metadata::TopicImage;
use tiering::manifest::Manifest;
use tiering::summary::Summary;

/// Longer than the deadline of a listing that hangs, and the longest backoff after it.
const SETTLE_MS: u64 = 150_000;
/// A partition's last extent follows within 720 backup intervals. Each shard then collects the journal once more, which
/// reads the manifests, within 30 intervals per stream.
const BACKUP_SETTLE_INTERVALS: u64 = 2 * 720;
/// Longer than the longest backoff, which could hide a poll. A short run is idle only for as long as it had faults.
const IDLE_MS_MAX: u64 = 32_000;
/// A response may need a manifest page, a footer, and blocks with their read-ahead.
const DOWNLOADS_PER_RESPONSE_MAX: u64 = 4;

pub(crate) async fn audit(me: &mut Actor) -> Checked {
    for key in me.scene.partitions() {
        write_until_swept(me, key).await?;
    }

    let deadline = me.now().plus_millis(SETTLE_MS);
    loop {
        me.until(SETTLE_MS, check_settled).await?;
        let before = me.scene.bucket.last_call().map(|call| call.number);
        me.sleep(idle_ms(&me.scene)).await;
        let Some(call) = me.scene.bucket.last_call().filter(|call| Some(call.number) != before) else { break };
        ensure!(me.now() < deadline, "polling: an idle cluster keeps calling the bucket, last with {call:?}");
    }
    check_call_counts(&me.scene)
}

/// With a backup the controller keeps writing the head, and each partition moves its last records from the journal to
/// an extent at a time of its own. So each must fall silent, but not all at once.
pub(crate) async fn audit_idle_partitions(me: &Actor) -> Checked {
    let count_of = |tier: &Tier| tier.call_count() + tier.download_count();
    let mut busy = Vec::from_iter(me.scene.oracle.borrow().tiers.iter().map(|(key, tier)| (*key, count_of(tier))));
    let deadline = me.now().plus_millis(SETTLE_MS + BACKUP_SETTLE_INTERVALS * me.scene.plan.backup_interval_ms());
    while let Some(&(key, _)) = busy.first() {
        ensure!(me.now() < deadline, "polling: an idle partition keeps calling the bucket; {}", *me.scene.tier(key));
        me.sleep(idle_ms(&me.scene)).await;
        busy.retain_mut(|(key, count)| {
            let before = std::mem::replace(count, count_of(&me.scene.tier(*key)));
            *count != before
        });
    }
    Ok(())
}

fn idle_ms(scene: &Scene) -> u64 {
    IDLE_MS_MAX.min(scene.plan.seconds * 1_000 + 1_000)
}

/// A sweep that has failed is repeated only after the next upload.
async fn write_until_swept(me: &mut Actor, key: PartitionKey) -> Checked {
    let (deadline, mut router) = (me.now().plus_millis(SETTLE_MS), Router::new(1));
    let is_uploading = me.scene.image().topic_by_id(key.topic).is_some_and(|topic| is_enabled(topic));
    while is_uploading && !me.scene.log(key).is_damaged {
        let orphans = me.scene.tier(key).orphans(&me.scene.bucket.objects());
        if orphans.is_empty() {
            break;
        }
        ensure!(me.now() < deadline, "orphans: {orphans:?} are not deleted; {}", me.scene.describe_tier(key));
        router.write(me, key, 1_000).await?;
        me.sleep(30).await;
    }
    Ok(())
}

fn check_settled(scene: &Scene) -> Checked {
    let image = scene.image();
    let in_context = |key, error| format!("{error}; {}", scene.describe_tier(key));
    for topic in image.topics().filter(|topic| topic.overrides.contains_key(ENABLE)) {
        for state in topic.partitions.iter().filter(|state| !scene.log(key_of(state)).is_damaged) {
            let key = key_of(state);
            let summary = scene.tier(key).manifest().map(Manifest::summary).unwrap_or_default();
            check_remote_tier(scene, topic, key, &summary).map_err(|error| in_context(key, error))?;
            for &id in state.replicas.iter().filter(|_| is_enabled(topic)) {
                check_local_tier(scene, topic, key, id).map_err(|error| in_context(key, error))?;
            }
        }
    }

    let deleted = Vec::from_iter(scene.oracle.borrow().tiers.keys().copied().filter(|key| !scene.exists(*key)));
    for key in deleted {
        let checked = scene.tier(key).check_deleted(&scene.bucket.objects());
        checked.map_err(|error| in_context(key, error))?;
    }
    Ok(())
}

fn check_remote_tier(scene: &Scene, topic: &TopicImage, key: PartitionKey, summary: &Summary) -> Checked {
    // A grace period ends by the wall clock.
    ensure!(summary.garbage_due_ms.is_none() || scene.plan.has_clock_faults(), "expired extents are not deleted");
    if !is_enabled(topic) {
        ensure!(summary.oldest.is_none(), "extents remain after tiered storage was disabled");
        return Ok(());
    }

    let leader = topic.partitions[key.index as usize].leader;
    ensure!(leader >= 0, "there is no leader");
    let log_start = scene.replica(leader, key).ok_or("the leader has no replica")?.offsets.start;
    let sealed_end = scene.node(leader).segments(key).last().map_or(0, |active| active.base);
    let is_delayed = topic.overrides.contains_key("remote.copy.lag.ms");
    ensure!(summary.offsets.end.max(log_start) >= sealed_end || is_delayed, "uploads do not reach offset {sealed_end}");

    let Some(oldest) = summary.oldest else { return Ok(()) };
    ensure!(oldest.end > log_start, "the manifest is not trimmed to offset {log_start}");
    let deletes = topic.overrides.get("cleanup.policy").is_none_or(|policy| policy == "delete");
    if let Some(bytes_max) = limit(topic, "retention.bytes").filter(|_| deletes) {
        ensure!(summary.size_bytes - oldest.size_bytes < bytes_max, "the bucket exceeds retention.bytes");
    }
    Ok(())
}

fn check_local_tier(scene: &Scene, topic: &TopicImage, key: PartitionKey, id: i32) -> Checked {
    let segments = scene.node(id).segments(key);
    let Some((oldest, newer)) = segments.split_first() else { return Ok(()) };

    // A follower's segment may end above the leader's last sealed one. The leader then has nothing to upload, so
    // neither of them learns of a predecessor's late write.
    let leader = topic.partitions[key.index as usize].leader;
    let sealed_end = scene.node(leader).segments(key).last().map_or(i64::MAX, |active| active.base);
    let is_uploaded = oldest.end <= scene.tier(key).tiered_end().min(sealed_end);
    let leads = scene.replica(id, key).is_some_and(|replica| replica.leads);
    let newer_bytes: u64 = newer.iter().map(|segment| segment.size_bytes).sum();
    // An active segment with only the oldest message format has no timestamp, so its age does not make it roll.
    let can_age = !scene.plan.has_clock_faults() && (oldest.max_timestamp >= 0 || !oldest.is_active);
    let is_due = limit(topic, "local.retention.bytes").is_some_and(|bytes_max| newer_bytes >= bytes_max)
        || (limit(topic, "local.retention.ms").is_some() && can_age);
    ensure!(!is_due || oldest.size_bytes == 0 || !(is_uploaded || leads), "node {id} keeps {oldest:?}");

    let files = files_of(&scene.node(id).machine, &scene.log(key).name);
    let leftover = files.iter().find(|path| base_of(path) < oldest.base);
    // After a disk error, the next start removes the file.
    ensure!(leftover.is_none() || scene.node(id).has_met_disk_fault, "node {id} keeps {leftover:?}");
    Ok(())
}

fn check_call_counts(scene: &Scene) -> Checked {
    let start_count = scene.nodes.borrow().iter().map(|node| node.starts).sum();
    let mut downloads_max = {
        let summary = scene.summary.borrow();
        DOWNLOADS_PER_RESPONSE_MAX * summary.answers + summary.read
    };

    let oracle = scene.oracle.borrow();
    for (log, tier) in oracle.tiered_logs() {
        let (count, calls_max) = (tier.call_count(), tier.calls_max(log, start_count));
        tracing::info!("{} has made {count} of {calls_max} calls, and {} downloads", log.name, tier.download_count());
        ensure!(count <= calls_max, "too many calls: {count} instead of at most {calls_max} for {}; {tier}", log.name);
        downloads_max += calls_max;
    }
    let count: u64 = oracle.tiers.values().map(Tier::download_count).sum();
    ensure!(count <= downloads_max, "too many downloads: {count} instead of at most {downloads_max}");
    Ok(())
}

fn is_enabled(topic: &TopicImage) -> bool {
    topic.overrides.get(ENABLE).is_some_and(|value| value == "true")
}

/// `None` if the setting is unlimited or absent.
fn limit(topic: &TopicImage, key: &str) -> Option<u64> {
    topic.overrides.get(key)?.parse().ok()
}
