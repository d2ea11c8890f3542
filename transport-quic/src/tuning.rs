//! quinn's transport configuration: windows, timeouts and congestion control.

use crate::congestion::Congestion;
use crate::limits::{
    ACK_THRESHOLD, CHANNEL_WINDOW, CHANNELS_MAX, CLIENT_IDLE_TIMEOUT_MS, CLIENT_SEND_WINDOW, CLIENT_WINDOW,
    DATAGRAM_BYTES, IDLE_TIMEOUT_MS, KEEP_ALIVE_MS, LINK_INITIAL_RTT_MS, REORDERING_PACKETS, SEND_WINDOW_MIN,
    WINDOW_MIN,
};
use crate::mtu;
use quinn_proto::{AckFrequencyConfig, MtuDiscoveryConfig, TransportConfig, VarInt};
use std::net::IpAddr;
use std::time::Duration;

/// A client's configuration. It pings every 3 seconds, and times out after 10.
pub fn client(congestion: Congestion) -> TransportConfig {
    let mut config = common(congestion);
    config
        // The server never opens a stream.
        .max_concurrent_bidi_streams(VarInt::from_u32(0))
        .max_idle_timeout(Some(VarInt::from_u32(CLIENT_IDLE_TIMEOUT_MS).into()))
        .keep_alive_interval(Some(Duration::from_millis(KEEP_ALIVE_MS.into())))
        .receive_window(VarInt::from_u32(CLIENT_WINDOW))
        .send_window(CLIENT_SEND_WINDOW);
    config
}

/// As [`client`], with the datagram size that suits `peer`. Prefer it for any server on another host.
pub fn client_to(peer: IpAddr, congestion: Congestion) -> TransportConfig {
    let mut config = client(congestion);
    config.mtu_discovery_config(Some(mtu::discovery(peer)));
    config
}

/// The configuration of a link to another node, which pings every `ping_ms`.
pub(crate) fn link(peer: IpAddr, congestion: Congestion, ping_ms: u64) -> TransportConfig {
    let mut config = client_to(peer, congestion);
    config
        .keep_alive_interval(Some(Duration::from_millis(ping_ms)))
        .initial_rtt(Duration::from_millis(LINK_INITIAL_RTT_MS));
    config
}

/// A server's configuration. A connection resizes its windows once it is admitted.
pub(crate) fn server(peer: IpAddr, congestion: Congestion) -> TransportConfig {
    let mut config = common(congestion);
    config
        .mtu_discovery_config(Some(mtu::discovery(peer)))
        .max_concurrent_bidi_streams(VarInt::from_u32(CHANNELS_MAX as u32))
        .max_idle_timeout(Some(VarInt::from_u32(IDLE_TIMEOUT_MS).into()))
        .receive_window(VarInt::from_u32(WINDOW_MIN as u32))
        .send_window(SEND_WINDOW_MIN);
    config
}

fn common(congestion: Congestion) -> TransportConfig {
    let mut discovery = MtuDiscoveryConfig::default();
    discovery.upper_bound(DATAGRAM_BYTES);
    let mut acks = AckFrequencyConfig::default();
    acks.ack_eliciting_threshold(VarInt::from_u32(ACK_THRESHOLD));
    let mut config = TransportConfig::default();
    config
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .stream_receive_window(VarInt::from_u32(CHANNEL_WINDOW))
        .datagram_receive_buffer_size(None)
        .mtu_discovery_config(Some(discovery))
        .packet_threshold(REORDERING_PACKETS)
        .ack_frequency_config(Some(acks))
        .congestion_controller_factory(congestion.factory());
    config
}
