//! The paths under which earlier releases had the simulation of several nodes.

pub use crate::campaign::run;
pub use crate::{Feature, Links, Plan, print_events};
