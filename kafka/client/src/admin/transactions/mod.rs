//! Transactions as their [`coordinators`] and their [`partitions`] report them. One that only a partition knows is
//! [`hanging`].

pub mod coordinators;
pub mod hanging;
pub mod partitions;
