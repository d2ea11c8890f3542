//! Groups of the classic protocol (KIP-62, 345, 394, 429): members join, one of them assigns, all hear of it with SyncGroup.
//!
//! Members ask for something in [`join`], [`sync`], [`heartbeat`] and [`leave`]; how the next generation is formed is in
//! [`rebalance`].

pub(crate) mod heartbeat;
pub(crate) mod join;
pub(crate) mod leave;
pub(crate) mod member;
pub(crate) mod rebalance;
mod replay;
pub(crate) mod state;
pub(crate) mod sync;
