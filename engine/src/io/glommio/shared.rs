//! The state that a glommio driver's tasks share: files, sockets and completions.

use super::files::{Devices, File};
use super::sockets::{self, Conn, Scratch, Udp};
use crate::io::kernel::slots::Slots;
use crate::io::kernel::socket;
use crate::io::{ConnId, FileId, ListenerId, Op, OpCompletion, OpenMode, Token, UdpId};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::future::poll_fn;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

/// Work that must start inside the executor.
pub(super) enum Start {
    Op(Token, Op),
    /// A file that a disk thread has opened, with its op and whether it uses direct I/O.
    Adopt(Token, Op, OwnedFd, bool),
    /// Cancels the op with this token, if it is a socket op.
    Cancel(Token),
}

/// The cancellation flag of a socket op.
#[derive(Default)]
pub(super) struct Cancellation {
    requested: Cell<bool>,
    registered_waker: RefCell<Option<Waker>>,
}

impl Cancellation {
    /// Whether the op is cancelled. If not, its task is woken when it is.
    pub(super) fn is_requested(&self, cx: &Context<'_>) -> bool {
        let mut registered_waker = self.registered_waker.borrow_mut();
        if !registered_waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            *registered_waker = Some(cx.waker().clone());
        }
        self.requested.get()
    }

    /// Polls an op until it is ready. Fails with `Interrupted` if it is cancelled first.
    pub(super) async fn run<T>(&self, mut poll: impl FnMut(&mut Context<'_>) -> Poll<io::Result<T>>) -> io::Result<T> {
        poll_fn(|cx| if self.is_requested(cx) { Poll::Ready(Err(io::ErrorKind::Interrupted.into())) } else { poll(cx) })
            .await
    }

    fn request(&self) {
        self.requested.set(true);
        let registered_waker = self.registered_waker.take();
        if let Some(waker) = registered_waker {
            waker.wake();
        }
    }
}

pub(super) struct Shared {
    files: RefCell<Slots<Rc<File>>>,
    listeners: RefCell<Slots<Rc<TcpListener>>>,
    conns: RefCell<Slots<Rc<Conn>>>,
    udp: RefCell<Slots<Rc<Udp>>>,
    /// The cancellation flags of the pending socket ops.
    cancellations: RefCell<HashMap<Token, Rc<Cancellation>>>,
    scratch: RefCell<Scratch>,
    /// The number of running tasks.
    pub(super) running: Cell<usize>,
    pub(super) ready: RefCell<Vec<OpCompletion>>,
    pub(super) devices: Devices,
    /// The task that waits for completions.
    pub(super) root: RefCell<Option<Waker>>,
}

impl Shared {
    pub(super) fn new() -> Rc<Shared> {
        Rc::new(Shared {
            files: RefCell::new(Slots::new()),
            listeners: RefCell::new(Slots::new()),
            conns: RefCell::new(Slots::new()),
            udp: RefCell::new(Slots::new()),
            cancellations: RefCell::default(),
            scratch: RefCell::new(Scratch::new()),
            running: Cell::new(0),
            ready: RefCell::default(),
            devices: Devices::new(),
            root: RefCell::default(),
        })
    }

    #[expect(clippy::expect_used, reason = "a FileId is issued by Open only, and valid until Close")]
    pub(super) fn file(&self, file: FileId) -> Rc<File> {
        Rc::clone(self.files.borrow().get(file.0).expect("the file is open"))
    }

    #[expect(clippy::expect_used, reason = "a ConnId is issued by Accept only, and valid until CloseConn")]
    pub(super) fn conn(&self, conn: ConnId) -> Rc<Conn> {
        Rc::clone(self.conns.borrow().get(conn.0).expect("the connection is open"))
    }

    #[expect(clippy::expect_used, reason = "a ListenerId is issued by adopt_listener only, and stays valid")]
    fn listener(&self, listener: ListenerId) -> Rc<TcpListener> {
        Rc::clone(self.listeners.borrow().get(listener.0).expect("the listener is open"))
    }

    pub(super) fn insert_listener(&self, listener: TcpListener) -> ListenerId {
        ListenerId(self.listeners.borrow_mut().insert(Rc::new(listener)))
    }

    pub(super) fn complete(&self, token: Token, result: io::Result<u32>, op: Op) {
        self.ready.borrow_mut().push(OpCompletion { token, result, op });
        let root = self.root.take();
        if let Some(root) = root {
            root.wake();
        }
    }

    #[expect(clippy::expect_used, reason = "a UdpId is issued by UdpBind only, and valid until UdpClose")]
    pub(super) fn udp(&self, socket: UdpId) -> Rc<Udp> {
        Rc::clone(self.udp.borrow().get(socket.0).expect("the socket is open"))
    }

    pub(super) fn udp_bind(&self, address: &mut SocketAddr) -> io::Result<u32> {
        let socket = Udp::bind(address)?;
        Ok(self.insert_udp(socket).0)
    }

    pub(super) fn insert_udp(&self, socket: Udp) -> UdpId {
        UdpId(self.udp.borrow_mut().insert(Rc::new(socket)))
    }

    pub(super) fn udp_close(&self, socket: UdpId) {
        let udp = self.udp.borrow_mut().remove(socket.0);
        assert!(
            udp.is_some_and(|udp| udp.pending.get() == 0),
            "a datagram socket is closed once, when nothing is pending on it"
        );
    }

    /// The socket closes when the executor next runs. Until then, its poll in the ring keeps it open.
    pub(super) fn close_conn(&self, conn: ConnId) {
        let state = self.conns.borrow_mut().remove(conn.0);
        let idle = state.is_some_and(|state| !state.receiving.get() && !state.sending.get());
        assert!(idle, "a connection is closed once, when nothing is pending on it");
    }

    /// Cancels all socket ops. Call it inside the executor.
    pub(super) fn cancel_all(&self) {
        let cancellations: Vec<_> = self.cancellations.borrow().values().cloned().collect();
        cancellations.iter().for_each(|cancellation| cancellation.request());
    }

    /// Closes all files and connections. Call it inside the executor.
    pub(super) fn clear(&self) {
        let files = self.files.replace(Slots::new());
        let conns = self.conns.replace(Slots::new());
        drop((files, conns));
    }

    /// Starts `start`. Call it inside the executor.
    pub(super) fn begin(self: &Rc<Self>, start: Start) {
        let shared = Rc::clone(self);
        match start {
            Start::Cancel(token) => {
                let cancellation = self.cancellations.borrow().get(&token).cloned();
                if let Some(cancellation) = cancellation {
                    cancellation.request();
                }
            }
            Start::Op(token, op) => self.spawn(async move { shared.perform(token, op).await }),
            Start::Adopt(token, op, file, is_direct) => {
                self.spawn(async move { shared.adopt(token, op, file, is_direct).await });
            }
        }
    }

    fn spawn(self: &Rc<Self>, task: impl Future<Output = ()> + 'static) {
        let shared = Rc::clone(self);
        self.running.set(self.running.get() + 1);
        let counted = async move {
            task.await;
            shared.running.set(shared.running.get() - 1);
        };
        glommio::spawn_local(counted).detach();
    }

    async fn adopt(&self, token: Token, op: Op, file: OwnedFd, is_direct: bool) {
        let Op::Open { path, mode, .. } = &op else { unreachable!("only opens make files") };
        let adopted = match mode {
            OpenMode::ReadDirect | OpenMode::WriteDirect | OpenMode::CreateDirect if is_direct => {
                File::direct(file, path, *mode, &self.devices).await
            }
            _ => Ok(File::buffered(file)),
        };
        let result = adopted.map(|file| self.files.borrow_mut().insert(Rc::new(file)));
        self.complete(token, result, op);
    }

    async fn perform(&self, token: Token, mut op: Op) {
        let result = match &mut op {
            Op::Read { file, at, buf } => self.file(*file).read(*at, buf, &self.devices.direct).await,
            Op::WriteV { file, at, bufs } => self.file(*file).write(*at, bufs, &self.devices.direct).await,
            // glommio has no synchronous write.
            Op::WriteSynced { file, at, bufs } => {
                let file = self.file(*file);
                match file.write(*at, bufs, &self.devices.direct).await {
                    Ok(written) => file.sync().await.map(|_| written),
                    failed => failed,
                }
            }
            Op::SyncData { file } => self.file(*file).sync().await,
            Op::Close { file } => self.close(*file).await,
            Op::Accept { listener, peer, local } => {
                let (listener, cancellation) = (self.listener(*listener), self.register_cancellation(token));
                let accepted = sockets::accept(&listener, &cancellation).await;
                accepted.map(|conn| {
                    (*peer, *local) = (socket::peer(conn.fd()), socket::local(conn.fd()));
                    self.conns.borrow_mut().insert(Rc::new(conn))
                })
            }
            Op::Connect { to, local, .. } => {
                let cancellation = self.register_cancellation(token);
                let connected = sockets::connect(*to, &cancellation).await;
                connected.map(|conn| {
                    *local = socket::local(conn.fd());
                    self.conns.borrow_mut().insert(Rc::new(conn))
                })
            }
            Op::Recv { conn, into } => {
                let (conn, cancellation) = (self.conn(*conn), self.register_cancellation(token));
                let result = conn.recv(into, &cancellation, &self.scratch).await;
                conn.receiving.set(false);
                result
            }
            Op::Send { conn, bufs } => {
                let (conn, cancellation) = (self.conn(*conn), self.register_cancellation(token));
                let result = conn.send(bufs, &cancellation, &self.scratch).await;
                conn.sending.set(false);
                result
            }
            Op::UdpRecv { socket, buf, datagrams } => {
                let (udp, cancellation) = (self.udp(*socket), self.register_cancellation(token));
                let result = udp.recv(buf, datagrams, &cancellation, &self.scratch).await;
                udp.pending.update(|pending| pending - 1);
                result
            }
            Op::UdpSend { socket, datagrams, bufs } => {
                let (udp, cancellation) = (self.udp(*socket), self.register_cancellation(token));
                let result = udp.send(datagrams, bufs, &cancellation, &self.scratch).await;
                udp.pending.update(|pending| pending - 1);
                result
            }
            other => unreachable!("{other:?} is not for the executor"),
        };
        self.cancellations.borrow_mut().remove(&token);
        self.complete(token, result, op);
    }

    /// A file with pending ops closes after the last of them.
    async fn close(&self, file: FileId) -> io::Result<u32> {
        let file = self.files.borrow_mut().remove(file.0);
        if let Some(file) = file.and_then(Rc::into_inner) {
            file.close().await;
        }
        Ok(0)
    }

    fn register_cancellation(&self, token: Token) -> Rc<Cancellation> {
        let cancellation = Rc::<Cancellation>::default();
        self.cancellations.borrow_mut().insert(token, Rc::clone(&cancellation));
        cancellation
    }
}
