//! Whether settings describe a single node or a member of a cluster, and what a member needs.

use super::*;

#[test]
fn a_single_node_warns_of_settings_that_imply_peers() {
    const ALONE: &str = "a single-node cluster";
    for (text, key, part) in [
        (
            "broker.id=2\nzookeeper.connect=a:1",
            "zookeeper.connect",
            "\nlisteners=PLAINTEXT://127.0.0.1:1,CONTROLLER://:9093",
        ),
        ("zookeeper.connect=a:1,b:1,c:1/kafka", "zookeeper.connect", ALONE),
        ("process.roles=broker", "process.roles", ALONE),
        ("default.replication.factor=3", "default.replication.factor", "set it to 1"),
        ("min.insync.replicas=2", "min.insync.replicas", "are not replicated"),
    ] {
        let text = format!("listeners=PLAINTEXT://127.0.0.1:1\n{text}");
        let [(got, message)] = &warned(&text)[..] else { panic!("{text}: {:?}", warned(&text)) };
        assert!(got == key && message.contains(part), "{text}: {message}");
    }
    let single = "controller.quorum.voters=1@a:1\nzookeeper.connect=a:1/kafka\nprocess.roles=broker,controller";
    assert_eq!(warned(&format!("listeners=PLAINTEXT://127.0.0.1:1\n{single}")), []);
}

/// A combined node 1, without its quorum settings.
const NODE: &str = "node.id=1\ncontroller.listener.names=C\nlisteners=PLAINTEXT://127.0.0.1:1,C://127.0.0.1:2\n";

#[test]
fn a_file_that_names_other_controllers_is_that_of_a_member() {
    for (text, is_member) in [
        ("controller.quorum.voters=1@a:2", false),
        ("controller.quorum.bootstrap.servers=localhost:2", false),
        ("controller.quorum.bootstrap.servers=localhost:3", true),
        ("controller.quorum.bootstrap.servers=127.0.0.2:2", true),
        ("controller.quorum.bootstrap.servers=a:2, [::1]:2", true),
        ("controller.quorum.voters=1@a:2,2@b:2", true),
        ("controller.quorum.voters=1@a:2\nprocess.roles=controller", true),
        ("controller.quorum.voters=2@a:2\nprocess.roles=broker", true),
    ] {
        assert_eq!(file(&format!("{NODE}{text}")).expect(text).cluster.is_some(), is_member, "{text}");
    }
}

#[test]
fn a_members_missing_or_conflicting_settings_are_named() {
    for (text, part) in [
        ("controller.quorum.voters=1@a:2,1@b:2", "each id once"),
        ("controller.quorum.voters=a:2,b:2", "ID@HOST:PORT"),
        ("controller.quorum.voters=2@a:2,3@b:2", "set process.roles=broker"),
        ("controller.listener.names=", "has no controller.listener.names"),
        ("listeners=PLAINTEXT://127.0.0.1:1", "add C://:9093"),
        ("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,C:SSL", "ssl.keystore.location is not set"),
        ("inter.broker.listener.name=INTERNAL", "set inter.broker.listener.name=PLAINTEXT"),
        ("core.endpoints=true", "need a single-node cluster"),
    ] {
        let message = file(&format!("{NODE}controller.quorum.voters=1@a:2,2@b:2\n{text}")).expect_err(text).to_string();
        assert!(message.contains(part), "{text}: {message}");
    }
}

#[test]
fn the_log_directory_of_a_single_node_does_not_join_a_cluster() {
    let data = tempfile::tempdir().expect("a directory");
    std::fs::create_dir_all(data.path().join(crate::metadata_log::released::HOME)).expect("it is ours");
    let text = format!("{NODE}controller.quorum.voters=1@a:2,2@b:2\nlog.dirs={}", data.path().display());
    assert_eq!(file(&text).expect("as released").cluster, None);
    assert!(
        warned(&text).iter().any(|(_, message)| message.contains("single-node cluster, and this node remains one"))
    );
}

#[test]
fn a_controller_has_every_listener_of_its_names() {
    let node = "node.id=1\ncontroller.quorum.voters=1@localhost:2,2@localhost:4\n\
                listeners=PLAINTEXT://127.0.0.1:1,C://:2,D://:3\ncontroller.listener.names=";
    let config = file(&format!("{node}C,d")).expect("both are in listeners");
    let additional = ControllerListener::additional(&config.statics);
    let additional = Vec::from_iter(additional.map(|(name, it)| (name, it.advertised.to_string())));
    assert_eq!(additional, [("D", "localhost:3".to_owned())]);
    assert!(config.security.listeners.contains_key("D"));

    let error = file(&format!("{node}D,C")).expect_err("the voters have the ports of C").to_string();
    assert!(error.contains("must list the addresses of D"), "{error}");
}
