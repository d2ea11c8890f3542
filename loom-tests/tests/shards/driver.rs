//! A driver for shuttle. Every operation goes to a helper thread, like the posix driver's disk operations, and a wake
//! signal ends its sleep. There is no clock: a timer completes when the helper processes it.

use engine::io::{Caps, Driver, ListenerId, Op, OpCompletion, Token, Waker};
use engine::time::{Mono, Wall};
use loom_tests::DriverWaker;
use shuttle::sync::mpsc::{Receiver, Sender, channel};
use shuttle::thread::{self, JoinHandle};
use std::io;
use std::sync::Arc;

/// The order of the steps in reaping completions.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum ReapOrder {
    /// As in the real drivers: a reply that arrives after the signal is cleared raises it again.
    SignalFirst,
    /// Incorrect: the signal of a reply that arrives between the two steps is lost.
    RepliesFirst,
}

/// A driver that runs operations on a helper thread.
pub(super) struct HelperDriver {
    wakeup: Arc<DriverWaker>,
    peers: Vec<Arc<dyn Waker>>,
    jobs: Option<Sender<(Token, Op)>>,
    replies: Receiver<(Token, Op)>,
    helper: Option<JoinHandle<()>>,
    /// Completions of ops that need no helper.
    ready: Vec<OpCompletion>,
    order: ReapOrder,
    caps: Caps,
}

impl HelperDriver {
    /// A driver woken by `wakeup`.
    pub(super) fn new(wakeup: Arc<DriverWaker>, order: ReapOrder) -> HelperDriver {
        let (jobs, inbox) = channel();
        let (outbox, replies) = channel();
        let waker = Arc::clone(&wakeup);
        let helper = thread::spawn(move || {
            for job in inbox {
                if outbox.send(job).is_err() {
                    return;
                }
                waker.wake();
            }
        });
        let (jobs, helper) = (Some(jobs), Some(helper));
        HelperDriver {
            wakeup,
            peers: Vec::new(),
            jobs,
            replies,
            helper,
            ready: Vec::new(),
            order,
            caps: Caps::default(),
        }
    }

    fn take_replies(&mut self) {
        while let Ok((token, op)) = self.replies.try_recv() {
            self.ready.push(OpCompletion { token, result: Ok(0), op });
        }
    }
}

impl Driver for HelperDriver {
    fn submit(&mut self, token: Token, op: Op) {
        if let Op::Wake(shard) = op {
            self.peers[usize::from(shard.0)].wake();
            return self.ready.push(OpCompletion { token, result: Ok(0), op });
        }
        assert!(
            self.jobs.as_ref().is_some_and(|jobs| jobs.send((token, op)).is_ok()),
            "the helper lives as long as we"
        );
    }

    fn reap(&mut self, out: &mut Vec<OpCompletion>) -> usize {
        if self.order == ReapOrder::SignalFirst {
            self.wakeup.drain();
            self.take_replies();
        } else {
            self.take_replies();
            self.wakeup.drain();
        }
        let count = self.ready.len();
        out.append(&mut self.ready);
        count
    }

    fn park(&mut self, _: Option<Mono>) {
        if self.ready.is_empty() {
            self.wakeup.sleep();
        }
    }

    fn now(&self) -> Mono {
        Mono(0)
    }

    fn wall(&self) -> Wall {
        Wall(0)
    }

    fn random(&mut self) -> u64 {
        4
    }

    fn caps(&self) -> &Caps {
        &self.caps
    }

    fn waker(&self) -> Arc<dyn Waker> {
        Arc::<DriverWaker>::clone(&self.wakeup)
    }

    fn set_peers(&mut self, peers: Vec<Arc<dyn Waker>>) {
        self.peers = peers;
    }

    fn adopt_listener(&mut self, _: std::net::TcpListener) -> io::Result<ListenerId> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

impl Drop for HelperDriver {
    fn drop(&mut self) {
        self.jobs = None;
        if let Some(helper) = self.helper.take() {
            // A panic there has already been reported by the thread itself.
            let _ = helper.join();
        }
    }
}
