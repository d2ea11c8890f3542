//! The QUIC transport, against scripted sockets and on the simulated network. Congestion control is tested in `congestion`.
#![allow(clippy::expect_used, reason = "a test that cannot go on fails")]

mod conformance;
mod endings;
mod network;
mod pressure;
mod sim;
mod wires;
mod world;
