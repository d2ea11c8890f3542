//! Short simulations with fixed seeds.

mod cluster;
mod cold_fetches;
mod counting;
mod links;
mod logs;
mod produce_allocations;
mod single_node;
