//! Races of a transaction in the first protocol. Its coordinator, the leader of `t0-0` and its follower are three
//! different nodes.

use super::steps::{await_coordinator, create, replica, run, state, until_exactly};
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure, name_of};
use crate::scene::Scene;
use broker::metadata::CoordinatorType;
use protocol::ErrorCode;
use protocol::batch::BatchBuilder;
use protocol::messages::fetch::FetchRequest;
use protocol::messages::produce::ProduceRequest;
use protocol::messages::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};
use requests::Transactional;

const ID: &str = "txn";

/// The batch would begin a transaction that no marker ends.
pub(crate) fn marker_overtakes_a_verification() -> Checked {
    run(&[], async |mut me| {
        // A first transaction opens the connections between the nodes.
        let (first, leader) = open(&mut me).await?;
        first.end(&mut me).await?;
        let second = Transaction::begin(&mut me, first.coordinator).await?;

        let [from, to] = [second.coordinator, leader].map(|id| me.scene.node(id).machine.clone());
        from.link(&to, |link| link.latency_ns = 400_000_000..400_000_001);
        second.send_batch(&mut me, leader);
        me.sleep(30).await;
        from.link(&to, |link| link.latency_ns = 50_000..250_000);
        Actor::spawn(&me.scene, "the committer", async move |mut me| second.end(&mut me).await.map(drop));
        me.sleep(2_000).await;

        let offsets = stable_offset_and_end(&mut me, leader).await?;
        ensure!(
            offsets == (3, 3),
            "hanging: {offsets:?} are the stable offset and the end after a batch and two markers"
        );
        Ok(())
    })
}

/// A producer treats PRODUCER_FENCED as fatal, so that must not come from outdated state.
pub(crate) fn deposed_coordinator_fences_no_producer() -> Checked {
    run(&[], async |mut me| {
        let (first, _) = open(&mut me).await?;
        let old = first.coordinator;
        let coordinator =
            |scene: &Scene| CoordinatorType::Transactions.partition_for(&scene.image(), ID).map_or(-1, |it| it.leader);
        change_links(&me, old, |link| link.is_cut = true);
        until_exactly(&me, |scene| ![old, -1].contains(&coordinator(scene))).await?;

        let new = coordinator(&me.scene);
        let second = Transaction::begin(&mut me, new).await?;
        let code = Transaction { coordinator: old, ..second }.end(&mut me).await?;
        ensure!(code.is_retriable(), "refused: a deposed coordinator responds with {code}");
        Ok(())
    })
}

pub(crate) fn truncated_marker_reopens_its_transaction() -> Checked {
    run(&[], async |mut me| {
        let (Transaction { producer_id, producer_epoch, .. }, old) = open(&mut me).await?;
        change_links(&me, old, |link| link.is_cut = true);

        // The script acts as a coordinator that reaches the old leader, but not the new one.
        let topics = vec![WritableTxnMarkerTopic { name: "t0".into(), partition_indexes: vec![0] }];
        let marker =
            WritableTxnMarker { producer_id, producer_epoch, transaction_result: true, topics, ..Default::default() };
        me.send(old, 1, &WriteTxnMarkersRequest { markers: vec![marker] });
        until_exactly(&me, |scene| replica(scene, old).is_some_and(|it| it.offsets.end == 2)).await?;
        me.disconnect();

        until_exactly(&me, |scene| state(scene).leader != old).await?;
        me.sleep(500).await;
        change_links(&me, old, |link| link.is_cut = false);
        me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;

        let offsets = stable_offset_and_end(&mut me, old).await?;
        ensure!(offsets == (0, 1), "dirty read: {offsets:?} are the stable offset and the end of an open transaction");
        Ok(())
    })
}

/// Returns a transaction with one replicated batch, and the partition's leader.
async fn open(me: &mut Actor) -> Checked<(Transaction, i32)> {
    let coordinator = await_coordinator(me, ID, 1).await?;
    let leader = coordinator % 3 + 1;
    create(me, &[leader, leader % 3 + 1], &[]).await?;

    let transaction = Transaction::begin(me, coordinator).await?;
    transaction.send_batch(me, leader);
    let reply = me.receive::<ProduceRequest<'_>>().await?.ok_or("no response")?;
    let code = reply.read().responses[0].partition_responses[0].error_code;
    ensure!(code == 0, "the first batch gets {}", name_of(code));
    Ok((transaction, leader))
}

#[derive(Clone, Copy)]
struct Transaction {
    coordinator: i32,
    producer_id: i64,
    producer_epoch: i16,
}

impl Transaction {
    /// Gets a new epoch, and adds the partition.
    async fn begin(me: &mut Actor, coordinator: i32) -> Checked<Transaction> {
        let request = requests::init_producer_id(ID, 60_000);
        let deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
        let (producer_id, producer_epoch) = loop {
            let reply = me.call(coordinator, 4, &request).await?.ok_or("no response")?;
            let response = reply.read();
            if me.succeeded(response.error_code)? {
                break (response.producer_id, response.producer_epoch);
            }
            ensure!(me.now() < deadline, "stuck: {response:?}");
            me.sleep(20).await;
        };

        let request = Transactional(ID, (producer_id, producer_epoch)).add_partitions(&[("t0", &[0])]);
        me.call(coordinator, 3, &request).await?.ok_or("no response")?;
        Ok(Transaction { coordinator, producer_id, producer_epoch })
    }

    fn send_batch(self, me: &mut Actor, leader: i32) {
        let builder = BatchBuilder::new().producer(self.producer_id, self.producer_epoch, 0).transactional();
        let batch = me.scene.batch(builder, None, Some(b"v"));

        let request = requests::produce("t0", 0, &batch);
        me.send(leader, 11, &ProduceRequest { transactional_id: Some(ID.into()), timeout_ms: 2_000, ..request });
    }

    /// Commits. A lost connection counts as a timeout.
    async fn end(self, me: &mut Actor) -> Checked<ErrorCode> {
        let Transaction { coordinator, producer_id, producer_epoch } = self;
        let request = Transactional(ID, (producer_id, producer_epoch)).end(true);
        let Some(reply) = me.call(coordinator, 4, &request).await? else { return Ok(ErrorCode::RequestTimedOut) };
        Ok(reply.read().error_code.try_into().unwrap_or(ErrorCode::UnknownServerError))
    }
}

async fn stable_offset_and_end(me: &mut Actor, id: i32) -> Checked<(i64, i64)> {
    let request = FetchRequest { isolation_level: 1, ..requests::fetch_many([("t0", 0, 0)], 0) };
    me.disconnect();
    let reply = me.call(id, 12, &request).await?.ok_or("no response")?;
    let partition = &reply.read().responses[0].partitions[0];
    Ok((partition.last_stable_offset, partition.high_watermark))
}

/// Changes both directions between node `id` and each other node.
fn change_links(me: &Actor, id: i32, change: fn(&mut engine::io::sim::SimLink)) {
    for other in me.scene.ids().into_iter().filter(|other| *other != id) {
        me.scene.change_link([id, other], change);
    }
}
