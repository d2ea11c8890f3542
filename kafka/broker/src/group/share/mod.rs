//! Share groups (KIP-932). Several members may consume one partition, so nothing is revoked: a member takes its target
//! assignment with its next heartbeat.
//!
//! The group has no offsets of its own. They are in the share coordinator (`share_state`), and a partition is assigned
//! only once its state there is initialized.

pub(crate) mod admin;
mod advance;
pub(crate) mod assignor;
pub(super) mod change;
pub(crate) mod heartbeat;
mod memory;
pub(super) mod records;
mod replay;
pub(crate) mod state;
