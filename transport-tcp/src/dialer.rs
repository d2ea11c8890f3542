//! Links over TCP, with or without TLS. Each has a task that receives and, while there is something to send, one that
//! sends.

use engine::io::{ConnId, Op, RecvInto};
use engine::mem::{Buf, Slice};
use engine::shard::Io;
use security::tls::config::Connector;
use security::tls::session::ClientSession;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::{Rc, Weak};
use transport::inbound::{Inbound, ReceivedFrame};
use transport::limits::{CONNECT_MS, RESPONSE_BYTES_MAX};
use transport::resolver::Resolver;
use transport::{Destination, Dial, Dialer, LinkId};

/// The links of one shard: one connection each.
pub struct TcpDialer {
    io: Io,
    links: BTreeMap<LinkId, Weak<Link>>,
}

/// Held by its tasks; the socket is closed when the last one has ended.
struct Link {
    io: Io,
    resolver: Resolver,
    conn: Cell<Option<ConnId>>,
    /// Set before `conn`, if the link uses TLS.
    tls: RefCell<Option<ClientSession>>,
    unsent: RefCell<Vec<Slice>>,
    is_sending: Cell<bool>,
    is_closed: Cell<bool>,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.conn.get().into_iter().for_each(|conn| self.io.detach(Op::CloseConn { conn }));
    }
}

impl TcpDialer {
    /// A dialer without links.
    pub fn new(io: Io) -> TcpDialer {
        TcpDialer { io, links: BTreeMap::new() }
    }
}

impl Dialer for TcpDialer {
    fn connect(&mut self, id: LinkId, Dial { to, tls, resolver, sink }: Dial) {
        let link = Rc::new(Link {
            io: self.io.clone(),
            resolver,
            conn: Cell::default(),
            tls: RefCell::default(),
            unsent: RefCell::default(),
            is_sending: Cell::default(),
            is_closed: Cell::default(),
        });
        self.links.insert(id, Rc::downgrade(&link));
        self.io.spawn(async move {
            if let Err(error) = link.run(&to, tls, |frame| sink(Ok(frame))).await {
                sink(Err(error));
            }
        });
    }

    fn send(&mut self, id: LinkId, frame: Vec<u8>) {
        if let Some(link) = self.links.get(&id).and_then(Weak::upgrade) {
            link.unsent.borrow_mut().push(frame.into());
            link.flush();
        }
    }

    fn close(&mut self, id: LinkId) {
        let Some(link) = self.links.remove(&id).and_then(|link| link.upgrade()) else { return };
        link.is_closed.set(true);
        if let Some(conn) = link.conn.get() {
            link.io.clone().spawn(async move { _ = link.io.call(Op::Shutdown { conn }).await });
        }
    }
}

impl Link {
    async fn run(
        self: &Rc<Self>,
        to: &Destination,
        tls: Option<Connector>,
        on_frame: impl Fn(Slice),
    ) -> io::Result<()> {
        let resolved = self.resolver.resolve(&self.io, &to.host).await?;
        let (conn, ip) = connect(&self.io, &resolved.addresses, to.port).await?;
        let session = tls.as_ref().map(|tls| tls.begin(&to.host)).transpose();
        self.tls.replace(session.inspect_err(|_| self.io.detach(Op::CloseConn { conn })).map_err(io::Error::other)?);
        self.conn.set(Some(conn));
        if resolved.is_stale {
            self.close_if_address_changed(conn, to.host.clone(), ip);
        }
        self.flush();
        if tls.is_some() { self.read_tls(conn, on_frame).await } else { self.read_plaintext(conn, on_frame).await }
    }

    /// Shuts the connection down if DNS no longer lists `ip` for `host`.
    fn close_if_address_changed(self: &Rc<Self>, conn: ConnId, host: String, ip: IpAddr) {
        let (io, resolver, link) = (self.io.clone(), self.resolver.clone(), Rc::downgrade(self));
        self.io.spawn(async move {
            if resolver.confirm(&io, &host, &|| link.strong_count() > 0).await.is_some_and(|all| !all.contains(&ip))
                && let Some(link) = link.upgrade()
            {
                link.io.call(Op::Shutdown { conn }).await;
            }
        });
    }

    /// Reads frames from a TLS connection.
    async fn read_tls(self: &Rc<Self>, conn: ConnId, on_frame: impl Fn(Slice)) -> io::Result<()> {
        let (mut inbound, mut completed) = (Inbound::new(RESPONSE_BYTES_MAX), Vec::new());
        while !self.is_closed.get() {
            let (mut records, mut decoded) = (self.receive(conn, RecvInto::Any).await?, Ok(()));
            let on_plaintext = |plain: &[u8]| {
                if decoded.is_ok() {
                    decoded = inbound.push(plain, &mut completed);
                }
                for complete in completed.drain(..) {
                    let ReceivedFrame::Frame(frame) = complete else {
                        unreachable!("responses never use zero-copy receives")
                    };
                    on_frame(frame);
                }
            };
            self.tls
                .borrow_mut()
                .as_mut()
                .map_or(Ok(()), |tls| tls.receive(records.as_mut_slice(), on_plaintext))
                .map_err(io::Error::other)?;
            decoded.map_err(|_| io::Error::other("its response is not valid Kafka protocol"))?;
            self.flush();
        }
        Ok(())
    }

    /// The buffers for the next send. With TLS, frames wait for the handshake.
    fn next_send(&self) -> io::Result<Vec<Slice>> {
        let Some(tls) = &mut *self.tls.borrow_mut() else { return Ok(self.unsent.take()) };
        let frames = if tls.is_handshaking() { Vec::new() } else { self.unsent.take() };
        let sealed = tls.seal(&Vec::from_iter(frames.iter().map(|frame| &frame[..]))).map_err(io::Error::other)?;
        Ok(if sealed.is_empty() { Vec::new() } else { vec![sealed.into()] })
    }

    /// Reads frames from a plaintext connection, without copying those that arrive complete.
    async fn read_plaintext(&self, conn: ConnId, on_frame: impl Fn(Slice)) -> io::Result<()> {
        let mut buffered = Slice::empty();
        while !self.is_closed.get() {
            let frame_bytes = 4 + buffered.first_chunk().map_or(0, |length| u32::from_be_bytes(*length) as usize);
            if frame_bytes > RESPONSE_BYTES_MAX {
                return Err(io::Error::other("its response is not plaintext Kafka protocol"));
            } else if buffered.len() >= frame_bytes {
                on_frame(buffered.slice(4..frame_bytes));
                buffered = buffered.slice(frame_bytes..buffered.len());
            } else if buffered.is_empty() {
                // An idle connection holds no buffer.
                drop(buffered);
                buffered = self.receive(conn, RecvInto::Any).await?.freeze();
            } else {
                let mut buf = Buf::with_capacity(frame_bytes);
                buf.extend_from_slice(&buffered);
                while buf.len() < frame_bytes {
                    buf = self
                        .receive(
                            conn,
                            if buf.capacity() == frame_bytes { RecvInto::Fill(buf) } else { RecvInto::Buf(buf) },
                        )
                        .await?;
                }
                buffered = buf.freeze();
            }
        }
        Ok(())
    }

    async fn receive(&self, conn: ConnId, into: RecvInto) -> io::Result<Buf> {
        let done = self.io.call(Op::Recv { conn, into }).await;
        match (done.result?, done.op) {
            (1.., Op::Recv { into: RecvInto::Buf(buf) | RecvInto::Fill(buf), .. }) => Ok(buf),
            _ => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "it closes the connection")),
        }
    }

    fn flush(self: &Rc<Self>) {
        let Some(conn) = self.conn.get().filter(|_| !self.is_sending.replace(true)) else { return };
        let link = Rc::clone(self);
        self.io.spawn(async move {
            while !link.is_closed.get() {
                let sent = match link.next_send() {
                    Ok(bufs) if bufs.is_empty() => break,
                    Ok(bufs) => link.io.call(Op::Send { conn, bufs }).await.result,
                    Err(error) => Err(error),
                };
                if sent.is_err() {
                    // The receiving task reports the error. `is_sending` stays set, so nothing more is sent.
                    link.io.call(Op::Shutdown { conn }).await;
                    return;
                }
            }
            link.is_sending.set(false);
        });
    }
}

/// Tries the addresses of the host in turn. The error is that of the first.
async fn connect(io: &Io, addresses: &[IpAddr], port: u16) -> io::Result<(ConnId, IpAddr)> {
    let mut failure = None;
    for &ip in addresses {
        let op = Op::Connect { to: SocketAddr::new(ip, port), until: io.now().plus_millis(CONNECT_MS), local: None };
        match io.call(op).await.result {
            Ok(conn) => return Ok((ConnId(conn), ip)),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    Err(failure.unwrap_or_else(|| io::Error::new(io::ErrorKind::NotFound, "its name resolves to no address")))
}
