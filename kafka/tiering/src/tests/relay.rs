//! The relay's objects. If this breaks, requests to the bucket multiply, a replica gets wrong bytes, or objects stay for ever.

use super::rig::Rig;
use super::world::{Fault, LATENCY_MS, World};
use crate::bucket::Condition;
use crate::clock::Clock;
use crate::relay::RelayTask::{Collect, Download, Sweep, Upload};
use crate::relay::{
    LIFETIME_MS, Location, OBJECT_BYTES, ObjectId, Piece, RelayReply, RelayTask, SWEEP_AGE_MS, Section, Terms, is_relay,
};
use crate::request::Failure;
use crate::task::{Reply, Task};
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;

const WALL_MS: i64 = 1_000_000;
const WINDOW_MS: u64 = 250;
/// The window of the first object after a pause.
const LINGER_MS: u64 = 50;
const TIMEOUT_MS: u64 = 1000;

/// When a task has ended, counted from the start of its run, and its result.
type Ended = (u64, Result<RelayReply, Failure>);

fn terms() -> Terms {
    Terms {
        cluster_id: "cluster".into(),
        node_id: 1,
        wall_ms: WALL_MS,
        window_ms: WINDOW_MS,
        timeout_ms: TIMEOUT_MS,
        bytes_per_s_min: 0,
        cache_bytes: 64 << 20,
    }
}

/// Two nodes with the same empty bucket.
fn nodes() -> (Rig, Rig) {
    let world = World::default();
    (Rig::unprobed(&world), Rig::unprobed(&world))
}

/// Submits each task after its delay in milliseconds.
fn run_all(rig: &Rig, terms: &Terms, tasks: impl IntoIterator<Item = (u64, RelayTask)>) -> Vec<Ended> {
    let start_ms = rig.world.now_ms();
    let running = tasks.into_iter().map(|(delay_ms, task)| async move {
        rig.world.sleep_until(start_ms + delay_ms).await;
        let result = rig.service.handle_task(Task::Relay(terms.clone(), task)).await.map(|reply| match reply {
            Reply::Relay(reply) => reply,
            _ => panic!("not the relay's reply"),
        });
        (rig.world.now_ms() - start_ms, result)
    });
    rig.world.run(FuturesOrdered::from_iter(running).collect::<Vec<_>>())
}

fn run(rig: &Rig, task: RelayTask) -> Ended {
    run_all(rig, &terms(), [(0, task)]).remove(0)
}

fn upload(value: u8, size_bytes: usize) -> RelayTask {
    Upload(vec![Piece::new(0, vec![value; size_bytes])])
}

fn locations(ended: &Ended) -> Vec<Location> {
    let (_, Ok(RelayReply::Uploaded { locations, .. })) = ended else { panic!("{ended:?}") };
    locations.clone()
}

fn bodies(ended: &Ended) -> Vec<Vec<u8>> {
    let (_, Ok(RelayReply::Downloaded(bodies))) = ended else { panic!("{ended:?}") };
    bodies.iter().map(|body| body.to_vec()).collect()
}

#[test]
fn all_tasks_of_a_window_share_one_put() {
    for count in [2_u8, 6, 200] {
        let (writer, reader) = nodes();
        // The second half begins while the first object is being stored.
        let is_late = |index: u8| index >= count / 2;
        let delay_ms = |index: u8| u64::from(index % 40) + if is_late(index) { LINGER_MS + 1 } else { 0 };
        let ended = run_all(&writer, &terms(), (0..count).map(|index| (delay_ms(index), upload(index, 10))));
        assert_eq!(writer.world.take_calls(), ["put", "put"]);
        for (index, (at_ms, _)) in (0..count).zip(&ended) {
            assert_eq!(*at_ms, LINGER_MS + LATENCY_MS + if is_late(index) { WINDOW_MS } else { 0 });
        }

        let all = Download(ended.iter().flat_map(locations).collect());
        assert_eq!(bodies(&run(&reader, all)), Vec::from_iter((0..count).map(|index| vec![index; 10])));
    }
}

#[test]
fn a_full_object_is_closed_early_and_the_next_waits_for_its_window() {
    let (rig, _) = nodes();
    let ended = run_all(&rig, &terms(), [(0, upload(1, OBJECT_BYTES - 1)), (5, upload(2, 1)), (6, upload(3, 1))]);
    let seen = ended.iter().map(|(at_ms, result)| match result {
        Ok(RelayReply::Uploaded { object_bytes, .. }) => (at_ms - LATENCY_MS, *object_bytes as usize),
        other => panic!("{other:?}"),
    });
    assert_eq!(Vec::from_iter(seen), [(5, OBJECT_BYTES), (5, OBJECT_BYTES), (5 + WINDOW_MS, 1)]);
    assert_eq!(rig.world.take_calls(), ["put", "put"]);
}

#[test]
fn pieces_with_the_same_readers_form_one_section() {
    let (writer, reader) = nodes();
    let pieces = [(9, "aa"), (4, "bbb"), (9, "c")].map(|(readers, text)| Piece::new(readers, text.as_bytes()));
    let found = locations(&run(&writer, Upload(pieces.into())));
    let layout = found.iter().map(|it| (it.section().range(), it.range()));
    assert_eq!(Vec::from_iter(layout), [(3..6, 0..2), (0..3, 0..3), (3..6, 2..3)]);
    assert_eq!(writer.world.store().object(&found[0].section().object.key("cluster")).unwrap(), "bbbaac");

    writer.world.take_calls();
    assert_eq!(bodies(&run(&reader, Download(vec![found[2], found[0]]))), [b"c".to_vec(), b"aa".to_vec()]);
    assert_eq!(reader.world.take_calls(), ["get"]);
}

#[test]
fn downloads_share_one_get_and_a_node_reads_its_own_objects_from_memory() {
    let (writer, reader) = nodes();
    let found = locations(&run(&writer, upload(1, 10)));
    writer.world.take_calls();
    for (rig, get_count) in [(&writer, 0), (&reader, 1)] {
        let tasks = [0, 0, LATENCY_MS - 1, 10 * LATENCY_MS].map(|delay_ms| (delay_ms, Download(found.clone())));
        run_all(rig, &terms(), tasks).iter().for_each(|ended| assert_eq!(bodies(ended), [[1; 10]]));
        assert_eq!(rig.world.take_calls().len(), get_count);
    }
}

#[test]
fn the_cache_keeps_its_limit() {
    let (rig, _) = nodes();
    let small = Terms { cache_bytes: 15, ..terms() };
    let ended = run_all(&rig, &small, [(0, upload(1, 10)), (100, upload(2, 10))]);
    rig.world.take_calls();
    for (index, get_count) in [(1, 0), (0, 1)] {
        assert!(run(&rig, Download(locations(&ended[index]))).1.is_ok());
        assert_eq!(rig.world.take_calls().len(), get_count);
    }
}

#[test]
fn a_failed_download_is_neither_retried_nor_cached() {
    for (fault, at_ms, cause) in [
        (Fault::FlipBit, LATENCY_MS, "fails its checksum"),
        (Fault::Short, LATENCY_MS, "fails its checksum"),
        (Fault::Error, LATENCY_MS, "503"),
        (Fault::Refuse, LATENCY_MS, "403"),
        (Fault::Hang, TIMEOUT_MS, "no response within 1 s"),
    ] {
        let (writer, reader) = nodes();
        let found = locations(&run(&writer, upload(1, 10)));
        reader.world.inject("get", &[fault]);
        let (ended_ms, result) = run(&reader, Download(found.clone()));
        let message = result.unwrap_err().to_string();
        assert!(ended_ms == at_ms && message.contains(cause), "{fault:?}: {message} after {ended_ms} ms");
        assert_eq!(reader.world.take_calls(), ["put", "get"]);
        assert_eq!(bodies(&run(&reader, Download(found))), [[1; 10]]);
    }
}

#[test]
fn a_missing_object_names_its_writer() {
    let found = locations(&run(&nodes().0, upload(1, 10)));
    let message = run(&nodes().0, Download(found)).1.unwrap_err().to_string();
    assert!(message.contains("is missing: check that this broker and broker 1 have the same bucket"), "{message}");
}

#[test]
fn a_failed_put_fails_all_its_tasks_and_leaves_no_object() {
    for (fault, after_ms) in [(Fault::Error, LATENCY_MS), (Fault::LoseResponse, LATENCY_MS), (Fault::Hang, TIMEOUT_MS)]
    {
        let (rig, _) = nodes();
        rig.world.inject("put", &[fault]);
        for (at_ms, result) in run_all(&rig, &terms(), [(0, upload(1, 10)), (1, upload(2, 10))]) {
            assert!(matches!(result, Err(Failure::Unavailable(_))), "{fault:?}: {result:?}");
            assert_eq!(at_ms, LINGER_MS + after_ms);
        }

        run_all(&rig, &terms(), [(LIFETIME_MS, Collect)]);
        assert_eq!(rig.world.take_calls(), ["put", "delete"]);
        assert!(rig.keys("").is_empty());
    }
}

#[test]
fn nothing_is_uploaded_below_the_minimum_rate() {
    let (rig, _) = nodes();
    let tasks = [(0, 999), (10, 1), (1500, 1), (2500, 1), (3000, 1000), (5000, 999)];
    let tasks = tasks.map(|(delay_ms, size_bytes)| (delay_ms, upload(1, size_bytes)));
    let ended = run_all(&rig, &Terms { bytes_per_s_min: 1000, ..terms() }, tasks);
    let declined = ended.iter().map(|(_, result)| matches!(result, Ok(RelayReply::TooLittle)));
    assert_eq!(Vec::from_iter(declined), [true, false, false, true, false, true]);
    assert_eq!(rig.world.take_calls(), ["put"; 3]);
}

#[test]
fn a_node_deletes_each_of_its_objects_at_its_age() {
    let (rig, _) = nodes();
    run_all(&rig, &terms(), [(0, upload(1, 10)), (5000, upload(2, 10))]);
    let first_ms = LINGER_MS + LIFETIME_MS;
    for (at_ms, object_count) in [(first_ms - 1, 2), (first_ms, 1), (first_ms + 5000, 0)] {
        let (_, result) = run_all(&rig, &terms(), [(at_ms - rig.world.now_ms(), Collect)]).remove(0);
        let Ok(RelayReply::Collected { has_more }) = result else { panic!("{result:?}") };
        assert_eq!((rig.keys("").len(), has_more), (object_count, object_count > 0));
    }
}

#[test]
fn a_sweep_deletes_only_old_objects_of_its_cluster() {
    let (rig, _) = nodes();
    let key =
        |cluster_id, age_ms: i64| ObjectId { created_ms: WALL_MS - age_ms, node_id: 2, random: 3 }.key(cluster_id);
    let limit_ms = SWEEP_AGE_MS as i64;
    let keys = [
        (key("cluster", 0), true),
        (key("cluster", limit_ms), true),
        (key("cluster", limit_ms + 1), false),
        (key("cluster", -limit_ms - 1), false),
        (key("other", limit_ms + 1), true),
        ("cluster/relay/notes".to_owned(), true),
    ];
    for (key, _) in &keys {
        rig.world.store().put_now(key, "x".into(), &Condition::None).unwrap();
    }

    assert!(run(&rig, Sweep).1.is_ok());
    for (key, stays) in &keys {
        assert_eq!(rig.world.store().object(key).is_some(), *stays, "{key}");
    }
}

#[test]
fn a_key_has_one_spelling() {
    let (object, key) = (ObjectId { created_ms: 12, node_id: 3, random: 0xab }, "c/relay/12-3-00000000000000ab");
    assert_eq!((object.key("c"), ObjectId::parse("c", key)), (key.to_owned(), Some(object)));
    let early = ObjectId { created_ms: -1, ..object };
    assert_eq!(ObjectId::parse("c", &early.key("c")), Some(early));
    for other in ["", "c/relay/", "c/relay/12-3-ab", "c/relay/012-3-00000000000000ab", "d/relay/12-3-00000000000000ab"]
    {
        assert_eq!(ObjectId::parse("c", other), None, "{other}");
    }
    assert_eq!(
        [key, "c/relay/", "c/relay", "c/t-relay/x", "c/relay/0/x"].map(is_relay),
        [true, true, false, false, false]
    );
}

#[test]
fn a_location_has_these_bytes_and_lies_within_its_section() {
    let object = ObjectId { created_ms: 0x0102, node_id: 3, random: 4 };
    let section = Section { object, position: 5, size_bytes: 16, checksum: 0x0a0b_0c0d };
    let (location, mut bytes) = (Location::new(section, 7, 9).unwrap(), Vec::new());
    location.encode(&mut bytes);
    let words: [u32; 10] = [0, 0x0102, 3, 0, 4, 5, 16, 0x0a0b_0c0d, 7, 9];
    assert_eq!(bytes, words.map(u32::to_be_bytes).concat());
    assert_eq!(Location::decode(&bytes), Some(location));

    assert_eq!([Location::decode(&bytes[1..]), Location::decode(&bytes.repeat(2))], [None, None]);
    // A section above the limit, a piece beyond its section, an overflow, and an empty piece.
    for (index, value) in [(6, (40 << 20) + 1), (8, 8), (8, u32::MAX), (9, 0)] {
        let mut words = words;
        words[index] = value;
        assert_eq!(Location::decode(&words.map(u32::to_be_bytes).concat()), None, "{value} in word {index}");
    }
}
