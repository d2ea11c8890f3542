//! A start on Kafka's log directories is refused, and changes nothing, if a topic uses tiered storage. Without this,
//! the remote records would vanish, and Kafka would delete them after a rollback.
//! `testing/clients/test_tiered_topics.py` has a real Kafka.

use crate::common::{Broker, assert_contains, contents, program, refused, reserve, ringlog, temp_dir};
use broker::config::resource::ResourceType;
use broker::metadata::snapshot::{self, SnapshotId};
use broker::metadata::{MetadataImage, record};
use protocol::Uuid;
use std::fs;
use std::path::Path;
use std::process::Command;

const TIERED: (&str, &str) = ("remote.storage.enable", "true");
const COPY_DISABLED: (&str, &str) = ("remote.log.copy.disable", "true");

fn write(path: &Path, bytes: impl AsRef<[u8]>) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, bytes).unwrap();
}

/// A stopped Kafka's log directory, without metadata.
fn write_log_dir(dir: &Path) {
    write(&dir.join("meta.properties"), "version=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\nnode.id=1\n");
    write(&dir.join(".kafka_cleanshutdown"), "");
}

fn write_metadata(dir: &Path, topics: &[(&str, &[(&str, &str)])]) {
    let mut image = MetadataImage::default();
    let mut apply = |record: record::Record| image.apply(&record).expect("it fits");
    apply(record::feature("metadata.version", 30));
    for (&(name, settings), id) in topics.iter().zip(7..) {
        apply(record::topic(name, Uuid([id; 16])));
        apply(record::partition(Uuid([id; 16]), 0, vec![1], 0));
        settings.iter().for_each(|(key, value)| apply(record::config(ResourceType::Topic, name, key, Some(value))));
    }
    let name = SnapshotId { end_offset: 100, epoch: 0 }.file_name();
    write(&dir.join("__cluster_metadata-0").join(name), snapshot::encode(&image));
}

#[track_caller]
fn check_refused(command: Command, home: &Path, topics: &str) {
    let before = contents(home);
    let names = format!("would be lost: {topics}. ");
    assert_contains(&refused(command), &["nothing was changed", "tiered storage", &names, "`ringlog mirror`"]);
    assert!(contents(home) == before);
}

#[test]
fn no_role_takes_over_a_tiered_topic() {
    let ((_own, own), (_other, other)) = (reserve(), reserve());
    let (broker, controller) = ("PLAINTEXT://127.0.0.1:0", format!("CONTROLLER://{own}"));
    let roles = [
        ("broker,controller", format!("{broker},{controller}"), format!("1@{own}")),
        ("broker,controller", format!("{broker},{controller}"), format!("1@{own},2@{other}")),
        ("broker", broker.to_owned(), format!("2@{other}")),
        ("controller", controller.clone(), format!("1@{own},2@{other}")),
    ];

    for (roles, listeners, voters) in roles {
        for metadata in ["first", "second", "apart"] {
            let home = temp_dir();
            let [first, second, metadata_dir] = ["first", "second", metadata].map(|name| home.path().join(name));
            [&first, &second, &metadata_dir].into_iter().for_each(|dir| write_log_dir(dir));
            write_metadata(
                &metadata_dir,
                &[("orders", &[TIERED]), ("local", &[]), ("frozen", &[TIERED, COPY_DISABLED])],
            );

            let file = home.path().join("server.properties");
            let [first, second, metadata_dir] = [first, second, metadata_dir].map(|dir| dir.display().to_string());
            let settings = format!(
                "node.id=1\nprocess.roles={roles}\nlisteners={listeners}\ncontroller.listener.names=CONTROLLER\n\
                 controller.quorum.voters={voters}\nlog.dirs={first},{second}\nmetadata.log.dir={metadata_dir}\n\
                 admin.listener=\nmetrics.listener=\n"
            );
            write(&file, settings);
            check_refused(program(&["start", file.to_str().unwrap()]), home.path(), "frozen, orders");
        }
    }
}

#[test]
fn a_topic_whose_remote_segments_were_deleted_is_taken_over() {
    let data = temp_dir();
    write_log_dir(data.path());
    let disabled = [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true"), COPY_DISABLED];
    write_metadata(data.path(), &[("orders", &disabled)]);

    let broker = Broker::start(data.path(), &[]);
    assert_eq!(broker.client().metadata("orders"), (0, vec![0]));
}

#[test]
fn a_directory_that_is_served_already_keeps_starting() {
    let data = temp_dir();
    write_log_dir(data.path());
    write_metadata(data.path(), &[("orders", &[])]);
    Broker::start(data.path(), &[]).stop();

    // Release 0.3 took such a topic over, and left Kafka's metadata in place.
    write_metadata(data.path(), &[("orders", &[TIERED])]);
    Broker::start(data.path(), &[]).stop();
}

#[test]
fn without_metadata_log_start_offsets_reveal_a_tiered_topic() {
    let data = temp_dir();
    write_log_dir(data.path());
    write(&data.path().join("log-start-offset-checkpoint"), "0\n2\norders 0 0\nlocal 0 40\n");
    for topic in ["orders", "local"] {
        write(&data.path().join(format!("{topic}-0/{:020}.log", 40)), "");
    }

    let cache = data.path().join("remote-log-index-cache");
    fs::create_dir(&cache).unwrap();
    check_refused(ringlog(data.path(), &[]), data.path(), "orders");

    fs::remove_dir(&cache).unwrap();
    Broker::start(data.path(), &[]).stop();
}
