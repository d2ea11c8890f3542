//! Topic deletions that a crash interrupted: the metadata remembers them beyond the next snapshot. If this breaks,
//! deleted topics reappear, their logs are never removed, or startup removes logs that were not deleted.

#![expect(clippy::unwrap_used, reason = "a failure in a helper should fail its test")]

use crate::calls::Calls;
use broker::config::resource::ResourceType;
use broker::controller::plan::{FoundTopic, TakeOver};
use broker::metadata::record;
use broker::settings::BrokerSettings;
use broker::testing::{World, settings_with};
use protocol::Uuid;

const SHARDS: u16 = 3;

fn create(world: &mut World, name: &str) -> Uuid {
    let conn = world.connect(0);
    world.call(conn, 7, &requests::create_topic(name, 5, 1, &[]));
    world.brokers[0].image().topic(name).unwrap().id
}

/// Deletes a topic but leaves its logs in place, as an immediate crash would.
fn delete_and_crash(world: &mut World, name: &str) {
    let conn = world.connect(0);
    world.brokers.iter_mut().for_each(|broker| broker.store_mut().keeps_names = true);
    world.call(conn, 5, &requests::delete_topic(name));
    assert!(world.brokers[0].image().topic(name).is_none());
    world.restart_from_metadata(SHARDS);
}

/// The number of partition logs on all shards.
fn logs(world: &World) -> usize {
    world.brokers.iter().map(|broker| broker.store().log_count()).sum()
}

fn take_over(world: &mut World, found: Vec<FoundTopic>) -> Vec<Uuid> {
    let taken = world.brokers[0].take_over(&TakeOver { topics: found, ..TakeOver::default() }, None);
    world.run();
    taken
}

#[test]
fn logs_of_a_deleted_topic_are_removed_at_the_next_start() {
    for seed in 0..20 {
        let mut world = World::new(SHARDS, seed).started();
        let id = create(&mut world, "a");
        create(&mut world, "b");
        delete_and_crash(&mut world, "a");
        assert_eq!(logs(&world), 5, "those of b");
        // No checkpoint lists the logs, so they look like another broker's.
        let found = FoundTopic { name: "a".to_owned(), id, leader_epochs: vec![Some(0); 5] };
        assert_eq!(take_over(&mut world, vec![found]), []);
        assert!(world.brokers[0].image().topic("a").is_none());
        create(&mut world, "a");
        assert_eq!(logs(&world), 10);
    }
}

#[test]
fn a_deletion_is_remembered_until_the_second_snapshot() {
    let mut world = World::new(SHARDS, 1).started();
    let id = create(&mut world, "a");
    world.brokers[1].store_mut().keeps_names = true;
    world.change(&[record::remove_topic(id)]);

    // The restart can learn of the deletion only from the snapshot.
    world.stop();
    (world.metadata.log, world.metadata.log_start) = (Vec::new(), world.brokers[0].image().end_offset());
    world.restart_from_metadata(SHARDS);
    assert_eq!(logs(&world), 0);

    let filler = vec![record::config(ResourceType::Group, "g", "key", Some(&"x".repeat(30_000))); 40];
    for is_remembered in [true, false] {
        world.change(&filler);
        assert_eq!(world.brokers[0].image().was_deleted(id), is_remembered);
    }
}

#[test]
fn frequent_snapshots_do_not_shorten_that_on_a_single_node() {
    let settings = settings_with(&[("metadata.log.max.record.bytes.between.snapshots", "1")]);
    let mut world = World::with(SHARDS, 1, settings).started();
    let id = create(&mut world, "a");
    world.change(&[record::remove_topic(id)]);
    for name in ["b", "c", "d"] {
        create(&mut world, name);
        let newest = world.metadata.snapshot.as_ref().map(|(id, _)| id.offset);
        assert_eq!(newest, Some(world.brokers[0].image().end_offset()));
    }
    assert!(world.brokers[0].image().was_deleted(id));
}

/// Otherwise the snapshots of a node with short runs grow with every topic that it has ever deleted.
#[test]
fn a_deletion_of_an_earlier_run_is_forgotten_after_a_minute() {
    let mut world = World::new(SHARDS, 1).started();
    let id = create(&mut world, "a");
    world.change(&[record::remove_topic(id)]);
    for (run_ms, is_remembered) in [(0, true), (50_000, true), (70_000, false)] {
        world.advance(run_ms);
        world.stop();
        world.restart_from_metadata(SHARDS);
        assert_eq!(world.brokers[0].image().was_deleted(id), is_remembered, "after {run_ms} ms");
    }
}

/// A log with a topic id that the metadata never had is not deleted. If it conflicts with another topic, it is moved
/// aside.
#[test]
fn logs_of_unknown_topics_are_not_deleted() {
    let mut world = World::new(SHARDS, 3).started();
    create(&mut world, "a");
    // This is another broker's metadata, which has none of the first broker's topic ids.
    let mut other = World::with(SHARDS, 4, BrokerSettings { incarnation: 9, ..BrokerSettings::default() }).started();
    create(&mut other, "a");
    let foreign = world.brokers[1].store().clone();
    other.brokers[1].store_mut().receive(&foreign);
    let before = logs(&other);
    other.restart_from_metadata(SHARDS);
    assert_eq!(logs(&other), 5, "{before} before: those in the way of a are put aside");
}
