//! A node on loopback TCP and the real clock, with its files in memory. It uses a thread per connection, and a
//! connection per outbound request.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant, UNIX_EPOCH};

use protocol::client::{InFlight, Incoming};
use protocol::messages::api_versions::ApiVersion;
use protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, ControllerRegistrationResponse};
use protocol::{Reader, RequestHeader, ResponseHeader};

use crate::support::*;

const FRAME_BYTES_MAX: usize = 16 << 20;

pub(super) fn loopback(port: u16) -> Address {
    Address { host: "127.0.0.1".into(), port }
}

/// The node stops on drop.
pub(super) struct Host(Arc<Shared>);

struct Shared {
    /// `None` once stopped.
    node: Mutex<Option<Node>>,
    waiters: Mutex<BTreeMap<ReplyTo, Sender<Reply>>>,
    started: Instant,
}

impl Host {
    pub(super) fn start(listener: TcpListener, config: Config, files: Files) -> Self {
        let started = Instant::now();
        let node = Mutex::new(Some(Node::start(now(started), config, files)));
        let shared = Arc::new(Shared { node, waiters: Mutex::default(), started });
        let host = Host(shared.clone());
        listener.set_nonblocking(true).unwrap();
        spawn(move || {
            let mut connection_count = 0;
            while shared.on(|_, _| {}).is_some() {
                while let Ok((stream, _)) = listener.accept() {
                    let shared = shared.clone();
                    connection_count += 1;
                    spawn(move || shared.serve(stream, ReplyTo(connection_count)));
                }
                sleep(Duration::from_millis(10));
            }
        });
        host
    }

    pub(super) fn on<T>(&self, act: impl FnOnce(&mut Node, Now) -> T) -> T {
        self.0.on(act).expect("the node has panicked")
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if let Ok(mut node) = self.0.node.lock() {
            *node = None;
        }
    }
}

impl Shared {
    fn on<T>(self: &Arc<Self>, act: impl FnOnce(&mut Node, Now) -> T) -> Option<T> {
        let mut node = self.node.lock().ok()?;
        let (node, now) = (node.as_mut()?, now(self.started));
        node.quorum.handle_timeout(now);
        let mut effects = node.drain(now);
        let result = act(node, now);
        effects.extend(node.drain(now));
        for effect in effects {
            match effect {
                Effect::Send { id, to, request } => self.clone().send(id, to, request),
                Effect::Reply(to, reply) => drop(self.waiters.lock().unwrap().remove(&to).unwrap().send(reply)),
                Effect::Leader(_) | Effect::Alarm(_) => {
                    println!("{} ms, node {}: {effect:?}", now.mono_ms, node.config.local.id)
                }
                _ => {}
            }
        }
        Some(result)
    }

    fn send(self: Arc<Self>, id: RequestId, to: Address, request: Request<'static>) {
        spawn(move || call(&to, request, |it| self.on(|node, now| node.quorum.handle_response(now, id, it))));
    }

    /// A connection has one request at a time, so the connection's number identifies the request.
    fn serve(self: Arc<Self>, mut stream: TcpStream, reply_to: ReplyTo) -> Option<()> {
        let mut incoming = Incoming::new(FRAME_BYTES_MAX);
        loop {
            let frame = incoming.read(&mut stream).ok()?;
            let mut reader = Reader::new(&frame);
            let header = RequestHeader::decode(&mut reader).unwrap();
            let (key, version) = (ApiKey::try_from(header.api_key).unwrap(), header.api_version);
            // A Kafka controller registers with every leader. The quorum does not handle that, so it gets a success
            // response.
            let reply = match key {
                ApiKey::ControllerRegistration => None,
                _ => Some(self.round_trip(reply_to, &Request::decode(&mut reader, key, version).unwrap())?),
            };
            let response_frame = encoded(|w| {
                let start = w.begin_frame();
                ResponseHeader { correlation_id: header.correlation_id }.encode(w, key, version)?;
                match reply.as_ref().map(|reply| (reply, reply.response())) {
                    None => ControllerRegistrationResponse::default().encode(w, version)?,
                    Some((_, Response::ApiVersions(mut ours))) => {
                        ours.api_keys
                            .push(ApiVersion { api_key: ApiKey::ControllerRegistration as i16, ..Default::default() });
                        ours.encode(w, version)?;
                    }
                    Some((reply, _)) => reply.encode(w, version)?,
                }
                w.end_frame(start)
            });
            stream.write_all(&response_frame.unwrap()).ok()?;
        }
    }

    fn round_trip(self: &Arc<Self>, reply_to: ReplyTo, request: &Request<'_>) -> Option<Reply> {
        let (sender, receiver) = channel();
        self.waiters.lock().unwrap().insert(reply_to, sender);
        self.on(|node, now| node.quorum.handle_request(now, reply_to, LISTENER, request))?;
        receiver.recv_timeout(Duration::from_secs(30)).ok()
    }
}

/// Sends a request to a peer, in the highest version that both support.
pub(super) fn call<T>(to: &Address, request: Request<'_>, read: impl FnOnce(Result<Response<'_>, Failure>) -> T) -> T {
    assert_eq!(*to, loopback(to.port));
    let key = request.key();
    let result = TcpStream::connect(to.to_string()).and_then(|mut stream| {
        stream.set_read_timeout(Some(Duration::from_secs(15)))?;
        let hello = ApiVersionsRequest { client_software_name: "ringlog".into(), client_software_version: "0".into() };
        let body = exchange(&mut stream, Request::ApiVersions(hello), 4)?;
        let theirs = ApiVersionsResponse::decode(&mut Reader::new(&body), 4).unwrap().api_keys;
        let version = theirs.iter().find(|it| it.api_key == key as i16).unwrap().max_version.min(versions_of(key).max);
        Ok((exchange(&mut stream, request, version)?, version))
    });
    match result {
        Ok((body, version)) => read(Ok(Response::decode(&mut Reader::new(&body), key, version).unwrap())),
        Err(_) => read(Err(Failure::Unreachable)),
    }
}

fn exchange(stream: &mut TcpStream, request: Request<'_>, version: i16) -> io::Result<Vec<u8>> {
    let in_flight = InFlight { key: request.key(), version, correlation_id: 1 };
    stream.write_all(&in_flight.frame("ringlog", |w| request.encode(w, version)).unwrap())?;
    Ok(in_flight.body(&Incoming::new(FRAME_BYTES_MAX).read(stream)?).unwrap().to_vec())
}

fn now(started: Instant) -> Now {
    Now { mono_ms: started.elapsed().as_millis() as u64, wall_ms: UNIX_EPOCH.elapsed().unwrap().as_millis() as i64 }
}
