//! Short simulations with fixed seeds.

mod cluster;
mod cold_fetches;
mod counting;
mod links;
mod logs;
mod produce_allocations;
mod refused_batches;
mod single_node;
mod tiering;
mod zones;
