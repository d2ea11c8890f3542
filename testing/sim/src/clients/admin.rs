//! Creates, extends and deletes topics, one request at a time, and verifies that the nodes describe what they have
//! acknowledged.

use super::ledger::LEDGER_TOPIC;
use super::router::Router;
use super::{configs, member, tiering, zones};
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, Config, Topic, TopicPartition, TopicState, Violation, ensure, key_of};
use crate::faults::single_node;
use crate::plan::Feature;
use broker::config::Values;
use engine::log::parse_partition_dir;
use protocol::ErrorCode;
use protocol::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use protocol::messages::create_topics::CreateTopicsRequest;
use protocol::messages::{DeleteTopicsRequest, MetadataRequest};

/// This topic is never deleted.
pub(crate) const PERMANENT_TOPIC: &str = "t0";
/// `operator` deletes it and creates it again. Every other name is used once.
pub(crate) const RECREATED_TOPIC: &str = "t1";
/// A time in milliseconds that no clock jump reaches.
pub(crate) const FOREVER: &str = "9223372036854775807";
const TOPIC_NAME_MAX: usize = 249;
const PARTITIONS_MAX: usize = 6;
const TIMEOUT_MS: i32 = 2_000;

pub(super) struct TopicSpec {
    name: String,
    num_partitions: i32,
    replication_factor: i16,
    configs: Values,
}

pub(crate) async fn create_first_topics(me: &mut Actor) -> Checked {
    let count = if me.scene.plan.is_single() { me.pick(&[1, 2, 3]) } else { 1 };
    let mut specs = Vec::from_iter((0..count).map(|_| next_topic(me)));
    specs.push(draw_topic(me, RECREATED_TOPIC));
    if me.scene.plan.has(Feature::Transactions) {
        specs.push(draw_topic(me, LEDGER_TOPIC));
    }
    for spec in &specs {
        create_with_retries(me, spec).await?;
    }
    follow_metadata(me);
    Ok(())
}

pub(crate) async fn administer(mut me: Actor) -> Checked {
    let [changes, configures] = [Feature::TopicChanges, Feature::ConfigChanges].map(|it| me.scene.plan.has(it));
    let (gap_ms, topics_max) = (me.pick(&[150, 500, 1_000]), if me.scene.plan.is_single() { 5 } else { 2 });
    while !me.scene.is_ending.get() {
        me.sleep_about(gap_ms).await;
        if me.scene.are_faults_paused.get() {
            continue;
        }
        follow_metadata(&mut me);
        let existing = names(&me, TopicState::Exists);
        let name = me.pick(&existing);

        me.scene.disruption_count.update(|count| count + 1);
        if me.scene.plan.has(Feature::Tiered) && me.rng.below(6) == 0 {
            tiering::switch(&mut me).await?;
        }
        match (me.rng.below(12), names(&me, TopicState::Deleting).pop()) {
            (0..4, Some(name)) => delete(&mut me, &name).await?,
            (0 | 1, _) if changes && existing.len() < topics_max => {
                let spec = next_topic(&mut me);
                if create(&mut me, &spec).await? {
                    created(&mut me, &spec.name);
                }
            }
            (2, _) if changes && name != PERMANENT_TOPIC => delete(&mut me, &name).await?,
            (3, _) if changes => add_partition(&mut me, &name).await?,
            (4..8, _) if configures => configs::alter(&mut me, name).await?,
            (8.., _) if changes || configures || me.scene.plan.is_single() => _ = verify(&mut me).await?,
            _ => {}
        }
        me.scene.disruption_count.update(|count| count - 1);
    }
    Ok(())
}

/// The final audit: topics are as acknowledged, nothing is left of deleted ones, and their names can be reused.
pub(crate) async fn audit(me: &mut Actor) -> Checked {
    let deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
    follow_metadata(me);
    while !verify(me).await? {
        ensure!(me.now() < deadline, "stuck: topics cannot be described");
        me.sleep(100).await;
    }
    // A node leaves a directory alone if damage hides whose it is.
    if me.scene.oracle.borrow().has_damage() {
        return Ok(());
    }

    let deleted = names(me, TopicState::Deleted);
    me.until(5_000, |scene| {
        // After a disk error, the next start removes the directory.
        for (path, _) in
            scene.nodes.borrow().iter().filter(|it| !it.has_met_disk_fault).flat_map(|it| it.machine.fs_list())
        {
            let mut logs = path.iter().filter_map(|part| parse_partition_dir(part.to_str()?));
            ensure!(
                logs.all(|(topic, _)| deleted.iter().all(|it| it != topic)),
                "{} outlives its topic",
                path.display()
            );
        }
        Ok(())
    })
    .await?;

    for name in deleted.into_iter().take(3) {
        let spec = TopicSpec { num_partitions: 1, ..draw_topic(me, &name) };
        create_with_retries(me, &spec).await?;
        let key = key_of(&me.scene.image().topic(&name).ok_or("no topic")?.partitions[0]);
        let (mut router, mut attempts) = (Router::new(1), 1);
        while !router.write(me, key, TIMEOUT_MS).await? {
            ensure!(me.now() < deadline, "stuck: {name} takes no writes after it was created again");
            attempts += 1;
        }
        let end = me.scene.log(key).committed;
        ensure!(
            end <= attempts,
            Violation::LogDir { at: TopicPartition(name, 0), what: format!("a new log ends at {end}") }
        );
    }
    Ok(())
}

/// Draws a topic whose settings exercise many code paths with little data.
pub(super) fn draw_topic(me: &mut Actor, name: &str) -> TopicSpec {
    let (plan, is_plain) = (me.scene.plan.clone(), name != LEDGER_TOPIC);
    let mut configs = vec![
        ("retention.ms", if plan.has(Feature::WrongClock) { crate::faults::clocks::RETENTION_MS } else { "-1" }),
        // Clocks jump by days here. Without any bound, a follower could never trust the age of its log.
        ("message.timestamp.after.max.ms", "8640000000"),
        ("file.delete.delay.ms", me.pick(&["0", "100", "1000", "60000"])),
        ("index.interval.bytes", me.pick(&["512", "4096"])),
    ];
    let tiered = if plan.has(Feature::Tiered) { tiering::draw_configs(me, name) } else { Vec::new() };
    let compacts = plan.has(Feature::Compaction) && tiered.is_empty() && me.rng.coin();
    if compacts {
        configs.extend([
            ("cleanup.policy", "compact"),
            ("min.cleanable.dirty.ratio", me.pick(&["0.01", "0.1", "0.5"])),
            ("delete.retention.ms", me.pick(&[if plan.is_single() && is_plain { "0" } else { "500" }, FOREVER])),
        ]);
    } else if plan.has(Feature::Retention) && is_plain && me.rng.coin() {
        // Total retention must not be below local retention.
        let sizes: &[&str] = if tiered.is_empty() { &["-1", "1", "20000", "60000"] } else { &["-1", "20000", "60000"] };
        configs.push(("retention.bytes", me.pick(sizes)));
        configs.push(("retention.ms", me.pick(&["-1", if tiered.is_empty() { "20000" } else { "8000" }])));
    }
    // The segments of several nodes are small enough to roll by size.
    if plan.is_single() {
        configs.push((
            "segment.ms",
            me.pick(if compacts { &["100", "500", "2000"] } else { &["500", "5000", "3600000"] }),
        ));
    }
    if plan.has(Feature::WeakDurability) && is_plain && me.rng.below(4) == 0 {
        let flush_ms = me.pick(&["10", "1000", "60000"]);
        configs
            .extend(me.pick(&[&[("durability", "none")][..], &[("durability", "interval"), ("flush.ms", flush_ms)]]));
    }
    if plan.has(Feature::Rewriting) && me.rng.below(3) == 0 {
        let codec = |name| ("compression.type", name);
        configs.push(me.pick(&[("message.timestamp.type", "LogAppendTime"), codec("lz4"), codec("uncompressed")]));
    }

    configs.extend(tiered);
    if plan.has(Feature::Zones) && (name == PERMANENT_TOPIC || me.rng.below(6) > 0) {
        configs.push((zones::PATH, "bucket"));
    }

    // Members need partitions to share.
    let is_shared = plan.has(Feature::Groups) && name == PERMANENT_TOPIC;
    TopicSpec {
        name: name.to_owned(),
        num_partitions: me.pick(&[1, 1, 2, 3]) + i32::from(is_shared),
        replication_factor: me.pick(&[2, 3, 3, 3]).min(plan.nodes as i16),
        configs: configs.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
    }
}

/// Sends one request. True if it is acknowledged.
pub(super) async fn create(me: &mut Actor, spec: &TopicSpec) -> Checked<bool> {
    let TopicSpec { ref name, num_partitions, replication_factor, ref configs } = *spec;
    tracing::info!("{name} is to be created with {configs:?}");
    let configs = Vec::from_iter(configs.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    let request = requests::create_topic(name, num_partitions, replication_factor, &configs);
    let (to, request) = (me.any_node(), CreateTopicsRequest { timeout_ms: TIMEOUT_MS, ..request });
    let Some(reply) = me.call(to, 7, &request).await? else { return Ok(false) };

    let result = reply.read().topics.pop().ok_or("no result")?;
    let is_repeated = result.error_code == ErrorCode::TopicAlreadyExists.code();
    if is_repeated || lacks_brokers(me, result.error_code) || !me.succeeded(result.error_code)? {
        return Ok(false);
    }
    update(me, name, |topic| topic.id = Some(result.topic_id));
    Ok(true)
}

/// Whether `code` says that too many brokers are fenced for new replicas.
pub(super) fn lacks_brokers(me: &Actor, code: i16) -> bool {
    code == ErrorCode::InvalidReplicationFactor.code() && !me.scene.plan.is_single()
}

async fn create_with_retries(me: &mut Actor, spec: &TopicSpec) -> Checked {
    let deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
    while me.scene.image().topic(&spec.name).is_none() {
        ensure!(me.now() < deadline, "stuck: {} cannot be created; {:?}", spec.name, me.scene.check_healthy());
        me.sleep(200).await;
        create(me, spec).await?;
    }
    Ok(())
}

/// Draws a topic with a new name, and enters it into the catalog.
fn next_topic(me: &mut Actor) -> TopicSpec {
    let count = me.scene.oracle.borrow().catalog.topics.len();
    let name = if count == 0 { PERMANENT_TOPIC.to_owned() } else { format!("t{}", count + 1) };
    // After the longest name, no suffix fits into a directory's name.
    let spec = draw_topic(me, &if count % 4 == 2 { format!("{name:l<TOPIC_NAME_MAX$}") } else { name });

    let catalog = &mut me.scene.oracle.borrow_mut().catalog;
    let topic = Topic { state: TopicState::Creating, id: None, partition_count: spec.num_partitions as usize };
    catalog.topics.insert(spec.name.clone(), topic);
    // `zones` alters the path concurrently.
    let mut values = spec.configs.clone();
    values.remove(zones::PATH);
    catalog.configs.insert((configs::TOPIC, spec.name.clone()), Config::new(values));
    spec
}

/// Learns the outcome of requests that got no response.
fn follow_metadata(me: &mut Actor) {
    let image = me.scene.image();
    for name in names(me, TopicState::Creating).iter().filter(|name| image.topic(name).is_some()) {
        created(me, name);
    }
    for name in names(me, TopicState::Deleting).iter().filter(|name| image.topic(name).is_none()) {
        update(me, name, |topic| topic.state = TopicState::Deleted);
    }
}

fn created(me: &mut Actor, name: &str) {
    update(me, name, |topic| topic.state = TopicState::Exists);
    if me.scene.plan.has(Feature::Groups) && !me.scene.is_ending.get() && (name == PERMANENT_TOPIC || me.rng.coin()) {
        member::spawn_group(me, name);
    }
}

async fn delete(me: &mut Actor, name: &str) -> Checked {
    update(me, name, |topic| topic.state = TopicState::Deleting);
    me.scene.record_deletion_request(name);
    if me.scene.plan.is_single() {
        // Aims between the metadata record and the removal of the last directory.
        single_node::crash_soon(&me.scene, &mut me.rng, 40);
    }
    let (to, request) = (me.any_node(), DeleteTopicsRequest { timeout_ms: TIMEOUT_MS, ..requests::delete_topic(name) });
    let Some(reply) = me.call(to, 5, &request).await? else { return Ok(()) };
    let code = reply.read().responses.first().ok_or("no result")?.error_code;
    if code != ErrorCode::UnknownTopicOrPartition.code() && me.succeeded(code)? {
        update(me, name, |topic| topic.state = TopicState::Deleted);
    }
    Ok(())
}

async fn add_partition(me: &mut Actor, name: &str) -> Checked {
    let count = PARTITIONS_MAX.min(me.scene.image().topic(name).map_or(0, |topic| topic.partitions.len()) + 1);
    let topics = vec![CreatePartitionsTopic { name: name.into(), count: count as i32, assignments: None }];
    let (to, request) =
        (me.any_node(), CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false });
    let Some(reply) = me.call(to, 3, &request).await? else { return Ok(()) };
    let code = reply.read().results.first().ok_or("no result")?.error_code;
    // The topic may already have that many partitions.
    if code != ErrorCode::InvalidPartitions.code() && !lacks_brokers(me, code) && me.succeeded(code)? {
        update(me, name, |topic| topic.partition_count = count);
    }
    Ok(())
}

/// Compares a node's topics and configurations with the catalog. False if it does not respond, or its metadata is
/// behind.
async fn verify(me: &mut Actor) -> Checked<bool> {
    let to = me.any_node();
    let reply = me.call(to, 12, &MetadataRequest { topics: None, ..Default::default() }).await?;
    let Some(reply) = reply.filter(|_| me.must_be_current()) else { return Ok(false) };
    let response = reply.read();

    for (name, topic) in &mut me.scene.oracle.borrow_mut().catalog.topics {
        let found = response.topics.iter().find(|it| it.name.as_deref() == Some(name));
        let is_complete = found.is_some_and(|it| {
            it.error_code == 0
                && *topic.id.get_or_insert(it.topic_id) == it.topic_id
                && it.partitions.len() >= topic.partition_count
        });
        ensure!(topic.state != TopicState::Exists || is_complete, Violation::TopicLost(format!("{name} ({found:?})")));
        ensure!(
            topic.state != TopicState::Deleted || found.is_none(),
            Violation::TopicBack(name.clone(), format!("on node {to}"))
        );
    }
    configs::verify(me, to).await
}

pub(super) fn names(me: &Actor, state: TopicState) -> Vec<String> {
    me.scene.oracle.borrow().catalog.names(state)
}

fn update(me: &Actor, name: &str, change: impl FnOnce(&mut Topic)) {
    if let Some(topic) = me.scene.oracle.borrow_mut().catalog.topics.get_mut(name) {
        change(topic);
    }
}
