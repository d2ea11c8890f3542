//! Sends the probes of this broker's [neighbours](crate::cluster::neighbours), from shard 0.

use super::Purpose;
use crate::cluster::links::{Call, Lane, Outcome};
use crate::cluster::neighbours::{CLIENT_SOFTWARE_NAME, Peer};
use crate::io::Timer;
use crate::settings::ClusterSettings;
use crate::{Broker, Store};
use protocol::VersionRange;
use protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use raft::Address;

impl<S: Store> Broker<S> {
    /// The metadata has changed. Kafka and older releases take no part.
    pub(super) fn choose_neighbours(&mut self) {
        let (image, Some(seat)) = (&self.image, &mut self.cluster.seat) else { return };
        let ring = image.brokers().into_iter().filter(|id| image.is_active(*id) && image.sends_reports(*id));
        let ring: Vec<Peer> = ring.map(|id| (id, image.broker_epoch(id))).collect();
        if seat.neighbours.follow(self.settings.node_id, &ring, self.now.mono_ms) {
            self.cluster.links.hang_up(|_, lane| lane == Lane::Probes);
        }
    }

    pub(super) fn send_probes(&mut self, cluster: &ClusterSettings, timer: &mut Timer) {
        while let Some(peer) = self.cluster.seat.as_mut().and_then(|seat| seat.neighbours.poll(timer)) {
            let Some(endpoint) = self.image.endpoint(peer.0, &cluster.inter_broker_listener_name) else {
                self.cluster.links.refuse(Purpose::Probe(peer));
                continue;
            };
            let request = ApiVersionsRequest {
                client_software_name: CLIENT_SOFTWARE_NAME.into(),
                client_software_version: self.settings.node_id.to_string().into(),
            };
            let call = Call { versions: VersionRange::new(4, 4), ..Call::of(request) };
            let to = Address { host: endpoint.host, port: endpoint.port };
            self.cluster.links.call(
                &to,
                Lane::Probes,
                call,
                Purpose::Probe(peer),
                timer.now_ms + timeout_ms(cluster) / 2,
            );
        }
    }

    pub(super) fn probe_answered(&mut self, peer: Peer, outcome: &Outcome<S::Chunk>, cluster: &ClusterSettings) {
        let response = outcome.read(ApiVersionsResponse::decode).ok().map(|response| response.ringlog == 1);
        if let Some(seat) = &mut self.cluster.seat {
            seat.neighbours.probed(peer, response, timeout_ms(cluster), self.now.mono_ms);
        }
    }
}

/// Long enough for the controller to fence a neighbour that is down.
fn timeout_ms(cluster: &ClusterSettings) -> u64 {
    cluster.session_timeout_ms + 5_500
}
