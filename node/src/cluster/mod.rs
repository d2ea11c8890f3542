//! What a node of a cluster needs of files and sockets. [`format`] and [`join`] give empty data folders a cluster, [`files`] and
//! [`quorum_log`] are what it stores, [`dial`] connects to other nodes, and [`refusals`] says which have ended.
//! [`lost_quorum`] makes a surviving controller the only voter.
//! The rules are the `broker` and `raft` crates'.

pub(crate) mod addresses;
pub mod dial;
pub(crate) mod disk_probe;
pub mod files;
pub mod format;
pub mod join;
pub(crate) mod shard_map;
pub(crate) mod standalone;

pub use crate::transports::refusals;

use crate::store::Mem;
use broker::Input;
use node_storage::checkpoints;
pub use node_storage::{lost_quorum, quorum_log};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

/// Where tasks leave what the broker is to hear.
pub type Inbox = Rc<RefCell<VecDeque<Input<Mem>>>>;
