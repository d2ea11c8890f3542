//! Short simulations with fixed seeds.

mod cluster;
mod logs;
