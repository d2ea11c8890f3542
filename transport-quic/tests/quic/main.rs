//! The QUIC transport, against scripted sockets and on the simulated network. Congestion control is tested in `congestion`.

mod conformance;
mod endings;
mod network;
mod pressure;
mod sim;
mod wires;
mod world;
