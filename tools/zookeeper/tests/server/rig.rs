//! A server with a small cluster, and a client that encodes requests by hand.

use std::net::SocketAddr;
use std::sync::Arc;
use zookeeper::{Broker, Cluster, ConnectionId, Endpoint, Partition, Reason, Server, Topic};

pub(crate) const EXISTS: i32 = 3;
pub(crate) const DATA: i32 = 4;
pub(crate) const CHILDREN: i32 = 8;
pub(crate) const PING: i32 = 11;
pub(crate) const ADD_WATCH: i32 = 106;
pub(crate) const STATE: &str = "/brokers/topics/t/partitions/0/state";

pub(crate) fn cluster() -> Cluster {
    let at = Endpoint { listener: "PLAINTEXT".into(), security_protocol: "PLAINTEXT", host: "h".into(), port: 9092 };
    let partition = Partition { replicas: vec![1], isr: vec![1], leader: 1, ..Partition::default() };
    let configs = [("retention.ms".into(), "5000".into())].into();
    Cluster {
        version: 10,
        id: Some("c".into()),
        controller: Some(1),
        controller_epoch: 1,
        brokers: [(1, Broker { epoch: 1, endpoints: vec![at], rack: Some("r".into()) })].into(),
        topics: Arc::new([("t".into(), Topic { id: "i".into(), partitions: vec![partition; 2], configs })].into()),
        ..Cluster::default()
    }
}

pub(crate) fn topic(cluster: &mut Cluster) -> &mut Topic {
    Arc::make_mut(&mut cluster.topics).get_mut("t").unwrap()
}

pub(crate) fn peer(host: u8) -> SocketAddr {
    ([127, 0, 0, host], 1).into()
}

pub(crate) fn sized(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    [&(bytes.as_ref().len() as u32).to_be_bytes(), bytes.as_ref()].concat()
}

pub(crate) fn int(bytes: &[u8]) -> i32 {
    i32::from_be_bytes(*bytes.first_chunk().unwrap())
}

/// Iterates over consecutive length-prefixed buffers.
pub(crate) fn pieces(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let size = int(bytes.split_off(..4)?) as usize;
        bytes.split_off(..size)
    })
}

pub(crate) fn greeting(session: i64) -> Vec<u8> {
    sized([&[0; 12][..], &6_000_i32.to_be_bytes(), &session.to_be_bytes(), &sized([0; 16]), &[0]].concat())
}

pub(crate) fn frame(operation: i32, body: &[u8]) -> Vec<u8> {
    sized([&[0, 0, 0, 7], &operation.to_be_bytes(), body].concat())
}

pub(crate) fn request(operation: i32, path: &str, rest: &[u8]) -> Vec<u8> {
    frame(operation, &[&sized(path), rest].concat())
}

pub(crate) struct Rig {
    pub(crate) server: Server,
    pub(crate) client: ConnectionId,
}

impl Rig {
    pub(crate) fn new(chroot: &str) -> Self {
        let mut server = Server::new(chroot.parse().unwrap(), 0);
        server.handle_cluster(cluster(), 99);
        let mut rig = Self { client: server.handle_accept(peer(1), 0).unwrap(), server };
        rig.exchange(&greeting(0));
        rig
    }

    /// Switches to a new connection and sends `first` on it.
    pub(crate) fn connect(&mut self, first: &[u8]) -> Vec<u8> {
        self.client = self.server.handle_accept(peer(1), 0).unwrap();
        self.exchange(first)
    }

    pub(crate) fn exchange(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.server.handle_received(self.client, bytes, 0);
        let mut got = Vec::new();
        while let Some(wants) = self.server.wants(self.client).filter(|wants| !wants.send.is_empty()) {
            got.extend(wants.send);
            self.server.handle_sent(self.client, wants.send.len(), 0);
        }
        got
    }

    /// Sends a request, and returns the response body or the error code.
    pub(crate) fn ask(&mut self, operation: i32, path: &str, rest: &[u8]) -> Result<Vec<u8>, i32> {
        let response = self.exchange(&request(operation, path, rest));
        match int(&response[16..]) {
            0 => Ok(response[20..].to_vec()),
            code => Err(code),
        }
    }

    pub(crate) fn data(&mut self, path: &str) -> String {
        String::from_utf8_lossy(pieces(&self.ask(DATA, path, &[0]).unwrap()).next().unwrap()).into()
    }

    pub(crate) fn children(&mut self, path: &str) -> Vec<String> {
        let body = self.ask(CHILDREN, path, &[0]).unwrap();
        let names: Vec<String> = pieces(&body[4..]).map(|name| String::from_utf8_lossy(name).into()).collect();
        assert_eq!(int(&body) as usize, names.len());
        names
    }

    /// Changes the cluster, and returns the watch events that the client receives.
    pub(crate) fn change(&mut self, change: impl FnOnce(&mut Cluster)) -> Vec<String> {
        let mut cluster = self.server.cluster().clone();
        cluster.version += 1;
        change(&mut cluster);
        self.server.handle_cluster(cluster, 100);
        self.events_after(&[])
    }

    pub(crate) fn events_after(&mut self, bytes: &[u8]) -> Vec<String> {
        let names = ["", "created", "deleted", "data", "children"];
        let event = |frame: &[u8]| format!("{} {}", names[int(&frame[16..]) as usize], frame[28..].escape_ascii());
        pieces(&self.exchange(bytes)).filter(|frame| int(frame) == -1).map(event).collect()
    }

    pub(crate) fn is_open(&self) -> bool {
        self.server.wants(self.client).is_some()
    }

    pub(crate) fn reason(&mut self) -> Option<Reason> {
        self.server.poll_notice().map(|notice| notice.reason)
    }
}
