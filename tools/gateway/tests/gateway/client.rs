//! A minimal blocking Kafka client.

use crate::broker::frame;
use protocol::client::{Answer, Api, InFlight, Incoming};
use protocol::messages::MetadataRequest;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// The read timeout, which is longer than any operation takes.
const READ_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) struct Client {
    pub(crate) tcp: TcpStream,
    next_correlation_id: i32,
}

impl Client {
    pub(crate) fn to(address: SocketAddr) -> Client {
        let tcp = TcpStream::connect(address).unwrap();
        tcp.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
        Client { tcp, next_correlation_id: 1 }
    }

    pub(crate) fn send<Q: Api>(&mut self, request: &Q, version: i16) -> InFlight {
        let in_flight = InFlight { key: Q::KEY, version, correlation_id: self.next_correlation_id };
        self.tcp.write_all(&frame(request, version, self.next_correlation_id)).unwrap();
        self.next_correlation_id += 1;
        in_flight
    }

    /// The next frame, without its length.
    pub(crate) fn receive(&mut self) -> io::Result<Vec<u8>> {
        Incoming::default().read(&mut self.tcp)
    }

    pub(crate) fn call<Q: Api>(&mut self, request: &Q, version: i16) -> Answer<Q> {
        let in_flight = self.send(request, version);
        Answer::new(&in_flight, self.receive().unwrap()).unwrap()
    }

    /// The id of the connected broker, and the broker addresses in its Metadata response.
    pub(crate) fn cluster(&mut self) -> (i32, Vec<(i32, SocketAddr)>) {
        let response = self.call(&MetadataRequest::default(), 9);
        let response = response.read();
        let at = |host: &str, port: i32| SocketAddr::new(host.parse().unwrap(), port as u16);
        let brokers = response.brokers.iter().map(|broker| (broker.node_id, at(&broker.host, broker.port)));
        (response.controller_id, brokers.collect())
    }

    pub(crate) fn is_served(&mut self) -> bool {
        self.tcp.write_all(&frame(&MetadataRequest::default(), 9, 0)).is_ok() && self.receive().is_ok()
    }

    /// Waits for the peer to close the connection. A reset is an error.
    pub(crate) fn end(&mut self) -> io::Result<()> {
        match self.tcp.read(&mut [0])? {
            0 => Ok(()),
            _ => panic!("bytes that were not expected"),
        }
    }
}
