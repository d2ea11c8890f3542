//! What tiering makes local storage keep. If this breaks, retention deletes records that the bucket lacks, or a restart
//! brings back deleted ones.
#![allow(clippy::unwrap_used, reason = "a broken set-up fails its test")]

use crate::calls::{Calls, NOW_MS, encoded};
use broker::internal::{EVER_TIERED, REMOTE_STORAGE_URL};
use broker::testing::{Produced, World, ask_offsets, produce, records, settings_with};
use broker::{ConnId, LogId};
use protocol::ErrorCode;
use protocol::messages::DeleteRecordsRequest;
use tiering::request::{Operation, Request, Response};
use tiering::summary::{EpochStart, Summary};

const TIERED: &[(&str, &str)] = &[("remote.storage.enable", "true"), (EVER_TIERED, "true")];

/// The timestamps with which ListOffsets requests the log start offset and the local one.
const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;

/// One partition in leader epoch 0. The offsets 0 and 1 are in a sealed segment, and 2 is in the active one.
struct Rig {
    world: World,
    conn: ConnId,
    log: LogId,
}

impl Rig {
    fn new(configs: &[(&str, &str)]) -> Rig {
        let mut world = World::with(1, 1, settings_with(&[(REMOTE_STORAGE_URL, "file:///bucket")]));
        let topic = world.topic("t", 1, configs);
        let (conn, (_, log)) = (world.connect(0), world.log_of(topic, 0));

        let (sealed, active) = (records(NOW_MS, &["a", "b"]), records(NOW_MS, &["c"]));
        assert_eq!(produce(&mut world, conn, &[("t", 0, &sealed[..])]), [Produced::at(0)]);
        world.brokers[0].store_mut().seal(log);
        world.run();
        assert_eq!(produce(&mut world, conn, &[("t", 0, &active[..])]), [Produced::at(2)]);
        Rig { world, conn, log }
    }

    fn apply_retention(&mut self) {
        self.world.brokers[0].store_mut().apply_retention(self.log);
        self.world.run();
    }

    /// The log start offset and the local one, as a client sees them.
    fn starts(&mut self) -> [i64; 2] {
        [EARLIEST, EARLIEST_LOCAL].map(|timestamp| {
            let (code, _, offset) = ask_offsets(&mut self.world, self.conn, 11, &[("t", 0, timestamp)])[0];
            assert_eq!(code, ErrorCode::None);
            offset
        })
    }

    /// Responds to the pending read of the manifest: it has the sealed segment, written in leader epoch `epoch`.
    fn serve_manifest(&mut self, epoch: i32) {
        let broker = &mut self.world.brokers[0];
        let (ticket, _) = std::iter::from_fn(|| broker.poll_remote_request())
            .find(|(_, request)| matches!(request, Request::Partition(_, Operation::Describe)))
            .unwrap();
        let epochs = vec![EpochStart { epoch, start: 0 }];
        let summary = Summary { sequence: 1, offsets: 0..2, epochs, ..Summary::default() };
        broker.handle_remote_result(ticket, Ok(Response::Summary(summary)), self.world.now);
    }
}

#[test]
fn the_upload_hold_keeps_an_expired_segment_that_is_not_uploaded() {
    for (configs, expected) in [(&[][..], [2, 2]), (TIERED, [0, 0])] {
        let mut rig = Rig::new(configs);
        rig.world.flush_remote_states();
        rig.apply_retention();
        assert_eq!(rig.starts(), expected, "{configs:?}");
    }
}

#[test]
fn a_segment_is_deleted_locally_once_a_manifest_that_matches_the_log_is_in_the_durable_state() {
    for (epoch, expected) in [(0, [0, 2]), (1, [0, 0])] {
        let mut rig = Rig::new(TIERED);
        rig.apply_retention();
        rig.serve_manifest(epoch);
        rig.apply_retention();
        assert_eq!(rig.starts(), [0, 0], "the remote state is not durable yet");

        rig.world.flush_remote_states();
        rig.apply_retention();
        assert_eq!(rig.starts(), expected, "a manifest of epoch {epoch}");
    }
}

#[test]
fn delete_records_waits_for_the_remote_state_which_a_restart_restores() {
    let mut rig = Rig::new(TIERED);
    let seq = rig.world.submit(rig.conn, encoded(2, &requests::delete_records("t", 0, 2)));
    assert_eq!(rig.world.outcome(rig.conn, seq), None);

    rig.world.flush_remote_states();
    let response = rig.world.response::<DeleteRecordsRequest<'_>>(rig.conn, 2, seq).unwrap();
    let partition = &response.topics[0].partitions[0];
    assert_eq!((partition.error_code, partition.low_watermark), (0, 2));

    // The bucket never responds, so only the remote state can have the log start offset.
    rig.world.restart(1);
    rig.conn = rig.world.connect(0);
    assert_eq!(rig.starts(), [2, 2]);
}
