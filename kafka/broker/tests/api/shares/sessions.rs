//! Share sessions, and what is refused before a share partition sees it.

use super::queue::*;
use crate::calls::{alter_quota, create_acl};
use broker::Control;
use broker::metadata::record;
use protocol::messages::create_acls::CreateAclsRequest;
use protocol::messages::share_fetch::{FetchPartition, ForgottenTopic};
use security::acl::{Operation, Permission, Resource};

#[test]
fn each_request_advances_the_epoch_by_one_on_any_connection() {
    each_queue(|q| {
        let [a, other] = &mut q.members();
        assert_eq!(q.ack(&mut a.clone(), &[]), Err(ErrorCode::InvalidShareSessionEpoch));
        q.produce(0, &[1, 1]);
        q.fetch(a, 1);
        assert_eq!(acquired(&q.fetch_with(a, piggyback(0, 0, ACCEPT)), 0), [(1, 1, 1)]);
        for epoch in [1, 3, -2] {
            assert_eq!(q.ack(&mut Member { epoch, ..a.clone() }, &[]), Err(ErrorCode::InvalidShareSessionEpoch));
        }
        a.conn = other.conn;
        q.ack(a, &[(1, 1, &[ACCEPT])]).unwrap();
        assert_eq!(q.stored(0), (2, 0));
    });
}

/// KAFKA-17396.
#[test]
fn the_final_epoch_acknowledges_and_then_releases() {
    each_queue(|q| {
        let [a, b] = &mut q.members();
        q.produce(0, &[4]);
        q.fetch(a, 4);
        a.epoch = -1;
        assert_eq!(acquired(&q.fetch_with(a, piggyback(0, 1, ACCEPT)), 0), []);
        assert_eq!(q.fetch(b, 4), [(2, 3, 2)]);
        a.epoch = -1;
        assert_eq!(q.ack(a, &[]), Err(ErrorCode::ShareSessionNotFound));
    });
}

#[test]
fn a_forgotten_partition_is_not_fetched() {
    each_queue(|q| {
        let ([a], topic_id) = (&mut q.members(), q.topic);
        q.fetch(a, 1);
        (0..2).for_each(|partition| q.produce(partition, &[1]));
        let forgotten = vec![ForgottenTopic { topic_id, partitions: vec![0] }];
        let response = q.fetch_with(a, |it| (it.topics, it.forgotten_topics_data) = (Vec::new(), forgotten));
        assert_eq!([0, 1].map(|partition| acquired(&response, partition)), [vec![], vec![(0, 0, 1)]]);
    });
}

#[test]
fn the_session_limit_holds_for_all_shards_together() {
    each_queue_with(&[("group.share.max.share.sessions", "2")], |q| {
        let [a, b, c] = &mut q.members();
        q.fetch(a, 1);
        q.fetch(b, 1);
        let refused = q.send_fetch(&mut c.clone(), |_| {});
        assert_eq!(q.fetched(refused), None);
        q.rig.world.advance(WAIT_MS);
        assert_eq!(
            result_of(q.response::<Fetch>(refused).unwrap().error_code),
            Err(ErrorCode::ShareSessionLimitReached)
        );
        q.close(a);
        q.fetch(c, 1);
    });
}

#[test]
fn malformed_requests_leave_no_session() {
    let invalid: [fn(&mut Fetch); 7] = [
        |it| it.group_id = None,
        |it| it.group_id = Some("g".repeat(1 << 15).into()),
        |it| it.member_id = Some("".into()),
        |it| it.member_id = Some("x".repeat(37).into()),
        |it| it.is_renew_ack = true,
        |it| it.share_acquire_mode = 2,
        |it| it.topics[0].partitions.resize(100_001, FetchPartition::default()),
    ];
    each_queue(|q| {
        let [a] = q.members();
        let error =
            |q: &mut Queue<'_>, adjust: fn(&mut Fetch)| result_of(q.fetch_with(&mut a.clone(), adjust).error_code);
        invalid.into_iter().for_each(|adjust| assert_eq!(error(q, adjust), Err(ErrorCode::InvalidRequest)));
        let unknown = |it: &mut Fetch| {
            it.topics[0]
                .partitions
                .extend((2..600).map(|partition_index| FetchPartition { partition_index, ..Default::default() }));
        };
        assert_eq!(error(q, unknown), Err(ErrorCode::ShareSessionLimitReached));

        q.rig.world.change(&[record::feature("share.version", 0)]);
        assert_eq!((error(q, |_| {}), q.count(|it| it.sessions)), (Err(ErrorCode::UnsupportedVersion), 0));
    });
}

#[test]
fn an_open_session_needs_read_on_its_topic_and_group() {
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let deny = |q: &mut Queue<'_>, resource: Resource, name: &str| {
        let rules = [(Operation::All, Permission::Allow), (Operation::Read, Permission::Deny)];
        let requests = rules.map(|(operation, permission)| create_acl(permission, "User:*", operation, resource, name));
        let creations = requests.into_iter().flat_map(|request| request.creations).collect();
        q.rig.ask(3, &CreateAclsRequest { creations });
    };
    each_queue_with(&[authorizer, ("allow.everyone.if.no.acl.found", "true")], |q| {
        let [a] = &mut q.members();
        q.produce(0, &[1, 1]);
        assert_eq!(q.fetch(a, 1), [(0, 0, 1)]);

        deny(q, Resource::Topic, "t");
        let response = q.fetch_with(a, |it| it.topics.clear());
        assert_eq!(result_of(response.responses[0].partitions[0].error_code), Err(ErrorCode::TopicAuthorizationFailed));
        assert_eq!(q.ack(a, &[(0, 0, &[ACCEPT])]), Err(ErrorCode::TopicAuthorizationFailed));
        deny(q, Resource::Group, "g");
        assert_eq!(result_of(q.fetch_with(a, |_| {}).error_code), Err(ErrorCode::GroupAuthorizationFailed));
        assert_eq!(q.ack(a, &[]), Err(ErrorCode::GroupAuthorizationFailed));
    });
}

#[test]
fn fetched_bytes_count_against_the_consumer_quota() {
    each_queue(|q| {
        q.rig.ask(1, &alter_quota(&[("user", None)], "consumer_byte_rate", 50.0));
        q.produce(0, &[100, 100]);

        let [a] = &mut q.members();
        let response = q.fetch_with(a, |_| {});
        assert!(response.throttle_time_ms > 0 && acquired(&response, 0).iter().all(|it| it.1 < 100));
        assert!(q.rig.world.controls.contains(&(a.conn, Control::Mute(true))));
    });
}

#[test]
fn sessions_have_a_memory_limit() {
    each_queue_with(&[("fetch.sessions.bytes.max", "1048576")], |q| {
        let open = |q: &mut Queue<'_>| {
            let [mut member] = q.members();
            let more = (2..400).map(|partition_index| FetchPartition { partition_index, ..Default::default() });
            result_of(q.fetch_with(&mut member, |it| it.topics[0].partitions.extend(more)).error_code)
        };
        assert_eq!(open(q), Ok(()));
        assert_eq!((0..20).find_map(|_| open(q).err()), Some(ErrorCode::ShareSessionLimitReached));
    });
}

#[test]
fn share_partitions_in_use_have_a_memory_limit() {
    each_queue_with(&[("fetch.sessions.bytes.max", "1048576")], |q| {
        q.set("share.partition.max.record.locks", "4000");
        let mut member = q.member_holding(4_000);
        q.produce(1, &[4_000]);
        q.fetch_with(&mut member, |it| it.max_records = 4_000);

        // The first record stays locked, and every other one splits the window.
        let types = Vec::from_iter([ACCEPT, REJECT].into_iter().cycle().take(3_999));
        for partition in 0..2 {
            let sent = q.send_acks(&mut member, partition, &[(1, 3_999, &types[..])]);
            assert_eq!(q.acknowledged(sent), Some(Ok(())));
        }
        let mut is_refused = |q: &mut Queue<'_>| {
            let response = q.fetch_with(&mut member, |_| {});
            let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
            partitions.any(|it| it.error_code == ErrorCode::ReplicaNotAvailable.code())
        };
        assert!(is_refused(q));
        q.rig.world.advance(LOCK_MS + 1);
        assert!(!is_refused(q), "without locks it delivers again");
    });
}

#[test]
fn state_batches_have_a_memory_limit() {
    each_queue_with(&[("group.offsets.bytes.max", "1048576")], |q| {
        let mut member = q.member_holding(20_000);
        let types = Vec::from_iter([ACCEPT, REJECT].into_iter().cycle().take(1_000));
        let mut firsts = (1..19_000).step_by(1_000);
        let refused = firsts.find(|first| q.ack(&mut member, &[(*first, first + 999, &types[..])]).is_err());
        assert!(refused.is_some_and(|first| first > 1));
        assert_eq!(q.ack(&mut member, &[(0, 0, &[ACCEPT])]), Ok(()), "a write that shrinks the state is taken");
    });
}
