//! The node's own recovery converts the whole log directory of an earlier release, with or without a controller
//! listener, and is interrupted twice. If this breaks, an interrupted upgrade loses topics or records.

use crate::hand_back::run;
use crate::metadata_log::{DATA, PYTHON, disk_with, unpack, with_controller_listener, world};
use broker::log_dirs::LogDir;
use broker::metadata::MetadataImage;
use broker::{BrokerSettings, ShardId};
use engine::io::Op;
use engine::io::sim::{End, SimWorld};
use engine::log;
use node::internal::{Reconfigurer, open_broker};
use node::metadata_log::{self, FOLDER, released, share};
use node::shards::ShardSettings;
use node::{driver, kafka_folder, recover};
use std::collections::BTreeMap;
use std::error::Error;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

fn shard_settings(broker: &BrokerSettings) -> ShardSettings {
    let log_dirs = vec![LogDir { path: DATA.to_owned(), is_offline: false }];
    let admission = Arc::new(transport::Admission::unlimited());
    ShardSettings {
        shards: 1,
        cores: None,
        driver: driver::Kind::Posix,
        rings: driver::Rings::default(),
        data_dirs: vec![DATA.into()],
        log_dirs: vec![DATA.into()],
        running: Vec::new(),
        log_limits: log::LogLimits::default(),
        cold_bytes: 1 << 20,
        limits: transport::Limits::default(),
        live: Reconfigurer {
            data_dirs: Vec::new(),
            admission,
            descriptors: usize::MAX,
            zookeeper: None,
            renewal: None,
        },
        share_connections: false,
        security: Default::default(),
        pushes: None,
        broker: Arc::new(BrokerSettings { log_dirs, ..broker.clone() }),
    }
}

/// Returns false if recovery was interrupted.
fn start(world: &SimWorld, broker: &BrokerSettings) -> bool {
    let settings = shard_settings(broker);
    let opened = run(world, |io| async move {
        let found = recover::scan(&io, &settings).await?;
        Box::pin(open_broker(&io, ShardId(0), &settings, found)).await.map(drop)
    });
    opened.map(|opened| opened.expect("the log directory opens")).is_some()
}

/// The offsets of each partition. Its topic must be in the metadata, and its batches intact.
fn partitions(world: &SimWorld) -> BTreeMap<(String, i32), Range<i64>> {
    let read = run(world, |io| async move {
        let data = Path::new(DATA);
        let image = if share::Stage::of(&io, data).await?.is_shared() {
            kafka_folder::read_log(&io, &data.join(FOLDER), None).await?.expect("it has a snapshot").image().clone()
        } else {
            metadata_log::read_at_rest(&io, data, MetadataImage::default()).await?
        };

        let mut all = BTreeMap::new();
        for found in log::scan_data_dir(&io, data).await?.logs.into_iter().filter(|it| it.topic != metadata_log::TOPIC)
        {
            assert_eq!(image.topic(&found.topic).map(|topic| topic.id.0), found.uid, "{}", found.topic);
            let log = log::recover(&io, found.name, found.hints).await?;
            assert!(log.damage.is_empty(), "{:?}", log.damage);
            all.insert((found.topic, found.partition), log.start..log.end);
        }
        Ok::<_, Box<dyn Error>>(all)
    });
    read.map_or_else(|| partitions(world), |read| read.expect("it is readable"))
}

/// Interrupts the first start after every `stride`-th operation, and the second one elsewhere.
fn interrupt_every(stride: usize) {
    if !skips::require(PYTHON) {
        return;
    }
    for release in ["f56da71-killed", "19c43844-killed"] {
        let files = unpack(release);
        let expected = partitions(&world(&files, 0));
        assert!(expected.values().filter(|offsets| !offsets.is_empty()).count() >= 5, "{expected:?}");

        for settings in [BrokerSettings::default(), with_controller_listener()] {
            let uninterrupted = world(&files, 0);
            assert!(start(&uninterrupted, &settings));
            let steps = uninterrupted.completions();
            for (nth, end) in (1..steps).step_by(stride).flat_map(|nth| [(nth, End::PowerCut), (nth, End::Kill)]) {
                let world = world(&files, nth);
                for (after, end) in [(nth, end), (1 + nth * 7 % steps, End::PowerCut)] {
                    world.end_after(after, end);
                    start(&world, &settings);
                }

                // If the second start finishes before its power cut is due, the cut hits the next start.
                assert!(start(&world, &settings) || start(&world, &settings));
                assert_eq!(partitions(&world), expected, "{release}: {end:?} after {nth} of {steps}");
                assert_eq!(world.read_file("/data/.ringlog/member").is_ok(), settings.cluster().has_quorum_address());
            }
        }
    }
}

#[test]
fn a_new_node_gets_a_shared_log_wherever_its_first_start_is_interrupted() {
    let empty = |seed| {
        let world = disk_with(&[(".ringlog/running".into(), Vec::new())].into(), seed);
        let ops =
            [Op::MakeDir { path: Path::new(DATA).join(released::HOME) }, Op::SyncDir { path: "/data/.ringlog".into() }];
        ops.into_iter().for_each(|op| _ = run(&world, |io| async move { io.call(op).await.result.unwrap() }));
        world
    };
    let (settings, uninterrupted) = (with_controller_listener(), empty(0));
    let metadata = |world: &SimWorld| {
        let files = world.fs_list().into_iter().map(|(path, _)| path.display().to_string());
        Vec::from_iter(
            files.filter(|it| ["metadata", "member", "cluster", "sharing"].iter().any(|word| it.contains(word))),
        )
    };
    assert!(start(&uninterrupted, &settings));
    assert!(!metadata(&uninterrupted).concat().contains("sharing"), "it wrote a private log first");

    let steps = uninterrupted.completions();
    for (nth, end) in (1..steps).flat_map(|nth| [(nth, End::PowerCut), (nth, End::Kill)]) {
        let world = empty(nth);
        for (after, end) in [(nth, end), (1 + nth * 7 % steps, End::PowerCut)] {
            world.end_after(after, end);
            start(&world, &settings);
        }
        assert!(start(&world, &settings) || start(&world, &settings));
        assert_eq!(metadata(&world), metadata(&uninterrupted), "{end:?} after {nth} of {steps}");
    }
}

#[test]
fn an_interrupted_conversion_keeps_every_partition() {
    interrupt_every(97);
}

#[test]
#[ignore = "full tier: exhaustive"]
fn a_conversion_may_be_interrupted_after_every_operation() {
    interrupt_every(1);
}
