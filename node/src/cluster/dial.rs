//! A shard's connections to other nodes: frames out, frames in. Each has a task that receives and, while there is something to send,
//! one that sends. Timeouts and what the frames mean are the broker's.

use super::Inbox;
use crate::store::Mem;
use crate::{listen, sys};
use broker::Input;
use broker::cluster::{ClusterInput, LinkId};
use engine::io::{ConnId, Op, RecvInto};
use engine::mem::{Buf, Slice};
use engine::shard::Io;
use raft::Address;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::{Rc, Weak};
use std::sync::mpsc::{self, TryRecvError};

/// Milliseconds for one address to answer: a lost SYN is sent again within them.
const CONNECT_MS: u64 = 1_500;
/// Milliseconds between two looks at a name that is being resolved.
const RESOLVE_MS: u64 = 2;
/// Longest answer, in bytes. The first four bytes of HTTP, SSH and TLS all read as more.
const FRAME_BYTES_MAX: usize = 320 << 20;

/// The connections of one shard.
#[derive(Default)]
pub struct Dialer {
    links: BTreeMap<LinkId, Weak<Link>>,
}

/// Held by its tasks; the socket is closed when the last one has ended.
struct Link {
    io: Io,
    conn: Cell<Option<ConnId>>,
    unsent: RefCell<Vec<Slice>>,
    is_sending: Cell<bool>,
    is_closed: Cell<bool>,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.conn.get().into_iter().for_each(|conn| self.io.detach(Op::CloseConn { conn }));
    }
}

impl Dialer {
    /// Opens a connection; its frames and its end come to `inbox`.
    pub fn connect(&mut self, io: &Io, id: LinkId, to: Address, inbox: Inbox) {
        let link = Rc::new(Link {
            io: io.clone(),
            conn: Cell::default(),
            unsent: RefCell::default(),
            is_sending: Cell::default(),
            is_closed: Cell::default(),
        });
        self.links.insert(id, Rc::downgrade(&link));
        io.spawn(async move {
            let tell = |input| inbox.borrow_mut().push_back(Input::Cluster(input));
            if let Err(error) = link.run(&to, |frame| tell(ClusterInput::Frame(id, Mem::Slice(frame)))).await {
                tell(ClusterInput::Closed(id, error));
            }
        });
    }

    /// Sends a frame, once the connection is there.
    pub fn send(&self, id: LinkId, frame: Vec<u8>) {
        if let Some(link) = self.links.get(&id).and_then(Weak::upgrade) {
            link.unsent.borrow_mut().push(frame.into());
            link.flush();
        }
    }

    /// Ends a connection.
    pub fn close(&mut self, id: LinkId) {
        let Some(link) = self.links.remove(&id).and_then(|link| link.upgrade()) else { return };
        link.is_closed.set(true);
        if let Some(conn) = link.conn.get() {
            link.io.clone().spawn(async move { _ = link.io.call(Op::Shutdown { conn }).await });
        }
    }
}

impl Link {
    async fn run(self: &Rc<Self>, to: &Address, take: impl Fn(Slice)) -> io::Result<()> {
        let conn = connect(&self.io, to).await?;
        self.conn.set(Some(conn));
        self.flush();
        let mut rest = Slice::empty();
        while !self.is_closed.get() {
            let wanted = 4 + rest.first_chunk().map_or(0, |length| u32::from_be_bytes(*length) as usize);
            if wanted > FRAME_BYTES_MAX {
                return Err(io::Error::other("what it sends is not Kafka's protocol in plaintext"));
            } else if rest.len() >= wanted {
                take(rest.slice(4..wanted));
                rest = rest.slice(wanted..rest.len());
            } else if rest.is_empty() {
                // An idle connection holds no buffer.
                drop(rest);
                rest = self.receive(conn, RecvInto::Any).await?.freeze();
            } else {
                let mut buf = Buf::with_capacity(wanted);
                buf.extend_from_slice(&rest);
                while buf.len() < wanted {
                    buf = self
                        .receive(conn, if buf.capacity() == wanted { RecvInto::Fill(buf) } else { RecvInto::Buf(buf) })
                        .await?;
                }
                rest = buf.freeze();
            }
        }
        Ok(())
    }

    async fn receive(&self, conn: ConnId, into: RecvInto) -> io::Result<Buf> {
        let done = self.io.call(Op::Recv { conn, into }).await;
        match (done.result?, done.op) {
            (1.., Op::Recv { into: RecvInto::Buf(buf) | RecvInto::Fill(buf), .. }) => Ok(buf),
            _ => Err(io::Error::other("it closes the connection")),
        }
    }

    fn flush(self: &Rc<Self>) {
        let Some(conn) = self.conn.get().filter(|_| !self.is_sending.replace(true)) else { return };
        let link = Rc::clone(self);
        self.io.spawn(async move {
            while !link.is_closed.get() && !link.unsent.borrow().is_empty() {
                if link.io.call(Op::Send { conn, bufs: link.unsent.take() }).await.result.is_err() {
                    // The task that receives says so, and nothing is sent any more.
                    link.io.call(Op::Shutdown { conn }).await;
                    return;
                }
            }
            link.is_sending.set(false);
        });
    }
}

/// Tries the addresses of the host in turn, IPv4 first. The error is that of the first.
async fn connect(io: &Io, to: &Address) -> io::Result<ConnId> {
    let (mut addresses, mut failure) = (resolve(io, &to.host).await?, None);
    addresses.sort_by_key(IpAddr::is_ipv6);
    for ip in addresses {
        let op = Op::Connect { to: SocketAddr::new(ip, to.port), until: io.now().plus_millis(CONNECT_MS), local: None };
        match io.call(op).await.result {
            Ok(conn) => return Ok(ConnId(conn)),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    Err(failure.unwrap_or_else(|| io::Error::other("its name has no address")))
}

/// A name is looked up for each connection, since a node may come back at another address. The resolver blocks, so it has a thread.
async fn resolve(io: &Io, host: &str) -> io::Result<Vec<IpAddr>> {
    if let Ok(ip) = host.parse() {
        return Ok(vec![ip]);
    }
    let ((sender, receiver), host) = (mpsc::channel(), host.to_owned());
    sys::spawn_undisturbed("resolver", move || drop(sender.send(listen::addresses_of(&host))))?;
    loop {
        match receiver.try_recv() {
            Ok(Ok(addresses)) => return Ok(addresses),
            Err(TryRecvError::Empty) => io.sleep_until(io.now().plus_millis(RESOLVE_MS)).await,
            Ok(Err(_)) | Err(TryRecvError::Disconnected) => return Err(io::Error::other("its name is not known here")),
        }
    }
}
