//! What becomes of a topology: the topics that are created, a status, or a refusal that leaves no trace.

use super::*;
use crate::group::limits::{STREAMS_TASKS_MAX, SUBTOPOLOGIES_MAX, TOPOLOGY_ENTRIES_MAX};

type Subtopologies = Vec<Subtopology<'static>>;

fn topology(words: &str) -> Subtopologies {
    words.split('|').enumerate().map(|(id, topics)| subtopology(id, topics)).collect()
}

/// With a change to the last subtopology.
fn changed(words: &str, change: impl FnOnce(&mut Subtopology<'static>)) -> Subtopologies {
    let mut all = topology(words);
    change(all.last_mut().unwrap());
    all
}

/// The inputs of the last subtopology are copartitioned, and its first repartition topics have these counts.
fn joined(words: &str, fixed: &[i32]) -> Subtopologies {
    changed(words, |it| {
        it.repartition_source_topics.iter_mut().zip(fixed).for_each(|(topic, count)| topic.partitions = *count);
        it.copartition_groups.push(wire::CopartitionGroup {
            source_topics: (0..it.source_topics.len() as i16).collect(),
            repartition_source_topics: (0..it.repartition_source_topics.len() as i16).collect(),
            ..Default::default()
        });
    })
}

fn join(epoch: i32, subtopologies: Subtopologies) -> Request {
    Request { topology: Some(wire::Topology { epoch, subtopologies }), ..Thread::new("a").request() }
}

/// `t` and `log` have 2 partitions, `u` has 5.
#[track_caller]
fn check_request(request: Request, expected: &str) {
    let mut scene = Scene::for_streams(2);
    scene.add_topic("u", 5);
    let outcome =
        match scene.send_streams(request).and_then(|(ticket, topics)| Ok((scene.streams_reply(ticket)?, topics))) {
            Ok((reply, topics)) => {
                let topics: Vec<_> = topics.iter().map(|it| format!("{}={}", it.name, it.num_partitions)).collect();
                format!("creates [{}] {:?}", topics.join(" "), reply.statuses)
            }
            Err(refused) => {
                assert!(scene.log.is_empty() && scene.coordinator.groups.is_empty());
                format!("{:?}: {}", refused.error, refused.message.unwrap())
            }
        };
    assert!(outcome.contains(expected), "{outcome}");
}

#[track_caller]
fn check(subtopologies: Subtopologies, expected: &str) {
    check_request(join(0, subtopologies), expected);
}

#[test]
fn partition_counts_of_internal_topics() {
    check(topology("t +log"), "creates [] []");
    check(topology("t +t"), "creates [] []");
    check(topology("t u +c >r | <r +d"), "creates [c=5 d=5 r=5]");
    check(topology("<s +c | <r >s | u >r"), "creates [c=5 r=5 s=5]");
    check(topology("t <s >r | <r >s"), "creates [r=2 s=2]");
    check(joined("u >r | t <r +c", &[]), "creates [c=2 r=2]");
    check(joined("t >r | u >s | <r <s", &[]), "creates [r=5 s=5]");
    check(joined("t >r | u >s | <r <s +c", &[3]), "creates [c=3 r=3 s=3]");
    // Kafka's HashMap has "11" before "2".
    check(vec![subtopology(2, "u >r"), subtopology(11, "t >r"), subtopology(3, "<r")], "creates [r=2]");
}

#[test]
fn topics_that_do_not_fit() {
    check(topology("a b c d e t +x"), "Source topics a, b, c and 2 additional topics are missing.");
    check(topology("u +log"), "Existing topic log has different number of partitions: expected 5, found 2");
    check(joined("t u", &[]), "do not have the same number of partitions: [{t=2, u=5}]");
    check(joined("t >r >s | <r <s", &[3, 4]), "[{r=3, s=4}]");
    check(joined("u >r | t <r", &[3]), "[3] of repartition topic [r] doesn't match number of partitions [2]");
}

#[test]
fn invalid_topologies() {
    check(topology("<r >s | <s >r"), "There may be loops");
    check(topology("<r"), "never used as a sink");
    check(topology("+c"), "StreamsInvalidTopology: No source topics");
    check(topology("t +__consumer_offsets"), "Use of Kafka internal topics __consumer_offsets");
    check(topology("t >a/b"), "Topic names a/b are not valid");
    check(joined("t >r | <r", &[-1]), "negative partition count");
    check(changed("t | u", |it| it.subtopology_id = "0".into()), "must be unique");
    check(changed("t +c", |it| it.state_changelog_topics[0].partitions = 2), "must have an undefined partition count");
    check(changed("t", |it| it.source_topic_regex.push(".*".into())), "InvalidRequest: Regular expressions");
    for index in [-1, 1] {
        let group = wire::CopartitionGroup { source_topics: vec![index], ..Default::default() };
        check(changed("t", |it| it.copartition_groups.push(group)), "out of range");
    }
}

#[test]
fn oversized_topologies() {
    let chain = |count: usize| {
        (1..count)
            .map(|id| subtopology(id, &format!("<r{id} >r{}", id - 1)))
            .chain([subtopology(0, &format!("t >r{}", count - 1))])
            .collect()
    };
    check(chain(SUBTOPOLOGIES_MAX), "creates [r1=2 ");
    check(chain(SUBTOPOLOGIES_MAX + 1), "1001 subtopologies");
    check(topology(&"t ".repeat(TOPOLOGY_ENTRIES_MAX)), "20001 topics");
    check(joined("t >r | <r", &[i32::MAX]), "2147483649 tasks");
    check(joined("t >r | <r +a +b +c +d +e +f", &[30_000]), "210002 input and changelog partitions");
    check(changed("t", |it| it.subtopology_id = "x".repeat(101).into()), "101 bytes in a subtopology id");

    for (count, bytes, expected) in [(1, 40_000, "40000 bytes in a string"), (40, 30_000, "max.message.bytes")] {
        let configs = vec![wire::KeyValue { key: "k".into(), value: "v".repeat(bytes).into() }; count];
        check(changed("t +c", |it| it.state_changelog_topics[0].topic_configs = configs), expected);
    }
}

#[test]
fn invalid_requests() {
    let a = Thread::new("a");
    let owned = |count| Some(vec![wire::TaskIds { subtopology_id: "0".into(), partitions: vec![0; count] }]);
    let table = [
        (Request { member_id: " ".into(), ..a.request() }, "MemberId can't be empty"),
        (Request { group_id: "g".repeat(40_000).into(), ..a.request() }, "40000 bytes"),
        (Request { process_id: Some("p".repeat(40_000).into()), ..a.request() }, "40000 bytes"),
        (Request { client_tags: Some(vec![Default::default(); 5_000]), ..a.request() }, "client tags"),
        (
            Request { task_offsets: Some(vec![Default::default(); STREAMS_TASKS_MAX + 1]), ..a.request() },
            "task offsets",
        ),
        (Request { rebalance_timeout_ms: -1, ..a.request() }, "RebalanceTimeoutMs"),
        (Request { standby_tasks: owned(1), ..a.request() }, "StandbyTasks must be empty"),
        (Request { member_epoch: 1, ..a.request() }, "Topology can only"),
        (Request { active_tasks: None, ..a.at_epoch(1) }, "all must be non-null"),
        (Request { active_tasks: owned(STREAMS_TASKS_MAX + 1), ..a.at_epoch(1) }, "32769 tasks"),
        (a.at_epoch(0), "Topology must be non-null"),
        (a.at_epoch(1), "GroupIdNotFound"),
        (a.at_epoch(-2), "InstanceId can't be null"),
        (a.at_epoch(-3), "MemberEpoch is -3"),
    ];
    table.into_iter().for_each(|(request, expected)| check_request(request, expected));
}

#[test]
fn a_group_keeps_its_first_topology() {
    let mut scene = Scene::for_streams(2);
    scene.streams(join(1, topology("t | log"))).unwrap();
    scene.restart();
    assert_eq!(codes(&scene.streams(join(1, topology("t | log").into_iter().rev().collect())).unwrap()), []);
    assert_eq!(scene.streams(join(1, topology("t"))), Err(ErrorCode::InvalidRequest));
    assert_eq!(scene.streams(join(2, topology("t | log"))), Err(ErrorCode::InvalidRequest));
    assert_eq!(codes(&scene.streams(join(0, topology("t"))).unwrap()), [StatusCode::StaleTopology]);
}

#[test]
fn topics_are_requested_once_in_two_heartbeat_intervals() {
    let mut scene = Scene::for_streams(2);
    for (wait_ms, requested) in [(0, 1), (9_999, 0), (1, 1)] {
        scene.wait(wait_ms);
        assert_eq!(scene.send_streams(join(0, topology("t +c"))).unwrap().1.len(), requested);
    }
}

#[test]
fn tasks_count_against_the_memory_of_members() {
    let mut scene = Scene::with(|settings| settings.member_bytes_max = 1 << 20);
    scene.add_topic("t", 1_000);
    let outcomes =
        ["g", "h", "i"].map(|id| scene.streams(Request { group_id: id.into(), ..join(0, topology("t")) }).err());
    assert_eq!(outcomes, [None, None, Some(ErrorCode::GroupMaxSizeReached)]);

    scene.streams(Thread::new("a").at_epoch(-1)).unwrap();
    scene.streams(Request { group_id: "i".into(), ..join(0, topology("t")) }).unwrap();
}

#[test]
fn long_member_ids_count_against_the_memory_of_members() {
    let mut scene = Scene::with(|settings| settings.member_bytes_max = 1 << 20);
    let admitted = (0..100).filter(|n| scene.streams(Thread::new(&format!("{n:x<30000}")).request()).is_ok()).count();
    assert!((1..(1 << 20) / 30_000).contains(&admitted), "{admitted}");
}

#[test]
fn task_offsets_that_do_not_fit_are_dropped_and_the_member_stays() {
    let mut scene = Scene::with(|settings| settings.member_bytes_max = 1 << 20);
    let mut a = Thread::new("a");
    a.beat(&mut scene);

    for (reported, kept) in [(100, 100), (10_000, 0), (100, 100)] {
        let offset = |partition| wire::TaskOffset { subtopology_id: "0".into(), partition, offset: 7 };
        scene.streams(Request { task_offsets: Some((0..reported).map(offset).collect()), ..a.request() }).unwrap();
        assert_eq!(scene.streams_group().members[0].1.offsets.len(), kept);
    }
    assert!(scene.coordinator.cx.memory.used() <= 1 << 20);
}
