//! A Kafka client of few words.

use crate::broker::frame;
use protocol::client::{Answer, Api, InFlight, Incoming};
use protocol::messages::MetadataRequest;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Longer than anything takes.
const PATIENCE: Duration = Duration::from_secs(20);

pub(crate) struct Client {
    pub(crate) tcp: TcpStream,
    next: i32,
}

impl Client {
    pub(crate) fn to(address: SocketAddr) -> Client {
        let tcp = TcpStream::connect(address).unwrap();
        tcp.set_read_timeout(Some(PATIENCE)).unwrap();
        Client { tcp, next: 1 }
    }

    pub(crate) fn send<Q: Api>(&mut self, request: &Q, version: i16) -> InFlight {
        let asked = InFlight { key: Q::KEY, version, correlation_id: self.next };
        self.tcp.write_all(&frame(request, version, self.next)).unwrap();
        self.next += 1;
        asked
    }

    /// The next frame, without its length.
    pub(crate) fn receive(&mut self) -> io::Result<Vec<u8>> {
        Incoming::default().read(&mut self.tcp)
    }

    pub(crate) fn ask<Q: Api>(&mut self, request: &Q, version: i16) -> Answer<Q> {
        let asked = self.send(request, version);
        Answer::new(&asked, self.receive().unwrap()).unwrap()
    }

    /// The id of the broker at the other end, and where it says that brokers are.
    pub(crate) fn cluster(&mut self) -> (i32, Vec<(i32, SocketAddr)>) {
        let answer = self.ask(&MetadataRequest::default(), 9);
        let answer = answer.read();
        let at = |host: &str, port: i32| SocketAddr::new(host.parse().unwrap(), port as u16);
        let brokers = answer.brokers.iter().map(|broker| (broker.node_id, at(&broker.host, broker.port)));
        (answer.controller_id, brokers.collect())
    }

    pub(crate) fn is_served(&mut self) -> bool {
        self.tcp.write_all(&frame(&MetadataRequest::default(), 9, 0)).is_ok() && self.receive().is_ok()
    }

    /// Whether the other side has ended the connection, and how.
    pub(crate) fn end(&mut self) -> io::Result<()> {
        match self.tcp.read(&mut [0])? {
            0 => Ok(()),
            _ => panic!("bytes that were not expected"),
        }
    }
}
