//! A single node grows into a cluster with command-line options. After a mistake, the error names the cause and gives
//! advice that works.

use crate::common::{Broker, assert_contains, program, refused, reserve, ringlog, ringlog_at, succeeds, temp_dir};
use rigs::process::Process;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

#[test]
fn recover_takes_the_options_of_a_node_without_a_file() {
    let data = temp_dir();
    let ((_first, listen), (_second, controller)) = (reserve(), reserve());
    Broker::spawn(ringlog_at(&listen, data.path(), &["--controller", &controller, "--node-id", "7"])).stop();

    for more in [&[][..], &["--node-id", "7", "--join", &controller][..]] {
        let mut recover = program(&["cluster", "recover", "--dry-run", "--controller", &controller]);
        let report = succeeds(recover.arg("--data-dir").arg(data.path()).args(more));
        assert_contains(&report, &["Node 7 is already the only voter"]);
    }
}

#[test]
fn a_waiting_joiner_names_each_address_and_its_cause() {
    let (broker, data) = (Broker::fresh(&[]), temp_dir());
    let (_reserved, closed) = reserve();
    let both = format!("{closed},{}", broker.address);
    let mut command = ringlog(data.path(), &["--node-id", "2", "--join", &both]);
    let mut joiner = Process::spawn(&mut command, Stdio::null(), Stdio::piped()).expect("the binary starts");
    let log = BufReader::new(joiner.0.stderr.take().expect("piped"));
    let warning = log.lines().map_while(Result::ok).find(|line| line.contains("this node waits"));

    let warning = warning.expect("a warning");
    let (refusal, mismatch) =
        (format!("{closed}: Connection refused"), format!("{}: this is a broker listener", broker.address));
    assert_contains(&warning, &[&refusal, &mismatch, "--controller"]);
    assert!(!warning.contains("ringlog format"), "{warning}");
}

#[test]
fn a_controller_port_that_is_in_use_is_blamed_on_its_holder() {
    let (_reserved, listen) = reserve();
    let holder = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let taken = holder.local_addr().expect("bound").to_string();
    // The holder never responds, so the node's check for a running quorum times out.
    for (controller, cause) in [(&listen, "A client listener of this node"), (&taken, "Another process")] {
        let data = temp_dir();
        let text = refused(ringlog_at(&listen, data.path(), &["--controller", controller]));
        assert_contains(&text, &[controller.as_str(), cause, "with --controller"]);
    }
}

#[test]
fn min_insync_replicas_becomes_cluster_wide_with_the_first_peer() {
    const KEY: &str = "min.insync.replicas";
    let (data, other) = (temp_dir(), temp_dir());
    let [(_a, listen), (_b, controller), (_c, second)] = [(); 3].map(|()| reserve());
    let _first = Broker::spawn(ringlog_at(&listen, data.path(), &["--controller", &controller]));
    let configs = |args: &[&str]| program(&[&["configs"], args, &["-b", &listen]].concat());
    let cluster_wide = || {
        let mut describe =
            program(&["kafka-configs", "--describe", "--broker-defaults", "--bootstrap-server", &listen]);
        succeeds(&mut describe)
    };

    assert!(!cluster_wide().contains(KEY));
    succeeds(&mut configs(&["set", "broker", "default", "min.insync.replicas=3"]));
    succeeds(&mut configs(&["unset", "broker", "default", KEY]));
    succeeds(&mut configs(&["set", "broker", "1", "min.insync.replicas=2"]));

    let _second = Broker::spawn(ringlog_at(&second, other.path(), &["--node-id", "2", "--join", &controller]));
    assert_contains(&cluster_wide(), &["min.insync.replicas=2"]);
    for args in [["unset", "broker", "default", KEY], ["set", "broker", "1", "min.insync.replicas=2"]] {
        assert_contains(&refused(configs(&args)), &["while ELR is enabled"]);
    }
}
