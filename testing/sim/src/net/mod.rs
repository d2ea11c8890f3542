//! Client connections over TCP and QUIC, and the nodes' name server.

pub(crate) mod dns;
pub(crate) mod gateways;
pub(crate) mod peer;
pub(crate) mod wire;
