//! One client connection: framing, the session, and request handling. State that connections share is in `server`.
//!
//! Sessions own no znodes here, so no session state outlives its connection. Unlike ZooKeeper, every node therefore
//! resumes any session that a client names, and never reports a session as expired.

use crate::limits::{
    FRAME_BYTES_MAX, GRACE_MS, GREETING_BYTES_MAX, NOTICE_PATH_CHARS_MAX, SESSION_MS_MAX, SESSION_MS_MIN,
    UNSENT_BYTES_PAUSE,
};
use crate::notice::Reason;
use crate::request::{Greeting, PASSWORD_BYTES, Request};
use crate::tree::{Event, Tree};
use crate::watches::{Watch, Watches};
use crate::wire::{Reader, Writer};
use std::collections::VecDeque;
use std::net::SocketAddr;

/// The xid of a watch notification.
const NOTIFICATION_XID: i32 = -1;
/// The state that a notification names: `SyncConnected`.
const CONNECTED: i32 = 3;
/// The permission to read, in an ACL.
const READ: i32 = 1;

/// ZooKeeper's `KeeperException.Code`.
#[derive(Clone, Copy)]
enum Code {
    Unimplemented = -6,
    NoNode = -101,
    NoAuth = -102,
    NodeExists = -110,
    AuthFailed = -115,
    NoWatcher = -121,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The client has not requested a session yet. It gets this one unless it resumes its own.
    New {
        session: i64,
    },
    Session {
        timeout_ms: u64,
    },
    /// Nothing more is read. The connection closes once all output is sent.
    Ending,
}

/// The result of one [`Connection::step`].
pub(crate) enum Step {
    /// The client has to send or to read first.
    Waiting,
    Responded,
    /// The request got an error response, which is also reported to the operator.
    Refused(Reason),
    /// A four-letter word, to which the server responds.
    Word([u8; 4]),
}

#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) peer: SocketAddr,
    pub(crate) state: State,
    /// Only a complete request extends the deadline, so a trickle of bytes cannot keep a connection open.
    pub(crate) deadline_ms: u64,
    pub(crate) input: VecDeque<u8>,
    pub(crate) output: VecDeque<u8>,
    pub(crate) watches: Watches,
    pub(crate) frames_received: u64,
    pub(crate) frames_sent: u64,
}

impl Connection {
    pub(crate) fn new(peer: SocketAddr, session: i64, now_ms: u64) -> Self {
        Self {
            peer,
            state: State::New { session },
            deadline_ms: now_ms + GRACE_MS,
            input: VecDeque::new(),
            output: VecDeque::new(),
            watches: Watches::default(),
            frames_received: 0,
            frames_sent: 0,
        }
    }

    pub(crate) fn is_reading(&self) -> bool {
        self.state != State::Ending && self.output.len() < UNSENT_BYTES_PAUSE
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.input.capacity() + self.output.capacity() + self.watches.held_bytes()
    }

    /// Handles the next request. After an error the connection must be closed.
    pub(crate) fn step(&mut self, tree: &Tree, now_ms: u64) -> Result<Step, Reason> {
        if !self.is_reading() || self.input.len() < 4 {
            return Ok(Step::Waiting);
        }
        let head: [u8; 4] = std::array::from_fn(|index| self.input[index]);
        let size = u32::from_be_bytes(head) as usize;
        match self.state {
            State::New { .. } if head.iter().all(u8::is_ascii_lowercase) => return Ok(Step::Word(head)),
            State::New { .. } if size > GREETING_BYTES_MAX => return Err(Reason::Stranger),
            _ if size > FRAME_BYTES_MAX => return Err(Reason::FrameSize { got: size, max: FRAME_BYTES_MAX }),
            _ if self.input.len() < head.len() + size => return Ok(Step::Waiting),
            _ => {}
        }
        let frame: Vec<u8> = self.input.drain(..head.len() + size).skip(head.len()).collect();
        let r = &mut Reader(&frame);
        self.frames_received += 1;
        let step = if let State::New { session } = self.state {
            self.greet(&Greeting::decode(r).map_err(|_| Reason::Stranger)?, session, tree);
            Step::Responded
        } else {
            self.serve(r.int()?, &Request::decode(r)?, tree)
        };
        self.deadline_ms = now_ms + if let State::Session { timeout_ms } = self.state { timeout_ms } else { GRACE_MS };
        Ok(step)
    }

    /// Notifies the client of the events that it watches.
    pub(crate) fn handle_events(&mut self, events: &[(String, Event)]) {
        if self.watches.path_count() == 0 {
            return;
        }
        for (path, event) in events {
            if self.watches.fire(path, *event) {
                self.notify(path, *event);
            }
        }
    }

    /// Closes the connection once the pending responses are sent.
    pub(crate) fn end(&mut self) {
        (self.state, self.input, self.watches) = (State::Ending, VecDeque::new(), Watches::default());
    }

    fn greet(&mut self, greeting: &Greeting, new_session: i64, tree: &Tree) {
        // A ZooKeeper server that is not serving yet also closes the connection, and the client tries the next server.
        if tree.count() == 0 {
            return self.end();
        }
        let session = if greeting.session == 0 { new_session } else { greeting.session };
        let timeout_ms = greeting.timeout_ms.clamp(SESSION_MS_MIN, SESSION_MS_MAX);
        self.state = State::Session { timeout_ms: timeout_ms.unsigned_abs().into() };
        // The flag would say that the server is cut off from its quorum, and clients would look for another.
        let read_only: &[u8] = if greeting.has_read_only_flag { &[0] } else { &[] };
        self.send(&Writer::default().int(0).int(timeout_ms).long(session).bytes(&[0; PASSWORD_BYTES]).raw(read_only));
    }

    fn serve(&mut self, xid: i32, request: &Request<'_>, tree: &Tree) -> Step {
        let header = Writer::default().int(xid).long(tree.zxid());
        let code = match self.build_response(request, tree) {
            Ok(body) => {
                self.send(&header.int(0).raw(&body.0));
                return Step::Responded;
            }
            Err(code) => code,
        };
        self.send(&header.int(code as i32));
        let write = |verb, path: &str| Reason::Write { verb, path: path.chars().take(NOTICE_PATH_CHARS_MAX).collect() };
        match (request, code) {
            (Request::Create(path), Code::NoAuth) => Step::Refused(write("create", path)),
            (Request::Write { verb, path }, _) => Step::Refused(write(verb, path)),
            (Request::Sasl, _) => Step::Refused(Reason::Sasl),
            (Request::Unknown(operation), _) => Step::Refused(Reason::Operation(*operation)),
            _ => Step::Responded,
        }
    }

    fn build_response(&mut self, request: &Request<'_>, tree: &Tree) -> Result<Writer, Code> {
        let w = Writer::default();
        let find = |path| tree.znode(path).ok_or(Code::NoNode);
        match *request {
            Request::Exists { path, watch } => {
                let znode = find(path);
                if watch {
                    self.watches.add(path, if znode.is_ok() { Watch::Data } else { Watch::Absence });
                }
                Ok(znode?.stat(w))
            }
            Request::Data { path, watch } => {
                let znode = find(path)?;
                if watch {
                    self.watches.add(path, Watch::Data);
                }
                Ok(znode.stat(w.nullable_text(znode.data.as_deref())))
            }
            Request::Children { path, watch, with_stat } => {
                let znode = find(path)?;
                if watch {
                    self.watches.add(path, Watch::Children);
                }
                let w = tree.children(path).fold(w.count(znode.child_count), Writer::text);
                Ok(if with_stat { znode.stat(w) } else { w })
            }
            Request::Acl(path) => Ok(find(path)?.stat(w.count(1).int(READ).text("world").text("anyone"))),
            Request::DescendantCount(path) => Ok(w.count(find(path)?.descendant_count)),
            Request::Sync(path) => Ok(w.text(path)),
            Request::Ephemerals => Ok(w.count(0)),
            Request::WhoAmI => Ok(w.count(1).text("ip").text(&self.peer.ip().to_string())),
            Request::AddWatch(path, kind) => {
                self.watches.add(path, kind);
                Ok(w.int(0))
            }
            Request::CheckWatches(path, kinds) => self.watches.has(path, kinds).then_some(w).ok_or(Code::NoWatcher),
            Request::RemoveWatches(path, kinds) => self.watches.remove(path, kinds).then_some(w).ok_or(Code::NoWatcher),
            Request::SetWatches { seen_zxid, ref watches } => {
                for &(kind, path) in watches {
                    match kind.missed(tree, path, seen_zxid) {
                        Some(event) => self.notify(path, event),
                        None => self.watches.add(path, kind),
                    }
                }
                Ok(w)
            }
            // Credentials are ignored: every client may read, and none may write.
            Request::Ping | Request::Auth => Ok(w),
            Request::Sasl => Err(Code::AuthFailed),
            Request::Close => {
                self.end();
                Ok(w)
            }
            // Readers ensure that a path exists by creating it, and tolerate this error.
            Request::Create(path) if find(path).is_ok() => Err(Code::NodeExists),
            Request::Create(_) | Request::Write { .. } => Err(Code::NoAuth),
            Request::Unknown(_) => Err(Code::Unimplemented),
        }
    }

    fn notify(&mut self, path: &str, event: Event) {
        let header = Writer::default().int(NOTIFICATION_XID).long(-1).int(0);
        self.send(&header.int(event as i32).int(CONNECTED).text(path));
    }

    fn send(&mut self, frame: &Writer) {
        self.output.extend(&Writer::default().bytes(&frame.0).0);
        self.frames_sent += 1;
    }
}
