//! Bytes that are not a Kafka request close their own connection and are logged. They affect nothing else.

use crate::common::Broker;
use std::io::Write;
use std::net::Shutdown;

#[test]
fn non_kafka_bytes_close_only_their_connection() {
    let broker = Broker::fresh(&[]);
    let mut witness = broker.client_with_batch("t", &["x"]);
    let before = broker.peak_kib();
    for (bytes, message) in [
        (&b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"[..], "the peer speaks HTTP"),
        (&[0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xFC][..], "the peer speaks TLS"),
        (&[0xFF, 0xFF, 0xFF, 0xFF, 0, 0][..], "frame length -1"),
        (&[0, 0, 0, 0][..], "frame length 0"),
        (&[0x7F, 0xFF, 0xFF, 0xFF][..], "frame length 2147483647"),
        (&[0, 0, 0, 10, 0x7F, 0xFF, 0, 0, 0, 0, 0, 0, 0, 0][..], "32767"),
    ] {
        let mut peer = broker.client();
        peer.stream.write_all(bytes).expect("it reads");
        if message.ends_with("TLS") {
            let mut alert = [0; 7];
            std::io::Read::read_exact(&mut peer.stream, &mut alert).expect("the alert is in the client's own protocol");
            assert_eq!(alert[0], 0x15);
        }
        assert!(peer.is_closed(), "{bytes:?} left the connection open");
        let line = broker.logged(message);
        let address = peer.stream.local_addr().expect("it was connected").to_string();
        assert!(line.contains(&address), "{line} does not name {address}");
    }
    broker.assert_peak_bounded(before, "foreign bytes");
    assert_eq!(witness.produce("t", 0, &["still here"]), (0, 1));
    broker.stop();
}

#[test]
fn a_disconnect_inside_a_frame_appends_nothing() {
    let broker = Broker::fresh(&[]);
    let mut witness = broker.client_with_topic("t", 1);
    for arrived in [10, 40_000, 600_000] {
        let mut peer = broker.client();
        let frame = [&1_000_000u32.to_be_bytes()[..], &vec![0; arrived]].concat();
        peer.stream.write_all(&frame).expect("it reads");
        peer.stream.shutdown(Shutdown::Write).expect("it is open");
        assert!(peer.is_closed(), "{arrived} bytes of a frame left the connection open");
        broker.logged(&format!("after {arrived} bytes of a frame of 1000000 bytes"));
        assert_eq!(witness.produce("t", 0, &["x"]).0, 0);
    }
    assert_eq!(witness.list_offset("t", 0, -1), (0, 3));
}
