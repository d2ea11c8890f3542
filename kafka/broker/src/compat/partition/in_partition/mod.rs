//! The released submodules of `partition`, which re-exports them.

#[deprecated(note = "it has no items")]
pub mod append {}

#[deprecated(note = "use `broker::AppendCallback`")]
pub mod append_then {
    pub use crate::partition::produce::internal::AppendCallback as CallBack;
}

#[deprecated(note = "batch validation is internal to the broker")]
pub mod accept;

#[deprecated(note = "the messages between shards are internal")]
pub mod ask;
