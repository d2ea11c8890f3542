//! Properties, through the binary. An invalid value stops the start before anything is changed, and the error names its
//! location and the expected values. The individual rules are tested with the configuration code.

use crate::common::{Broker, assert_contains, contents, program, refused, ringlog, temp_dir};
use crate::stock_properties::{KRAFT, KRAFT_4};
use std::fs;
use std::path::Path;
use std::process::Command;

/// The binary with only this properties file and these arguments.
pub(crate) fn with_file(file: &Path, args: &[&str]) -> Command {
    program(&[&[file.to_str().expect("a plain path")], args].concat())
}

#[test]
fn every_kind_of_refusal_names_file_line_key_value_and_what_is_expected() {
    for (line, message) in [
        ("num.partitions=0", "from 1 to"),
        ("num.partitions=many", "from 1 to"),
        ("log.segment.bytes=-1", "a whole number from"),
        ("log.cleanup.policy=shred", "compact, delete"),
        ("auto.create.topics.enable=yes", "true or false"),
        ("durability=always", "fsync, interval, none"),
        ("compression.type=rar", "gzip"),
        ("listeners=nonsense", "NAME://HOST:PORT"),
        ("authorizer.class.name=org.example.A", "refused"),
        ("remote.log.storage.system.enable=true", "refused"),
        ("max.connections.per.ip.overrides=here:many", "ADDRESS:NUMBER"),
    ] {
        let parent = temp_dir();
        let (file, data) = (parent.path().join("server.properties"), parent.path().join("data"));
        fs::write(&file, format!("# a comment\nlog.dirs={}\n{line}\n", data.display())).expect("writable");
        let text = refused(with_file(&file, &[]));
        let (key, value) = line.split_once('=').expect("a setting");
        assert_contains(&text, &["server.properties:3", key, value, message]);
        let left: Vec<_> =
            fs::read_dir(parent.path()).expect("ours").map(|entry| entry.expect("readable").path()).collect();
        assert_eq!(left, [file], "{line} was refused after something was made");
    }
}

#[test]
fn a_path_with_shell_syntax_is_refused_unless_its_directory_exists() {
    let parent = temp_dir();
    let file = parent.path().join("server.properties");
    let command = |line: &str| {
        fs::write(&file, format!("listeners=PLAINTEXT://127.0.0.1:0\n{line}\n")).expect("writable");
        let mut command = with_file(&file, &["--shards", "1"]);
        command.current_dir(parent.path());
        command
    };
    for (line, why) in [
        ("log.dirs=data # big, on /dev/sdb", "a line of its own"),
        ("log.dirs=\"a,b\"", "quotes"),
        ("log.dir=~/data", "`~` is not expanded"),
        ("log.dirs=a,b/$HOSTNAME/c", "variables are not expanded"),
        ("metadata.log.dir=${HOME}/metadata", "variables are not expanded"),
    ] {
        assert_contains(&refused(command(line)), &["server.properties:2", line, why]);
        assert_eq!(fs::read_dir(parent.path()).expect("ours").count(), 1, "{line} created a directory");
    }

    fs::create_dir(parent.path().join("disk #2")).expect("new");
    let broker = Broker::spawn(command("log.dirs=disk #2/data"));
    assert_contains(&broker.configuration_warnings().concat(), &["log.dirs", "literally named `disk #2`"]);
    broker.stop();
}

#[test]
fn an_override_and_a_missing_file_are_refused_alike() {
    let parent = temp_dir();
    let data = parent.path().join("data");
    let text = refused(ringlog(&data, &["--override", "num.partitions=0"]));
    assert!(text.contains("--override: num.partitions: expected") && text.contains("got `0`"), "{text}");
    assert_contains(&refused(ringlog(&data, &["/no/such/server.properties"])), &["/no/such/server.properties"]);
    assert!(!data.exists());
}

#[test]
fn a_port_in_use_stops_a_first_start_before_anything_is_created() {
    let parent = temp_dir();
    let holder = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = holder.local_addr().expect("bound");
    let (file, data) = (parent.path().join("server.properties"), parent.path().join("data"));
    fs::write(&file, format!("log.dirs={}\nlisteners=PLAINTEXT://{address}\n", data.display())).expect("writable");
    assert_contains(&refused(with_file(&file, &[])), &[&address.to_string(), "Another process is using this port"]);
    assert!(!data.exists(), "a directory was created needlessly");
}

/// The file that comes with Kafka 4.3.1; the log directory and the address are the test's.
#[test]
fn kafkas_stock_file_starts() {
    let parent = temp_dir();
    let (file, data) = (parent.path().join("server.properties"), parent.path().join("logs"));
    fs::write(&file, [KRAFT, KRAFT_4].concat()).expect("writable");
    let dirs = format!("log.dirs={}", data.display());
    let broker = Broker::spawn(with_file(&file, &["--override", &dirs, "--listen", "127.0.0.1:0"]));
    assert!(broker.started.join("\n").contains("node 1 of cluster"), "{:?}", broker.started);
    let mut client = broker.client();
    assert_eq!(client.metadata("made"), (0, vec![0]));
    assert_eq!(client.produce("made", 0, &["x"]), (0, 0));
    assert!(data.join("made-0").is_dir());
    let warnings = broker.configuration_warnings();
    assert!(warnings.is_empty(), "{warnings:?}");
    broker.stop();
}

#[test]
fn the_banner_states_the_durability_in_force() {
    let data = temp_dir();
    let banner = |args: &[&str]| {
        let broker = Broker::start(data.path(), args);
        let line = broker.started.iter().find(|line| line.trim_start().starts_with("durability")).cloned();
        broker.stop();
        line.expect("the banner has this line")
    };
    let line = banner(&["--override", "log.flush.interval.ms=60000"]);
    assert!(line.contains("fsync: "), "{line}");
    let line = banner(&["--override", "log.flush.interval.ms=60000", "--override", "durability=interval"]);
    assert!(line.contains("interval: ") && line.contains("60000 ms"), "{line}");
}

#[test]
fn a_dynamic_flush_interval_corrects_the_banner() {
    let data = temp_dir();
    let broker = Broker::start(data.path(), &["--override", "durability=none"]);
    assert_eq!(broker.client().set_broker_configs("", &[("log.flush.interval.ms", "50")]), 0);
    broker.logged("the default durability is interval, not none");
    broker.stop();

    let broker = Broker::start(data.path(), &["--override", "durability=none"]);
    broker.logged("the default durability is interval, not none");
    broker.stop();
}

#[test]
fn a_dynamic_truststore_that_is_gone_stops_the_start() {
    let temp = temp_dir();
    let [old, new, file] = ["old.pem", "new.pem", "server.properties"].map(|name| temp.path().join(name));
    for pem in [&old, &new] {
        fs::write(pem, security::tls::self_signed(&["localhost".to_owned()]).expect("a name")).expect("writable");
    }
    let text = format!(
        "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0\nlog.dirs={}\nssl.client.auth=required\n\
         ssl.keystore.location={1}\nssl.truststore.location={1}",
        temp.path().join("data").display(),
        old.display()
    );
    fs::write(&file, text).expect("writable");
    let broker = Broker::spawn(with_file(&file, &[]));
    let store = ("listener.name.ssl.ssl.truststore.location", new.to_str().expect("a plain path"));
    assert_eq!(broker.client().set_broker_configs("1", &[store]), 0);
    broker.stop();

    fs::remove_file(&new).expect("it is there");
    let (data, added) = (temp.path().join("data"), temp.path().join("added"));
    let before = contents(&data);
    let message =
        refused(with_file(&file, &["--override", &format!("log.dirs={},{}", data.display(), added.display())]));
    assert!(message.contains("SSL cannot load the truststore that was set at run time"), "{message}");
    assert!(contents(&data) == before && !added.exists(), "the refused start has changed files");
    fs::copy(&old, &new).expect("writable");
    Broker::spawn(with_file(&file, &[])).stop();
}
