//! Replication through the bucket. The producers are not idempotent, because that would hide a duplicate or a wrong order.
//! Node 1 leads, and node 2 is the entry of zone `b`.

use super::steps::{create, rejoin, replica, run, state, until_exactly};
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::bucket::fault::{Episode, FailureMode, Fault};
use crate::checks::{Checked, ensure};
use crate::clients::router::Router;
use crate::clients::zones::{self, PATH};
use crate::cluster::process::NEVER;
use crate::plan::Feature;
use crate::scene::Scene;
use protocol::ErrorCode;
use protocol::batch::BatchBuilder;
use protocol::messages::produce::ProduceRequest;

const LEADER: i32 = 1;
const ENTRY: i32 = 2;
/// The value sizes of a batch that is uploaded, and of one that is not.
const LARGE_BYTES: usize = 1_000;
const SMALL_BYTES: usize = 10;

pub(crate) fn small_batch_waits_for_an_upload() -> Checked {
    run(&[Feature::Zones], async |mut me| {
        let end = prepare(&mut me).await?;
        send(&mut me, LEADER, LARGE_BYTES);
        send(&mut me, LEADER, SMALL_BYTES);
        expect_written(&mut me, end).await?;
        expect_written(&mut me, end + 1).await
    })
}

pub(crate) fn corrupt_download_is_sent_directly() -> Checked {
    run(&[Feature::Zones], async |mut me| {
        let end = prepare(&mut me).await?;
        enter_zone(&mut me).await?;
        fail_downloads(&me, LEADER, Fault::CorruptRead);
        send(&mut me, ENTRY, LARGE_BYTES);
        send(&mut me, ENTRY, SMALL_BYTES);
        expect_written(&mut me, end).await?;
        expect_written(&mut me, end + 1).await?;
        ensure!(me.scene.bucket.has_failed(), "the leader has downloaded nothing");
        Ok(())
    })
}

/// The leader dies after its append, so only the producer may decide to send the batch again.
pub(crate) fn entry_reports_a_broken_link() -> Checked {
    run(&[Feature::Zones], async |mut me| {
        let end = prepare(&mut me).await?;
        enter_zone(&mut me).await?;
        // This delays the commit.
        fail_downloads(&me, 3, Fault::Hang);
        send(&mut me, ENTRY, LARGE_BYTES);
        until_exactly(&me, |scene| replica(scene, LEADER).is_some_and(|it| it.offsets.end > end)).await?;
        me.scene.node(LEADER).down_until = NEVER;
        me.scene.node(LEADER).machine.kill();

        let result = receive(&mut me).await?;
        let has_timed_out = result.is_some_and(|(code, _)| code == ErrorCode::RequestTimedOut.code());
        ensure!(has_timed_out, "resent: the entry responds with {result:?} after its link broke");
        expect_fenced(&mut me).await?;

        until_exactly(&me, |scene| state(scene).leader > LEADER).await?;
        rejoin(&me, LEADER).await?;
        let last = replica(&me.scene, ENTRY).ok_or("no replica")?.offsets.end;
        ensure!(last <= end + 1, "duplicate: one batch at {end} makes the log end at {last}");
        Ok(())
    })
}

pub(crate) fn new_route_needs_a_new_connection() -> Checked {
    run(&[Feature::Zones], async |mut me| {
        let end = prepare(&mut me).await?;
        enter_zone(&mut me).await?;
        send(&mut me, ENTRY, LARGE_BYTES);
        expect_written(&mut me, end).await?;
        switch(&mut me, "direct").await?;
        expect_fenced(&mut me).await?;

        switch(&mut me, "bucket").await?;
        enter_zone(&mut me).await?;
        send(&mut me, ENTRY, LARGE_BYTES);
        expect_written(&mut me, end + 1).await?;
        me.stop(&[LEADER]).await?;
        let is_known = |scene: &Scene| {
            let version = scene.node(ENTRY).version();
            state(scene).leader > LEADER && version == scene.image().end_offset()
        };
        until_exactly(&me, is_known).await?;
        expect_fenced(&mut me).await?;

        send(&mut me, ENTRY, LARGE_BYTES);
        expect_written(&mut me, end + 2).await
    })
}

/// Creates a topic whose batches go through the bucket, and returns its log end offset.
async fn prepare(me: &mut Actor) -> Checked<i64> {
    zones::enable(me).await?;
    let settings = [
        ("replication.bucket.min.bytes.per.second", "0"),
        ("replication.bucket.window.ms", "200"),
        ("replication.bucket.timeout.ms", "1000"),
    ];
    ensure!(zones::set(me, LEADER, None, &settings).await?, "the relay cannot be configured");
    create(me, &[LEADER, ENTRY, 3], &[(PATH, "bucket")]).await?;
    zones::await_first_transfer(me).await?;
    // Meanwhile every node finds that it may use the bucket.
    me.sleep(2_000).await;
    Ok(replica(&me.scene, LEADER).ok_or("no replica")?.offsets.end)
}

/// Connects to the entry as a client of its zone.
async fn enter_zone(me: &mut Actor) -> Checked {
    me.disconnect();
    me.client_id = zones::client_id("b");
    expect_leader(me, ENTRY, ENTRY).await
}

/// Metadata at node `asked` must name `expected` as the leader.
async fn expect_leader(me: &mut Actor, asked: i32, expected: i32) -> Checked {
    let key = me.scene.partitions()[0];
    let named = Router::new(asked).leader(me, key).await?;
    ensure!(named == Some(expected), "steering: node {asked} names {named:?} instead of {expected}");
    Ok(())
}

/// It keeps the connection to the entry.
async fn switch(me: &mut Actor, path: &'static str) -> Checked {
    ensure!(zones::set(me, ENTRY, Some("t0"), &[(PATH, path)]).await?, "{PATH} is not set to {path}");
    me.sleep(100).await;
    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
    me.sleep(100).await;
    Ok(())
}

fn fail_downloads(me: &Actor, node: i32, fault: Fault) {
    let (until, mode) = (me.now().plus_millis(2_000), FailureMode::RelayDownloads(fault));
    me.scene.bucket.begin(Episode { until, node: Some(node), mode });
}

fn send(me: &mut Actor, to: i32, value_bytes: usize) {
    let batch = me.scene.batch(BatchBuilder::new(), None, Some(&vec![7; value_bytes]));
    let mut request = ProduceRequest { acks: -1, timeout_ms: 2_500, ..requests::produce("", 0, &batch) };
    request.topic_data[0].topic_id = me.scene.partitions()[0].topic;
    me.send(to, 13, &request);
}

/// The error code and base offset of the next response; `None` if there is none.
async fn receive(me: &mut Actor) -> Checked<Option<(i16, i64)>> {
    let Some(reply) = me.receive::<ProduceRequest<'_>>().await? else { return Ok(None) };
    let result = &reply.read().responses[0].partition_responses[0];
    Ok(Some((result.error_code, result.base_offset)))
}

async fn expect_written(me: &mut Actor, offset: i64) -> Checked {
    let result = receive(me).await?;
    ensure!(result == Some((0, offset)), "the batch for offset {offset} gets the code and offset {result:?}");
    Ok(())
}

/// The next Produce must close the connection to the entry.
async fn expect_fenced(me: &mut Actor) -> Checked {
    let deadline = me.now().plus_millis(1_000);
    send(me, ENTRY, SMALL_BYTES);
    let result = receive(me).await?;
    ensure!(result.is_none() && me.now() < deadline, "not fenced: an old connection stays open, and gets {result:?}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::messages::share_fetch::{FetchPartition, FetchTopic, ShareFetchRequest};

    #[test]
    fn a_small_batch_waits_for_an_upload() {
        small_batch_waits_for_an_upload().unwrap();
    }

    #[test]
    fn a_corrupt_download_is_sent_directly() {
        corrupt_download_is_sent_directly().unwrap();
    }

    #[test]
    fn an_entry_reports_a_broken_link() {
        entry_reports_a_broken_link().unwrap();
    }

    #[test]
    fn a_new_route_needs_a_new_connection() {
        new_route_needs_a_new_connection().unwrap();
    }

    #[test]
    fn no_node_steers_a_share_consumer_after_its_first_fetch() {
        let outcome = run(&[Feature::Zones, Feature::ShareGroups], async |mut me| {
            prepare(&mut me).await?;
            enter_zone(&mut me).await?;
            let partitions = vec![FetchPartition { partition_index: 0, acknowledgement_batches: Vec::new() }];
            let request = ShareFetchRequest {
                group_id: Some("queue".into()),
                member_id: Some("worker".into()),
                share_session_epoch: 0,
                max_records: 1,
                batch_size: 1,
                topics: vec![FetchTopic { topic_id: me.scene.partitions()[0].topic, partitions }],
                ..Default::default()
            };
            me.call(ENTRY, 1, &request).await?.ok_or("no response")?;
            me.sleep(500).await;
            for id in me.scene.ids() {
                expect_leader(&mut me, id, LEADER).await?;
            }
            Ok(())
        });
        outcome.unwrap();
    }
}
