//! The metadata log and its snapshots: startup loads the newest snapshot and replays the rest. If this breaks, startup
//! reads the cluster's whole history, or a crash between a snapshot and its log makes topics appear or vanish.

use crate::calls::{Calls, encoded};
use broker::controller::limits::SNAPSHOT_EVERY_BYTES;
use broker::testing::World;
use protocol::ErrorCode;
use protocol::batch::iter_batches;
use protocol::messages::update_features::FeatureUpdateKey;
use protocol::messages::{ApiVersionsRequest, CreateTopicsRequest, UpdateFeaturesRequest};

const SHARDS: u16 = 2;

fn started() -> World {
    World::new(SHARDS, 3).started()
}

fn create(world: &mut World, name: &str, partitions: i32) {
    let conn = world.connect(0);
    let request = CreateTopicsRequest { timeout_ms: 1000, ..requests::create_topic(name, partitions, 1, &[]) };
    world.submit(conn, encoded(7, &request));
}

/// Removes the batches that the snapshot covers.
fn lose_covered(world: &mut World) {
    let end = snapshot_end(world);
    let rest = iter_batches(&world.metadata.log).flatten().filter(|batch| batch.base_offset() >= end);
    (world.metadata.log, world.metadata.log_start) = (rest.flat_map(|batch| batch.bytes().to_vec()).collect(), end);
}

/// The end offset of the stored snapshot, or 0 if there is none.
fn snapshot_end(world: &World) -> i64 {
    world.metadata.snapshot.as_ref().map_or(0, |(id, _)| id.offset)
}

fn stop_and_start(world: &mut World) {
    world.stop();
    world.restart_from_metadata(SHARDS);
}

/// The topic names and the image version, which must be the same on both shards.
fn contents(world: &World) -> (Vec<String>, i64) {
    let of = |shard: usize| {
        let image = world.brokers[shard].image();
        (image.topics().map(|topic| topic.name.to_string()).collect(), image.end_offset())
    };
    assert_eq!(of(0), of(1));
    of(0)
}

#[test]
fn an_upgrade_of_kraft_version_is_reported_and_survives_restarts() {
    let update = |world: &mut World, max_version_level, upgrade_type, validate_only| {
        let feature = "kraft.version".into();
        let feature_updates = vec![FeatureUpdateKey { feature, max_version_level, upgrade_type, ..Default::default() }];
        let conn = world.connect(0);
        world.call(conn, 2, &UpdateFeaturesRequest { feature_updates, validate_only, ..Default::default() }).error_code
    };
    let levels = |world: &mut World| {
        let request = ApiVersionsRequest { client_software_name: "test".into(), client_software_version: "1".into() };
        [0, 1].map(|shard| {
            let conn = world.connect(shard);
            let features = world.call(conn, 4, &request).finalized_features;
            features.iter().find(|it| it.name == "kraft.version").map_or(0, |it| it.max_version_level)
        })
    };

    let mut world = started();
    assert_eq!((update(&mut world, 1, 1, true), levels(&mut world)), (0, [0, 0]), "a dry run");
    assert_eq!((update(&mut world, 1, 1, false), levels(&mut world)), (0, [1, 1]));
    assert_eq!(update(&mut world, 0, 2, false), ErrorCode::InvalidUpdateVersion.code(), "it never falls");

    world.restart_from_metadata(SHARDS);
    assert_eq!(levels(&mut world), [1, 1], "from the log");
    stop_and_start(&mut world);
    assert!(snapshot_end(&world) > 0);
    assert_eq!(levels(&mut world), [1, 1], "from a snapshot");
}

#[test]
fn a_clean_start_replays_nothing() {
    let mut world = started();
    for name in ["a", "b", "c"] {
        create(&mut world, name, 3);
    }
    let before = contents(&world);
    world.stop();
    assert_eq!(snapshot_end(&world), before.1);
    lose_covered(&mut world);
    world.restart_from_metadata(SHARDS);
    assert_eq!(contents(&world), (before.0, before.1 + 1), "only the election is new");
    create(&mut world, "d", 1);
    assert_eq!(contents(&world).0, ["a", "b", "c", "d"]);
    stop_and_start(&mut world);
    assert_eq!(contents(&world).0, ["a", "b", "c", "d"]);
}

#[test]
fn a_crash_replays_what_followed_the_snapshot() {
    let mut world = started();
    create(&mut world, "a", 3);
    stop_and_start(&mut world);
    let covered = snapshot_end(&world);
    create(&mut world, "b", 2);
    let before = contents(&world);
    assert!(before.1 > covered);
    lose_covered(&mut world);
    world.restart_from_metadata(SHARDS);
    assert_eq!(contents(&world), (before.0, before.1 + 1), "only the election is new");
}

#[test]
fn many_changes_trigger_a_snapshot() {
    let mut world = started();
    let mut created = 0;
    while snapshot_end(&world) == 0 {
        assert!(created < 40, "1 MiB of changes and no snapshot");
        create(&mut world, &format!("t{created:02}"), 1000);
        created += 1;
    }
    let written = world.metadata.log.len();
    assert!((SNAPSHOT_EVERY_BYTES..SNAPSHOT_EVERY_BYTES + 100_000).contains(&written), "{written} bytes");
    let (before, covered) = (contents(&world), snapshot_end(&world));
    lose_covered(&mut world);
    world.restart_from_metadata(SHARDS);
    assert_eq!(contents(&world), (before.0, before.1 + 1), "only the election is new");
    create(&mut world, "one.more", 1);
    assert_eq!(snapshot_end(&world), covered, "the next one has to be earned again");
}

#[test]
fn a_snapshot_contains_only_durable_changes() {
    let mut world = started();
    create(&mut world, "durable", 1);
    let before = contents(&world);
    world.flushes = false;
    create(&mut world, "lost", 1);
    world.stop();
    assert_eq!(snapshot_end(&world), before.1);
    world.flushes = true;
    world.restart_from_metadata(SHARDS);
    assert_eq!(contents(&world), (before.0, before.1 + 1), "only the election is new");
    create(&mut world, "next", 1);
    stop_and_start(&mut world);
    assert_eq!(contents(&world).0, ["durable", "next"]);
}

#[test]
fn a_broker_that_is_not_ready_writes_no_snapshot() {
    let mut world = World::new(SHARDS, 3);
    let now = world.now;
    world.flushes = false;
    world.brokers.iter_mut().for_each(|broker| broker.start(now));
    world.stop();
    assert_eq!(snapshot_end(&world), 0);
}
