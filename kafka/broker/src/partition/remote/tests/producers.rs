//! A leader that has lost its producer snapshot, and has the batches below offset 8 only in the bucket.

use super::{Rig, manifest};
use crate::io::Offset;
use crate::partition::producers::{Producers, snapshot};
use crate::testing::produce;
use protocol::ErrorCode;
use protocol::batch::BatchBuilder;
use tiering::request::{Operation, Request, Response, Resumed};

impl Rig {
    /// Producer 7 has written offsets 6 and 7. Returns the state that their extent has.
    fn without_snapshot() -> (Rig, Vec<u8>) {
        let mut rig = Rig::new();
        assert_eq!([rig.send(7, 0), rig.send(7, 1)], [(ErrorCode::None, 6), (ErrorCode::None, 7)]);
        let uploaded = snapshot::encode(&rig.partition().producers);
        assert_eq!(rig.send(-1, -1), (ErrorCode::None, 8));
        rig.delete_locally(8);

        let partitions = &mut rig.world.brokers[0].partitions;
        let partition = partitions.table.get_mut(&rig.key).unwrap();
        partition.producers.replace(Producers::default());
        partition.snapshots.handle_recovery(None, Offset(8));
        partitions.with_tiering(|tiering| tiering.check_producers(rig.key));
        (rig, uploaded)
    }

    fn send(&mut self, producer_id: i64, sequence: i32) -> (ErrorCode, i64) {
        let mut batch = BatchBuilder::new().producer(producer_id, if producer_id < 0 { -1 } else { 0 }, sequence);
        batch.append(self.world.now.wall_ms, None, Some(b"value"), &[]);
        let conn = self.world.connect(0);
        let part = produce(&mut self.world, conn, &[("t", 0, &batch.build()[..])]).remove(0);
        (part.code, part.base_offset)
    }
}

#[test]
fn a_retry_waits_for_the_producer_state_in_the_bucket() {
    let (mut rig, producers) = Rig::without_snapshot();
    assert_eq!(rig.send(7, 1).0, ErrorCode::NotEnoughReplicas);
    assert_eq!(rig.send(-1, -1), (ErrorCode::None, 9));

    assert_eq!(rig.describe(&manifest(0, 8)), 1);
    let broker = &mut rig.world.brokers[0];
    let (ticket, _) = std::iter::from_fn(|| broker.poll_remote_request())
        .find(|(_, request)| matches!(request, Request::Partition(_, Operation::FindFollowerStart { .. })))
        .unwrap();
    let resumed = Resumed { summary: manifest(0, 8).unwrap(), offset: 8, producers };
    broker.handle_remote_result(ticket, Ok(Response::Resumed(resumed)), rig.world.now);

    // This batch was in flight behind the refused one. A fatal error would make its producer renumber both.
    assert_eq!(rig.send(7, 3).0, ErrorCode::NotLeaderOrFollower);
    assert_eq!([rig.send(7, 1), rig.send(7, 2)], [(ErrorCode::None, 7), (ErrorCode::None, 10)]);
}

#[test]
fn an_outage_holds_unknown_producers_back_for_five_minutes() {
    let (mut rig, _) = Rig::without_snapshot();
    rig.world.now.mono_ms += 290_000;
    assert_eq!(rig.send(8, 0).0, ErrorCode::NotEnoughReplicas);
    rig.world.now.mono_ms += 10_000;
    assert_eq!(rig.send(8, 0), (ErrorCode::None, 9));
}
