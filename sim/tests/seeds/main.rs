//! Short simulations with fixed seeds.

mod cluster;
mod cold_fetches;
mod links;
mod logs;
