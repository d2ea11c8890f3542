//! The TCP transport, against scripted sockets and on the simulated network.

mod backpressure;
mod closing;
mod conformance;
mod migration;
mod order;
mod sim;
mod world;
mod zero_copy;
