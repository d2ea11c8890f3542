//! Scripted runs for cases that seeds seldom draw. Hunts for planted bugs and tiered seeds use some of them; the others
//! are only tests.

#[cfg(test)]
mod balancing;
pub(crate) mod directories;
pub(crate) mod groups;
pub(crate) mod histories;
#[cfg(test)]
mod idle;
pub(crate) mod recovery;
#[cfg(test)]
mod repair;
#[cfg(test)]
mod replica;
pub(crate) mod restore;
pub(crate) mod retention;
mod steps;
pub(crate) mod tiered_loss;
#[cfg(test)]
mod tiered_truncation;
pub(crate) mod tiering;
pub(crate) mod transactions;
#[cfg(test)]
mod wan;
pub(crate) mod zones;
