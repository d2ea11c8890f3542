//! `ringlog transactions`, and in [`kafka`] `kafka-transactions`. The operations are in
//! [`client::admin::transactions`].

pub mod kafka;
mod own;
#[cfg(test)]
mod tests;

pub use own::{TransactionsArgs, run};
