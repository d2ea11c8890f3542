//! Decodes client requests. The opcodes are ZooKeeper's `ZooDefs.OpCode`; responses are built in `connection`.

use crate::notice::Reason;
use crate::watches::Watch;
use crate::wire::Reader;

/// The size of a session's password.
pub(crate) const PASSWORD_BYTES: usize = 16;

/// The first frame of a connection: ZooKeeper's `ConnectRequest`.
pub(crate) struct Greeting {
    pub(crate) timeout_ms: i32,
    /// 0 asks for a new session.
    pub(crate) session: i64,
    /// Clients since 3.4 append a read-only flag, and expect one at the end of the response.
    pub(crate) has_read_only_flag: bool,
}

impl Greeting {
    pub(crate) fn decode(r: &mut Reader<'_>) -> Result<Self, Reason> {
        let (version, _zxid, timeout_ms, session, _password) = (r.int()?, r.long()?, r.int()?, r.long()?, r.bytes()?);
        if version != 0 || r.0.len() > 1 {
            return Err(Reason::Malformed);
        }
        Ok(Self { timeout_ms, session, has_read_only_flag: !r.0.is_empty() })
    }
}

/// Any later request, after its xid. For a write, only the path is decoded.
pub(crate) enum Request<'a> {
    Exists { path: &'a str, watch: bool },
    Data { path: &'a str, watch: bool },
    Children { path: &'a str, watch: bool, with_stat: bool },
    Acl(&'a str),
    DescendantCount(&'a str),
    Sync(&'a str),
    Ephemerals,
    WhoAmI,
    AddWatch(&'a str, Watch),
    CheckWatches(&'a str, &'static [Watch]),
    RemoveWatches(&'a str, &'static [Watch]),
    SetWatches { seen_zxid: i64, watches: Vec<(Watch, &'a str)> },
    Ping,
    Auth,
    Sasl,
    Close,
    Create(&'a str),
    Write { verb: &'static str, path: &'a str },
    Unknown(i32),
}

impl<'a> Request<'a> {
    pub(crate) fn decode(r: &mut Reader<'a>) -> Result<Self, Reason> {
        Ok(match r.int()? {
            -11 => Self::Close,
            1 | 15 | 19 | 21 => Self::Create(r.text()?),
            2 => Self::Write { verb: "delete", path: r.text()? },
            3 => Self::Exists { path: r.text()?, watch: r.bool()? },
            4 => Self::Data { path: r.text()?, watch: r.bool()? },
            5 => Self::Write { verb: "set", path: r.text()? },
            6 => Self::Acl(r.text()?),
            7 => Self::Write { verb: "set the ACL of", path: r.text()? },
            8 => Self::Children { path: r.text()?, watch: r.bool()?, with_stat: false },
            9 => Self::Sync(r.text()?),
            11 => Self::Ping,
            12 => Self::Children { path: r.text()?, watch: r.bool()?, with_stat: true },
            14 => {
                let (_operation, is_empty, _error) = (r.int()?, r.bool()?, r.int()?);
                Self::Write { verb: "run a transaction on", path: if is_empty { "/" } else { r.text()? } }
            }
            16 => Self::Write { verb: "reconfigure", path: "/zookeeper/config" },
            17 => Self::CheckWatches(r.text()?, watcher_type(r.int()?)),
            18 => Self::RemoveWatches(r.text()?, watcher_type(r.int()?)),
            100 => Self::Auth,
            101 => set_watches(r, &[Watch::Data, Watch::Absence, Watch::Children])?,
            102 => Self::Sasl,
            103 => Self::Ephemerals,
            104 => Self::DescendantCount(r.text()?),
            105 => set_watches(r, Watch::ALL)?,
            106 => Self::AddWatch(r.text()?, if r.int()? == 0 { Watch::Persistent } else { Watch::Recursive }),
            107 => Self::WhoAmI,
            other => Self::Unknown(other),
        })
    }
}

/// Reads a list of paths for each of `kinds`. Each path consumes input, so the frame's size bounds the loop.
fn set_watches<'a>(r: &mut Reader<'a>, kinds: &[Watch]) -> Result<Request<'a>, Reason> {
    let seen_zxid = r.long()?;
    let mut watches = Vec::new();
    for kind in kinds {
        for _ in 0..r.int()? {
            watches.push((*kind, r.text()?));
        }
    }
    Ok(Request::SetWatches { seen_zxid, watches })
}

/// The watches that a `WatcherType` means.
fn watcher_type(code: i32) -> &'static [Watch] {
    match code {
        1 => &[Watch::Children],
        2 => &[Watch::Data, Watch::Absence],
        3 => Watch::ALL,
        4 => &[Watch::Persistent],
        5 => &[Watch::Recursive],
        _ => &[],
    }
}
