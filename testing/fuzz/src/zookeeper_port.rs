//! A client of the ZooKeeper port, which has no authentication. The cluster changes afterwards, so that its watches fire.

use std::collections::BTreeMap;
use zookeeper::{Broker, Chroot, Cluster, ConnectionId, Partition, Server, Topic};

/// Memory for each byte of input: a watch takes about 100 bytes, and a request can name one in six.
pub const BYTES_PER_BYTE: usize = 64;

/// The size of a read, then the client's stream. Another client must still be served, and both must time out.
pub fn session(data: &[u8]) {
    let Some((&piece, stream)) = data.split_first() else { return };
    let mut server = Server::new(Chroot::default(), 1);
    server.handle_cluster(cluster(1, "a"), 0);
    let [client, other] =
        [1, 2].map(|port| server.handle_accept(([127, 0, 0, 1], port).into(), 0).expect("there is room"));

    for piece in stream.chunks(usize::from(piece) + 1) {
        if server.wants(client).is_some_and(|wants| wants.read) {
            server.handle_received(client, piece, 1);
        }
        drain(&mut server, client);
    }
    server.handle_cluster(cluster(2, "b"), 1);
    drain(&mut server, client);

    server.handle_received(other, b"ruok", 1);
    assert_eq!(server.wants(other).map(|wants| wants.send), Some(&b"imok"[..]));
    server.handle_time(3_600_000);
    assert_eq!(server.deadline_ms(), None);
}

/// Four-letter words, and a session for each opcode with arguments of each shape.
#[must_use]
pub fn sessions() -> Vec<Vec<u8>> {
    let sized = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let words = ["ruok", "envi", "isro", "srvr", "stat", "cons", "dump", "mntr"];
    let mut seeds = Vec::from(words.map(|word| [&[1], word.as_bytes()].concat()));

    let connect = sized(&[&[0; 24][..], &sized(&[0; 16])].concat());
    for opcode in (1..=21).chain(100..=107).chain([-11_i32]) {
        let mut seed = [&[opcode as u8][..], &connect].concat();
        for path in ["/", "/brokers/topics/a", "/brokers/topics/b"].map(|it| sized(it.as_bytes())) {
            let arguments = match opcode {
                14 => [&[0; 9][..], &path].concat(),
                17 | 18 | 106 => [&path[..], &[0, 0, 0, 3]].concat(),
                101 | 105 => [vec![0; 8], [&[0, 0, 0, 1][..], &path].concat().repeat(5)].concat(),
                _ => [&path[..], &[1]].concat(),
            };
            seed.extend(sized(&[&[0, 0, 0, 1][..], &opcode.to_be_bytes(), &arguments].concat()));
        }
        seeds.push(seed);
    }
    seeds
}

fn cluster(version: i64, topic: &str) -> Cluster {
    let topics =
        BTreeMap::from([(topic.to_owned(), Topic { partitions: vec![Partition::default()], ..Topic::default() })]);
    Cluster {
        version,
        controller: Some(1),
        brokers: [(1, Broker::default())].into(),
        topics: topics.into(),
        ..Cluster::default()
    }
}

fn drain(server: &mut Server, id: ConnectionId) {
    while let Some(size @ 1..) = server.wants(id).map(|wants| wants.send.len()) {
        server.handle_sent(id, size, 1);
    }
}
