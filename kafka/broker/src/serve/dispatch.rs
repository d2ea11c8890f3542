//! The first steps of every request: decoding its header, checking authentication and quotas, and calling its API's
//! handler.

use crate::access::Access;
use crate::api::{self, Api};
use crate::connections::heartbeat_hold::HoldEndReason;
use crate::request::{Disconnect, Request};
use crate::{Broker, Client, ConnId, LogId, Origin, Storage};
use protocol::ApiKey;
use protocol::internal::acknowledgement::is_acknowledgement;
use protocol::large_produce::TopicRef;

impl<S: Storage> Broker<S> {
    /// Decodes the header of a request, applies the client's quotas, and serves the request.
    pub(super) fn receive_frame(&mut self, conn: ConnId, seq: u64, frame: S::Chunk) {
        let Some(connection) = self.connections.by_id.get_mut(&conn) else { return };

        // Responses are sent in order, so a held heartbeat would delay this request.
        if connection.pending_heartbeat.is_some() {
            self.end_heartbeat_hold(conn, HoldEndReason::NextRequest);
            return self.receive_frame(conn, seq, frame);
        }

        let (origin, client, bytes) = (Origin { shard: self.shard, conn, seq }, connection.client.clone(), &frame[..]);
        connection.note_request(seq, bytes, self.request_clock_us);
        if !connection.is_authenticated(self.now) {
            return self.receive_frame_before_login(origin, client, frame);
        }

        let (decoded, size) = (connection.header_cache.decode(bytes), bytes.len());

        // A follower's next request ends the delay of its previous fetch, unless it only acknowledges.
        if !is_acknowledgement(bytes)
            && let Some(request_id) = connection.follower_wait.interrupt(seq)
            && self.pending_requests.expire(request_id)
        {
            self.complete_request(request_id);
        }

        match decoded {
            Ok((mut header, body)) => {
                header.throttle_ms = client.throttle_ms;
                let mut request = Request { origin, header, frame, body, client };
                self.throttle(&mut request, size);
                self.serve_request(&request);
            }
            Err(error) => self.close_connection(origin, &error),
        }
    }

    /// Like [`Broker::receive_frame`], for a Produce request whose record set is in a separate buffer. The transport's
    /// zero-copy (in-place) receive produces such requests.
    pub(super) fn receive_split_frame(&mut self, conn: ConnId, seq: u64, frame: S::Chunk, records: S::Chunk) {
        self.end_heartbeat_hold(conn, HoldEndReason::NextRequest);
        let Some(connection) = self.connections.by_id.get_mut(&conn) else { return };
        connection.note_request(seq, &frame, self.request_clock_us);
        let (origin, client, bytes) =
            (Origin { shard: self.shard, conn, seq }, connection.client.clone(), frame.len() + records.len());
        if !connection.is_authenticated(self.now) {
            return self.receive_unauthenticated_frame(origin, client, frame);
        }

        let served = Request::decode(origin, client, frame).and_then(|mut request| {
            self.throttle(&mut request, bytes);
            api::k00_produce::handle_split(self, &request, records)
        });

        if let Err(error) = served {
            self.close_connection(origin, &error);
        }
    }

    /// Passes a request to the handler of its API. Closes the connection if the request cannot get a response.
    pub(crate) fn serve_request(&mut self, request: &Request<S::Chunk>) {
        if let Err(error) = self.dispatch(request) {
            self.close_connection(request.origin, &error);
        }
    }

    fn dispatch(&mut self, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
        let key = request.header.key;
        let version = request.header.version;

        // The version table covers only the clients' APIs. On a controller listener, the decoders check the version.
        let is_supported =
            request.client.is_on_controller_listener || self.settings.legacy_clients.serves(key, version);
        let api = api::lookup(self, &request.client, key);

        // Some APIs need a permission on the cluster. The active controller authorizes the requests that it serves.
        let is_served_here = match api {
            Api::Local(_) | Api::Group(_) | Api::AnyVersion(_) => is_supported,
            Api::Quorum => request.client.is_on_controller_listener,
            Api::Controller(_) | Api::TelemetryDisabled | Api::NotServed => false,
        };

        // A Fetch of the metadata log needs CLUSTER_ACTION, unlike a consumer's.
        let access = self.access(request);
        let access = if matches!(api, Api::Quorum) && key == ApiKey::Fetch { access.as_inter_broker() } else { access };
        if access.awaits_metadata() {
            return Err(Disconnect::cannot_respond("this node has not loaded its users and ACLs yet".to_owned()));
        }
        if is_served_here && let Err(code) = access.cluster() {
            self.deny(request, code);
            return Ok(());
        }

        match api {
            Api::AnyVersion(handle) => handle(self, request),
            Api::Local(handle) if is_supported => handle(self, request),
            Api::Group(handle) if is_supported => self.serve_group(request, handle),
            Api::Controller(planner) if is_supported => self.serve_controller_request(request, planner),
            Api::Quorum => self.serve_quorum_request(request),
            Api::NotServed if key == ApiKey::Envelope => api::k58_envelope::handle_proxy(self, request),
            Api::Local(_) | Api::Group(_) | Api::Controller(_) | Api::NotServed => {
                Err(Disconnect::Version { key, version })
            }
            Api::TelemetryDisabled => api::telemetry::refuse(self, request),
        }
    }

    /// The authorizer for a request's client.
    pub(crate) fn access<'a>(&'a self, request: &'a Request<S::Chunk>) -> Access<'a> {
        self.access_of(&request.client, request.header.key)
    }

    pub(crate) fn access_of<'a>(&'a self, client: &'a Client, key: ApiKey) -> Access<'a> {
        Access::new(&self.image, client, key).audited(&self.audit, self.now.mono_ms).cached(&self.acl_cache)
    }

    /// Returns the log if a large batch for this partition can be received directly into the log's memory. That
    /// requires the partition to be on this shard. The result is only a hint: the append checks again.
    pub fn log_for_in_place_receive(
        &self,
        conn: ConnId,
        topic: &TopicRef<'_>,
        partition: i32,
        batch_bytes: usize,
    ) -> Option<LogId> {
        let connection =
            self.connections.by_id.get(&conn).filter(|connection| connection.is_authenticated(self.now))?;
        api::k00_produce::log_for_in_place_receive(self, &connection.client, topic, partition, batch_bytes)
    }
}
