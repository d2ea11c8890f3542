//! What quinn is told of a connection: windows, times, and how fast it sends.

use crate::congestion::Congestion;
use crate::limits::{DATAGRAM_BYTES, SEND_WINDOW_MIN, SILENCE_MS, WINDOW_MIN, WIRE_WINDOW, WIRES_MAX};
use quinn_proto::{MtuDiscoveryConfig, TransportConfig, VarInt};

/// Of a server's side.
pub(crate) fn server(congestion: Congestion) -> TransportConfig {
    let mut search = MtuDiscoveryConfig::default();
    search.upper_bound(DATAGRAM_BYTES);
    let mut config = TransportConfig::default();
    config
        .max_concurrent_bidi_streams(VarInt::from_u32(WIRES_MAX as u32))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .max_idle_timeout(Some(VarInt::from_u32(SILENCE_MS).into()))
        .stream_receive_window(VarInt::from_u32(WIRE_WINDOW))
        .receive_window(VarInt::from_u32(WINDOW_MIN as u32))
        .send_window(SEND_WINDOW_MIN)
        .datagram_receive_buffer_size(None)
        .mtu_discovery_config(Some(search))
        .congestion_controller_factory(congestion.factory());
    config
}
