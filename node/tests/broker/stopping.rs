//! Signals and output. Each signal that operators, terminals and wrappers use to stop a broker gives a clean shutdown,
//! and the broker does not depend on its output being read.

use crate::common::{Broker, Client, HANG_TIMEOUT, assert_contains, reserve, ringlog, ringlog_at, temp_dir, wait};
use nix::sys::signal::Signal;
use rigs::process::Process;
use std::io::{PipeWriter, Read, Write};
use std::path::Path;

#[test]
fn every_termination_signal_shuts_down_cleanly() {
    for signal in ["TERM", "INT", "HUP"] {
        let mut broker = Broker::fresh(&["--shards", "1"]);
        let _client = broker.client_with_batch("t", &["x"]);
        broker.signal("QUIT");
        broker.logged("counters of shard 0");
        broker.signal(signal);
        // Wrappers signal both a process and its group, and a closing terminal adds SIGHUP.
        broker.signal("TERM");
        broker.signal("HUP");
        broker.logged("stopped cleanly");
        assert!(broker.wait().success(), "{signal}");
    }
}

#[test]
fn an_ignored_sighup_stays_ignored() {
    let data = temp_dir();
    let command = ringlog(data.path(), &["--shards", "1"]);
    let mut shell = crate::common::isolated("sh");
    shell.args(["-c", "trap '' HUP; exec \"$0\" \"$@\""]).arg(command.get_program()).args(command.get_args());
    let broker = Broker::spawn(shell);
    broker.signal("HUP");
    assert_eq!(broker.client().create_topic("t", 1), 0);
    broker.stop();
}

/// The capacity of a pipe (`pipe(7)`).
const PIPE_CAPACITY: usize = 65_536;

/// Starts a broker whose stdout and stderr go to `output`, and waits until it listens.
fn start_with_output(output: &PipeWriter, data: &Path) -> (Process, Client) {
    let (reserved, address) = reserve();
    let mut command = ringlog_at(&address, data, &["--shards", "1"]);
    let [out, err] = [output, output].map(|output| output.try_clone().expect("a descriptor"));
    let mut child = Process::spawn(&mut command, out, err).expect("the binary starts");
    assert!(child.wait_for_port(reserved.address(), HANG_TIMEOUT), "no listener at {address}");
    (child, Client::connect(reserved.address()))
}

/// Sends SIGTERM and expects a clean shutdown.
fn stop_cleanly(mut child: Process) {
    child.signal(Signal::SIGTERM).expect("it is our child");
    let status = wait(&mut child);
    assert!(status.success(), "{status}");
}

#[test]
fn a_full_output_pipe_blocks_neither_startup_nor_clients_nor_shutdown() {
    let (mut reader, mut writer) = std::io::pipe().expect("a pipe");
    writer.write_all(&vec![b'\n'; PIPE_CAPACITY]).expect("it takes so much");
    let (data, other) = (temp_dir(), temp_dir());
    let (child, mut client) = start_with_output(&writer, data.path());
    assert_eq!((client.create_topic("t", 1), client.produce("t", 0, &["x"])), (0, (0, 0)));
    stop_cleanly(child);
    let (child, mut client) = start_with_output(&writer, other.path());
    assert_eq!(client.create_topic("t", 1), 0, "it serves, so that a signal does not meet the start");
    // Once the pipe is drained, all output since the start arrives.
    reader.read_exact(&mut vec![0; PIPE_CAPACITY]).expect("what filled the pipe");
    let message = std::thread::spawn(move || std::io::read_to_string(reader));
    stop_cleanly(child);
    drop(writer);
    let message = message.join().expect("no panic").expect("it is text");
    assert_contains(message.trim_start(), &["I/O driver", "ready: ", "stopped cleanly"]);
}

#[test]
fn a_broken_output_pipe_does_not_stop_the_broker() {
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let data = temp_dir();
    let (child, mut client) = start_with_output(&writer, data.path());
    assert_eq!((client.create_topic("t", 1), client.produce("t", 0, &["x"])), (0, (0, 0)));
    stop_cleanly(child);
}
