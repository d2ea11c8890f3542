//! The TCP transport, against scripted sockets and on the simulated network.

mod conformance;
mod endings;
mod moves;
mod order;
mod places;
mod pressure;
mod sim;
mod world;
