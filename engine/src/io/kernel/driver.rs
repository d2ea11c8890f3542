//! What all kernel-backed drivers share: clocks, timers, connect timeouts and waking other shards. A driver implements
//! [`KernelDriver`] for the rest, which makes it a [`Driver`].

use super::clock;
use super::timers::Timers;
use crate::io::{Caps, ConnId, DetachedConn, Driver, FileId, ListenerId, Op, OpCompletion, Token, UdpId, Waker};
use crate::time::{Mono, Wall};
use std::fs::File;
use std::io;
use std::net::{TcpListener, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

/// The state that every kernel-backed driver has.
pub(in crate::io) struct Common {
    pub(in crate::io) caps: Caps,
    /// Completions for the next reap.
    pub(in crate::io) ready: Vec<OpCompletion>,
    timers: Timers,
    /// Connect timeouts.
    deadlines: Timers,
    /// The number of pending connects.
    connecting: usize,
    waker: Arc<dyn Waker>,
    peers: Vec<Arc<dyn Waker>>,
}

impl Common {
    pub(in crate::io) fn new(caps: Caps, waker: Arc<dyn Waker>) -> Common {
        Common {
            caps,
            ready: Vec::new(),
            timers: Timers::default(),
            deadlines: Timers::default(),
            connecting: 0,
            waker,
            peers: Vec::new(),
        }
    }

    pub(in crate::io) fn complete(&mut self, token: Token, result: io::Result<u32>, op: Op) {
        self.ready.push(OpCompletion { token, result, op });
    }

    /// The earliest expiry among the timers and connect timeouts.
    fn next_due(&self) -> Option<Mono> {
        self.timers.next().into_iter().chain(self.deadlines.next()).min()
    }

    fn complete_timers(&mut self, now: Mono) {
        while let Some((at, token)) = self.timers.pop_due(now) {
            self.complete(token, Ok(0), Op::Timer { at });
        }
    }

    /// Reports a connect that was cancelled by its deadline as ETIMEDOUT.
    fn mark_connect_timeouts(&mut self) {
        if self.connecting == 0 {
            return;
        }
        for done in self.ready.iter_mut().filter(|done| matches!(done.op, Op::Connect { .. })) {
            self.connecting -= 1;
            let is_before_deadline = self.deadlines.cancel(done.token).is_some();
            let is_cancelled = matches!(&done.result, Err(error) if error.kind() == io::ErrorKind::Interrupted);
            if is_cancelled && !is_before_deadline {
                done.result = Err(io::Error::from_raw_os_error(libc::ETIMEDOUT));
            }
        }
    }
}

/// The driver-specific part: ops on files, paths and sockets.
pub(in crate::io) trait KernelDriver {
    fn common(&self) -> &Common;
    fn common_mut(&mut self) -> &mut Common;

    /// Starts an op on a file, a path or a socket.
    fn start(&mut self, token: Token, op: Op);
    /// Cancels the op with this token if it is a socket op. Disk ops always run to completion.
    fn cancel_op(&mut self, token: Token);
    /// Submits the started ops, and moves completions to [`Common::ready`]. Does not block.
    fn collect(&mut self);
    /// Whether there are completions that are not collected yet.
    fn has_completions(&self) -> bool {
        false
    }
    /// Waits for a completion or a wake-up, at most for `limit`.
    fn wait(&mut self, limit: Option<Duration>);
    /// As [`Driver::expect_overwrites`].
    fn expect_overwrites(&mut self, file: FileId) {
        let _ = file;
    }
    /// As [`Driver::submit_shared_sync`].
    fn submit_shared_sync(&mut self, token: Token, files: &[FileId]) -> bool {
        let _ = (token, files);
        false
    }

    /// As [`Driver::adopt_listener`].
    fn adopt_listener(&mut self, listener: TcpListener) -> io::Result<ListenerId>;
    /// As [`Driver::adopt_datagrams`].
    fn adopt_datagrams(&mut self, socket: UdpSocket) -> io::Result<UdpId>;
    /// As [`Driver::hold`].
    fn hold(&mut self, files: &[Arc<File>]) -> io::Result<()> {
        let _ = files;
        Ok(())
    }
    /// As [`Driver::hands_over`].
    fn supports_migration(&self) -> bool {
        true
    }
    /// As [`Driver::release_conn`].
    fn release_conn(&mut self, conn: ConnId) -> Option<DetachedConn>;
    /// As [`Driver::adopt_conn`].
    fn adopt_conn(&mut self, socket: DetachedConn) -> io::Result<ConnId>;
    /// As [`Driver::copied_bytes`].
    fn copied_bytes(&self) -> u64 {
        0
    }
}

impl<D: KernelDriver> Driver for D {
    fn submit(&mut self, token: Token, op: Op) {
        match op {
            Op::Timer { at } => self.common_mut().timers.insert(at, token),
            Op::Wake(shard) => {
                let common = self.common_mut();
                if let Some(peer) = common.peers.get(usize::from(shard.0)) {
                    peer.wake();
                }
                common.complete(token, Ok(0), op);
            }
            Op::Cancel(other) => {
                let common = self.common_mut();
                match common.timers.cancel(other) {
                    Some(at) => common.complete(other, Err(io::ErrorKind::Interrupted.into()), Op::Timer { at }),
                    None => self.cancel_op(other),
                }
                self.common_mut().complete(token, Ok(0), op);
            }
            Op::Connect { until, .. } => {
                let common = self.common_mut();
                common.deadlines.insert(until, token);
                common.connecting += 1;
                self.start(token, op);
            }
            op => self.start(token, op),
        }
    }

    fn reap(&mut self, out: &mut Vec<OpCompletion>) -> usize {
        let before = out.len();
        self.collect();
        if self.common().next_due().is_some() {
            let now = clock::mono();
            self.common_mut().complete_timers(now);
            while let Some((_, token)) = self.common_mut().deadlines.pop_due(now) {
                self.cancel_op(token);
            }
        }

        let common = self.common_mut();
        common.mark_connect_timeouts();
        out.append(&mut common.ready);
        out.len() - before
    }

    fn park(&mut self, until: Option<Mono>) {
        if self.common().ready.is_empty() && !self.has_completions() {
            let until = until.into_iter().chain(self.common().next_due()).min();
            self.wait(until.map(|at| at.since(clock::mono())));
        }
    }

    fn expect_overwrites(&mut self, file: FileId) {
        KernelDriver::expect_overwrites(self, file);
    }

    fn submit_shared_sync(&mut self, token: Token, files: &[FileId]) -> bool {
        KernelDriver::submit_shared_sync(self, token, files)
    }

    fn now(&self) -> Mono {
        clock::mono()
    }

    fn wall(&self) -> Wall {
        clock::wall()
    }

    fn random(&mut self) -> u64 {
        clock::random()
    }

    fn caps(&self) -> &Caps {
        &self.common().caps
    }

    fn waker(&self) -> Arc<dyn Waker> {
        Arc::clone(&self.common().waker)
    }

    fn set_peers(&mut self, peers: Vec<Arc<dyn Waker>>) {
        self.common_mut().peers = peers;
    }

    fn hold(&mut self, files: &[Arc<File>]) -> io::Result<()> {
        KernelDriver::hold(self, files)
    }

    fn hands_over(&self) -> bool {
        KernelDriver::supports_migration(self)
    }

    fn release_conn(&mut self, conn: ConnId) -> Option<DetachedConn> {
        KernelDriver::release_conn(self, conn)
    }

    fn adopt_conn(&mut self, socket: DetachedConn) -> io::Result<ConnId> {
        KernelDriver::adopt_conn(self, socket)
    }

    fn copied_bytes(&self) -> u64 {
        KernelDriver::copied_bytes(self)
    }

    fn adopt_listener(&mut self, listener: TcpListener) -> io::Result<ListenerId> {
        KernelDriver::adopt_listener(self, listener)
    }

    fn adopt_datagrams(&mut self, socket: UdpSocket) -> io::Result<UdpId> {
        KernelDriver::adopt_datagrams(self, socket)
    }
}
