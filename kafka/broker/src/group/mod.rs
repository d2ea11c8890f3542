//! Groups of every type: a pure coordinator machine and its record formats. [`service`] is its interface.
//! The APIs' requests are decoded and their answers encoded in `api`.

pub(crate) mod classic;
pub(crate) mod commit;
pub(crate) mod consumer;
pub(crate) mod coordinator;
pub(crate) mod delete;
pub(crate) mod describe;
pub(crate) mod effects;
mod expiry;
mod fetch;
mod hold;
pub(crate) mod ids;
pub(crate) mod limits;
mod load;
pub(crate) mod memory;
pub(crate) mod modern;
pub(crate) mod offsets;
pub(crate) mod query;
pub(crate) mod records;
mod replay;
pub(crate) mod service;
pub(crate) mod settings;
pub(crate) mod share;
mod state;
pub(crate) mod streams;
mod subscription;
mod timers;
pub(crate) mod transactional;

#[cfg(feature = "testing")]
pub(crate) use {coordinator::Coordinator, records::Fact, settings::GroupSettings, subscription::topics_of};

#[doc(hidden)]
pub use crate::compat::in_group::*;

#[cfg(test)]
mod tests;
