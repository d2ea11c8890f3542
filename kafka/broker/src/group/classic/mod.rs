//! Groups of the classic protocol (KIP-62, 345, 394, 429), in which one member, the leader, computes the assignment.
//!
//! A rebalance has two phases. In the join phase (PreparingRebalance), members learn of it from their next
//! [`heartbeat`] and send JoinGroup ([`join`]). The coordinator holds those requests until all members have joined or
//! the rebalance timeout has passed. It then starts the next generation and sends the leader all subscriptions
//! ([`rebalance`]).
//!
//! In the sync phase (CompletingRebalance), all members send SyncGroup ([`sync`]), the leader with the assignment. Once
//! that is durable, each member gets its part and the group is Stable.
//!
//! A member that joins, leaves ([`leave`]) or times out starts the next rebalance. [`state`] has the state diagram.

pub(crate) mod heartbeat;
pub(crate) mod join;
pub(crate) mod leave;
pub(crate) mod member;
pub(crate) mod rebalance;
mod replay;
pub(crate) mod state;
pub(crate) mod sync;
