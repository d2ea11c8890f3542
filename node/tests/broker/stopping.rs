//! Signals and output: every way in which operators, terminals and wrappers end a broker is a clean stop, and nobody has to read
//! what it says.

use crate::common::{Broker, Client, assert_contains, folder, reserve, retry, ringlog, ringlog_at, wait};
use rigs::process::Process;
use std::io::{PipeWriter, Read, Write};
use std::net::TcpStream;
use std::path::Path;

#[test]
fn every_signal_that_asks_for_an_end_gets_a_clean_one() {
    for signal in ["TERM", "INT", "HUP"] {
        let mut broker = Broker::fresh(&["--shards", "1"]);
        let _client = broker.client_with_batch("t", &["x"]);
        broker.signal("QUIT");
        broker.logged("counters of shard 0");
        broker.signal(signal);
        // Wrappers signal a process and its group; a terminal that closes sends its own.
        broker.signal("TERM");
        broker.signal("HUP");
        broker.logged("stopped cleanly");
        assert!(broker.wait().success(), "{signal}");
    }
}

#[test]
fn a_broker_that_is_to_outlive_its_terminal_does() {
    let data = folder();
    let command = ringlog(data.path(), &["--shards", "1"]);
    let mut shell = crate::common::isolated("sh");
    shell.args(["-c", "trap '' HUP; exec \"$0\" \"$@\""]).arg(command.get_program()).args(command.get_args());
    let broker = Broker::spawn(shell);
    broker.signal("HUP");
    assert_eq!(broker.client().create_topic("t", 1), 0);
    broker.stop();
}

/// What an empty pipe takes (`pipe(7)`).
const PIPE: usize = 65_536;

/// Starts a broker that says everything into `output`, and waits until it serves.
fn into(output: &PipeWriter, data: &Path) -> (Process, Client) {
    let (_reserved, address) = reserve();
    let mut command = ringlog_at(&address, data, &["--shards", "1"]);
    let [out, err] = [output, output].map(|output| output.try_clone().expect("a descriptor"));
    let child = Process(command.stdout(out).stderr(err).spawn().expect("the binary starts"));
    retry(&format!("a listener at {address}"), || TcpStream::connect(&address));
    (child, Client::connect(address.parse().expect("an address")))
}

/// Ends it, which must be a clean stop.
fn end(mut child: Process) {
    rigs::sys::terminate(child.0.id());
    let status = wait(&mut child.0);
    assert!(status.success(), "{status}");
}

#[test]
fn a_pipe_that_nobody_reads_stops_neither_start_nor_clients_nor_stop() {
    let (mut reader, mut writer) = std::io::pipe().expect("a pipe");
    writer.write_all(&vec![b'\n'; PIPE]).expect("it takes so much");
    let (data, other) = (folder(), folder());
    let (child, mut client) = into(&writer, data.path());
    assert_eq!((client.create_topic("t", 1), client.produce("t", 0, &["x"])), (0, (0, 0)));
    end(child);
    let (child, mut client) = into(&writer, other.path());
    assert_eq!(client.create_topic("t", 1), 0, "it serves, so that a signal does not meet the start");
    // Now somebody reads, and hears all that was said since the start.
    reader.read_exact(&mut vec![0; PIPE]).expect("what filled the pipe");
    let said = std::thread::spawn(move || std::io::read_to_string(reader));
    end(child);
    drop(writer);
    let said = said.join().expect("no panic").expect("it is text");
    assert_contains(said.trim_start(), &["I/O driver", "ready: ", "stopped cleanly"]);
}

#[test]
fn a_pipe_whose_reader_is_gone_is_no_reason_to_end() {
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let data = folder();
    let (child, mut client) = into(&writer, data.path());
    assert_eq!((client.create_topic("t", 1), client.produce("t", 0, &["x"])), (0, (0, 0)));
    end(child);
}
