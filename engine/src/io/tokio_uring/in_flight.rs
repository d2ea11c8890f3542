//! The ops in flight of one driver, and the future that the runtime runs: it submits queued ops, handles completions,
//! and resubmits incomplete ops.

use super::entry;
use super::operation::{self, Barrier, Completed, Submitted};
use super::provided::ProvidedBuffers;
use super::wakeup::Wakeups;
use crate::io::Token;
use crate::io::kernel::ring_op::{RingOp, Step, is_cancellable};
use crate::io::kernel::slots::Slots;
use crate::io::kernel::wake::EventWaker;
use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::time::Sleep;

/// How long to run the runtime.
pub(super) enum Until<'a> {
    /// Until everything queued is submitted, and the completions that were ready are handled.
    Submitted(Option<Barrier>),
    /// Until a completion, a wake-up or the timeout.
    Event(Option<Pin<&'a mut Sleep>>),
}

/// A finished op.
pub(super) struct Finished {
    pub(super) ring_op: Box<RingOp>,
    pub(super) result: io::Result<u32>,
}

struct Started {
    token: Token,
    fd: RawFd,
    /// It is a socket op, so it can be cancelled.
    is_socket_op: bool,
    cancelled: bool,
    submitted: Submitted,
}

/// The eventfd, as tokio needs it.
struct EventFd(Arc<EventWaker>);

impl AsRawFd for EventFd {
    fn as_raw_fd(&self) -> RawFd {
        self.0.fd()
    }
}

pub(super) struct InFlight {
    started: Slots<Started>,
    /// Ops that wait for the runtime to run.
    queued: VecDeque<Box<RingOp>>,
    /// Descriptors whose ops are to be cancelled.
    cancelled_fds: Vec<RawFd>,
    pub(super) finished_ops: Vec<Finished>,
    /// Disk ops for which the kernel could not start a worker.
    #[expect(clippy::vec_box, reason = "the ops are already boxed, to keep their addresses stable")]
    pub(super) unstarted: Vec<Box<RingOp>>,
    /// A file fell back to buffered I/O.
    pub(super) is_direct_io_rejected: bool,
    provided: ProvidedBuffers,
    wakeups: Arc<Wakeups>,
    /// By slot. They are reused, because creating one allocates.
    wakers: Vec<Waker>,
    /// Scratch space for [`InFlight::handle_woken`].
    slots: Vec<u32>,
    event: AsyncFd<EventFd>,
}

impl InFlight {
    /// Call it inside the runtime.
    pub(super) fn new(waker: &Arc<EventWaker>) -> io::Result<InFlight> {
        let event = EventFd(Arc::clone(waker));
        // SAFETY: the waker, which `event` shares, keeps its descriptor open for as long as it is registered.
        let event = unsafe { AsyncFd::register_with_interest(event, Interest::READABLE) };
        Ok(InFlight {
            started: Slots::new(),
            queued: VecDeque::new(),
            cancelled_fds: Vec::new(),
            finished_ops: Vec::new(),
            unstarted: Vec::new(),
            is_direct_io_rejected: false,
            provided: ProvidedBuffers::new(),
            wakeups: Arc::default(),
            wakers: Vec::new(),
            slots: Vec::new(),
            event: event.map_err(|refused| refused.into_parts().1)?,
        })
    }

    /// Queues `ring_op` until the runtime next runs.
    pub(super) fn queue(&mut self, ring_op: Box<RingOp>) {
        self.queued.push_back(ring_op);
    }

    /// Whether no op or cancellation is queued.
    pub(super) fn is_queue_empty(&self) -> bool {
        self.queued.is_empty() && self.cancelled_fds.is_empty()
    }

    /// Whether no op is queued or in flight.
    pub(super) fn is_empty(&self) -> bool {
        self.queued.is_empty() && self.started.ids().next().is_none()
    }

    /// Cancels the op with this token if it is a socket op. Disk ops always run to completion.
    pub(super) fn cancel(&mut self, token: Token) {
        if let Some(index) =
            self.queued.iter().position(|ring_op| ring_op.token == token && is_cancellable(&ring_op.op))
        {
            if let Some(ring_op) = self.queued.remove(index) {
                self.finished_ops.push(Finished { ring_op, result: Err(io::ErrorKind::Interrupted.into()) });
            }
            return;
        }
        let ours = |slot: &u32| self.started.get(*slot).is_some_and(|ring_op| ring_op.token == token);
        let slot = self.started.ids().find(ours);
        if let Some(started) = slot.and_then(|slot| self.started.get_mut(slot)).filter(|started| started.is_socket_op) {
            started.cancelled = true;
            self.cancelled_fds.push(started.fd);
        }
    }

    /// As [`InFlight::cancel`], for all ops.
    pub(super) fn cancel_all(&mut self) {
        let queued = self.queued.iter().map(|ring_op| ring_op.token);
        let started = self.started.ids().filter_map(|slot| Some(self.started.get(slot)?.token));
        for token in queued.chain(started).collect::<Vec<_>>() {
            self.cancel(token);
        }
    }

    /// Submits, and handles completions. Call it inside the runtime.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, until: &mut Until<'_>) -> Poll<()> {
        self.wakeups.register(cx.waker());
        for fd in self.cancelled_fds.drain(..) {
            operation::submit_detached(entry::cancel(fd));
        }
        while let Some(ring_op) = self.queued.pop_front() {
            self.start(ring_op);
        }
        self.handle_woken();
        match until {
            Until::Submitted(barrier_op) => Pin::new(barrier_op.get_or_insert_with(operation::barrier)).poll(cx),
            Until::Event(limit) => {
                let over = limit.as_mut().is_some_and(|limit| limit.as_mut().poll(cx).is_ready());
                let happened = self.is_woken(cx) || over || !self.finished_ops.is_empty() || !self.unstarted.is_empty();
                if happened { Poll::Ready(()) } else { Poll::Pending }
            }
        }
    }

    fn is_woken(&mut self, cx: &mut Context<'_>) -> bool {
        match self.event.poll_read_ready(cx) {
            Poll::Ready(Ok(mut guard)) => {
                guard.get_inner().0.drain();
                guard.clear_ready();
                true
            }
            // The runtime is shutting down, so stop waiting.
            Poll::Ready(Err(_)) => true,
            Poll::Pending => false,
        }
    }

    /// Submits an op, and resubmits it while it completes immediately but partially.
    fn start(&mut self, mut ring_op: Box<RingOp>) {
        loop {
            let entry = entry::of(ring_op.fd, ring_op.call());
            let (token, fd, cancelled) = (ring_op.token, ring_op.fd, ring_op.cancelled);
            let is_socket_op = is_cancellable(&ring_op.op);
            let submitted = operation::submit_op(ring_op, entry);
            let slot = self.started.insert(Started { token, fd, is_socket_op, cancelled, submitted });
            match self.poll_slot(slot).and_then(|completed| self.handle_completion(completed)) {
                Some(incomplete) => ring_op = incomplete,
                None => return,
            }
        }
    }

    /// The completion of the op in `slot`, if it has one.
    fn poll_slot(&mut self, slot: u32) -> Option<Completed> {
        while self.wakers.len() <= slot as usize {
            self.wakers.push(self.wakeups.waker(self.wakers.len() as u32));
        }
        let started = self.started.get_mut(slot)?;
        let mut cx = Context::from_waker(&self.wakers[slot as usize]);
        let Poll::Ready(mut completed) = Pin::new(&mut started.submitted).poll(&mut cx) else { return None };
        completed.ring_op.cancelled = started.cancelled;
        self.started.remove(slot);
        Some(completed)
    }

    /// Handles a completion. Returns the op if it must be resubmitted.
    fn handle_completion(&mut self, completed: Completed) -> Option<Box<RingOp>> {
        let Completed { mut ring_op, result, flags } = completed;
        let picked = self.provided.take(flags, usize::try_from(result).unwrap_or(0));
        match ring_op.step(result, picked) {
            Step::Finished(result) => {
                self.finished_ops.push(Finished { ring_op, result });
                None
            }
            Step::NoWorker => {
                self.unstarted.push(ring_op);
                None
            }
            Step::Again | Step::ZeroCopyRejected => Some(ring_op),
            Step::DirectIoRejected => {
                self.is_direct_io_rejected = true;
                Some(ring_op)
            }
        }
    }

    fn handle_woken(&mut self) {
        let mut slots = std::mem::take(&mut self.slots);
        self.wakeups.take(&mut slots);
        for slot in slots.drain(..) {
            if let Some(incomplete) = self.poll_slot(slot).and_then(|completed| self.handle_completion(completed)) {
                self.start(incomplete);
            }
        }
        self.slots = slots;
    }
}
