//! The QUIC transport, against scripted sockets and on the simulated network. Congestion control is tested in
//! `congestion`.
#![allow(clippy::expect_used, reason = "a test that cannot go on fails")]

mod backpressure;
mod channels;
mod closing;
mod conformance;
mod network;
mod sim;
mod world;
