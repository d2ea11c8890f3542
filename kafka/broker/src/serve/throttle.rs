//! Enforces client [quotas](crate::quota). As in Kafka (KIP-219), a request is served at once and its response carries
//! the throttle time. The connection is then muted for that long.

use super::connections::{Context, connection_context};
use super::host::Control;
use crate::connections::auth::SaslState;
use crate::connections::throttle::Throttle;
use crate::connections::{ConnTimer, Connections};
use crate::io::ReplyPart;
use crate::metadata::MetadataImage;
use crate::quota::{Allowance, Kind};
use crate::request::{Header, Request};
use crate::{Broker, Chunk, ConnId, Now, Origin, Storage};
use protocol::ApiKey;
use std::sync::Arc;

impl<S: Storage> Broker<S> {
    /// Charges a request of `bytes` to its client's quotas, and sets its throttle time.
    #[inline]
    pub(super) fn throttle(&mut self, request: &mut Request<S::Chunk>, bytes: usize) {
        if !self.image.clients().quotas.is_empty() && !request.client.is_on_controller_listener {
            self.connections.charge_quotas(connection_context!(self), request, bytes);
        }
    }

    /// Whether a `request_percentage` quota may apply to the connection's next request. If so, the host measures that
    /// request and calls [`Broker::charge_request_time`].
    pub fn may_have_request_quota(&self, conn: ConnId) -> bool {
        // A new connection, or one whose quotas have changed, looks them up with its next request.
        let quotas = &self.image.clients().quotas;
        let may_count = |it: &Throttle| it.request.is_some() || !Arc::ptr_eq(&it.quotas, quotas);
        !quotas.is_empty() && self.connections.throttle_of(&self.image, conn).is_none_or(may_count)
    }

    /// Charges the processing time of the connection's last request to its `request_percentage` quota.
    pub fn charge_request_time(&mut self, conn: ConnId, nanos: u64) {
        if let Some(Throttle { request: Some(allowance), is_exempt: false, .. }) =
            self.connections.throttle_of(&self.image, conn)
        {
            // The quota's unit is one percent of a second.
            allowance.charge(nanos as f64 / 1e7, self.now.mono_ms);
        }
    }
}

impl Connections {
    #[inline(never)]
    fn charge_quotas<C: Chunk>(&mut self, cx: &mut Context<'_, C>, request: &mut Request<C>, bytes: usize) {
        let (image, now_ms) = (cx.image, cx.now.mono_ms);
        let Some(conn) = self.by_id.get_mut(&request.origin.conn) else { return };
        let (throttle, id) = (conn.throttle.get_or_insert_default(), &request.header.client_id);

        // The connection caches its allowances until the quotas or its client id change.
        if !Arc::ptr_eq(&throttle.quotas, &image.clients().quotas) || throttle.client_id != *id {
            let allowance = |kind| Allowance::of_client(image, kind, &conn.client, id.as_deref(), now_ms);
            (throttle.produce, throttle.fetch, throttle.request) =
                (allowance(Kind::Produce), allowance(Kind::Fetch), allowance(Kind::Request));
            throttle.has_mutation_quota = allowance(Kind::Mutation).is_some();
            (throttle.quotas, throttle.client_id) = (Arc::clone(&image.clients().quotas), id.clone());
        }

        // The controller enforces this quota, so the throttle time has to be read from its response.
        if throttle.has_mutation_quota {
            throttle
                .throttle_time_positions
                .extend(throttle_time_position(&request.header).map(|position| (request.origin.seq, position)));
        }

        // The longer of the two delays applies. The request quota's delay is capped at one sample window.
        let is_forwarded = conn.is_follower && request.header.key == ApiKey::Envelope;
        throttle.is_exempt = throttle.request.is_none() || is_forwarded || is_exempt(request);
        let byte_rate_ms = throttle
            .produce
            .as_ref()
            .filter(|_| request.header.key == ApiKey::Produce)
            .map(|it| it.charge(bytes as f64, now_ms));
        let request_rate_ms =
            throttle.request.as_ref().filter(|_| !throttle.is_exempt).map(|it| it.throttle_ms(now_ms));
        let delay_ms =
            byte_rate_ms.max(request_rate_ms.map(|ms| ms.min(cx.settings.security.meters.sample_ms()))).unwrap_or(0);
        if delay_ms > 0 {
            request.header.throttle_ms = self.mute(cx, request.origin.conn, delay_ms);
            request.client.throttle_ms = request.header.throttle_ms;
        }
    }

    /// Mutes a connection for the throttle time that the controller has put in this response.
    pub(super) fn throttle_mutation<C: Chunk>(
        &mut self,
        cx: &mut Context<'_, C>,
        origin: Origin,
        parts: &[ReplyPart<C>],
    ) {
        let throttle = self.by_id.get_mut(&origin.conn).and_then(|conn| conn.throttle.as_mut());
        let Some(position) = throttle.and_then(|throttle| throttle.throttle_time_positions.remove(&origin.seq)) else {
            return;
        };
        let bytes = parts.iter().flat_map(|part| match part {
            ReplyPart::Bytes(bytes) => &bytes[..],
            ReplyPart::Chunk(chunk) => chunk,
        });
        let delay_ms = bytes.skip(position).take(size_of::<i32>()).fold(0, |ms, byte| ms << 8 | u64::from(*byte));
        self.mute(cx, origin.conn, delay_ms);
    }

    fn throttle_of(&self, image: &MetadataImage, conn: ConnId) -> Option<&Throttle> {
        Some(&image.clients().quotas).filter(|all| !all.is_empty())?;
        self.by_id.get(&conn)?.throttle.as_deref()
    }

    /// The size limit for a consumer's next fetch response, so that it is not followed by minutes of throttling. At 0
    /// the consumer gets no records, not even the first batch.
    pub(super) fn fetch_bytes_max(&self, image: &MetadataImage, now: Now, conn: ConnId) -> usize {
        self.throttle_of(image, conn)
            .and_then(|it| it.fetch.as_ref())
            .map_or(usize::MAX, |it| it.available(now.mono_ms).ceil() as usize)
    }

    /// Charges fetched bytes to a consumer's quota, and returns the throttle time in milliseconds.
    pub(super) fn throttle_fetch(
        &mut self,
        cx: &mut Context<'_, impl Chunk>,
        conn: ConnId,
        bytes: impl FnOnce() -> usize,
    ) -> i32 {
        let allowance = self.throttle_of(cx.image, conn).and_then(|it| it.fetch.as_ref());
        let delay_ms = allowance.map_or(0, |it| it.charge(bytes() as f64, cx.now.mono_ms));
        self.mute(cx, conn, delay_ms)
    }

    /// Delays or rejects a new connection that exceeds a connection creation rate. The inter-broker listener is exempt
    /// from the broker-wide limit.
    pub(super) fn limit_connection_rate(
        &mut self,
        cx: &mut Context<'_, impl Chunk>,
        conn: ConnId,
        is_inter_broker: bool,
    ) {
        let Some(client) = self.by_id.get(&conn).map(|it| &it.client).filter(|it| !it.is_on_controller_listener) else {
            return;
        };
        let (now_ms, sample_ms) = (cx.now.mono_ms, cx.settings.security.meters.sample_ms());
        let mut delay_ms = 0;
        if let Some(allowance) = Allowance::of_address(cx.image, client.peer.ip(), now_ms) {
            delay_ms = allowance.charge(1.0, now_ms);
            if delay_ms > sample_ms {
                allowance.charge(-1.0, now_ms);
                let reason = "its address exceeds its connection_creation_rate".to_owned();
                return self.reject(cx, conn, sample_ms, reason, None);
            }
        }

        if let Some(allowance) = Allowance::of_node(cx.image, now_ms).filter(|_| !is_inter_broker) {
            delay_ms = delay_ms.max(allowance.charge(1.0, now_ms));
            if delay_ms > crate::limits::LOGIN_MS / 2 {
                allowance.charge(-1.0, now_ms);
                let reason = "too many connections wait for max.connection.creation.rate".to_owned();
                return self.reject(cx, conn, sample_ms, reason, None);
            }
        }
        self.mute(cx, conn, delay_ms);
    }

    /// Stops reading from a connection for `delay_ms`, up to a limit. Returns the throttle time for the response.
    pub(super) fn mute(&mut self, cx: &mut Context<'_, impl Chunk>, conn: ConnId, delay_ms: u64) -> i32 {
        let Some(connection) = (delay_ms > 0).then(|| self.by_id.get_mut(&conn)).flatten() else { return 0 };
        let delay_ms = delay_ms.min(crate::limits::THROTTLE_MS_MAX) as i32;
        let (muted, until_ms) =
            (&mut connection.throttle.get_or_insert_default().muted_until_ms, cx.now.mono_ms + delay_ms as u64);
        cx.counters.throttled_ms += delay_ms as u64;
        let was_muted = muted.is_some();
        *muted = (*muted).max(Some(until_ms));
        if !was_muted {
            self.timers.entry((until_ms, conn)).or_insert(ConnTimer::Unmute);
            cx.control(conn, Control::Mute(true));
        }
        delay_ms
    }

    /// Resumes reading from a connection, unless its throttle time has been extended.
    pub(super) fn unmute(&mut self, cx: &mut Context<'_, impl Chunk>, conn: ConnId) {
        let Some(connection) = self.by_id.get_mut(&conn) else { return };
        let Some(throttle) = &mut connection.throttle else { return };
        if let Some(ms) = throttle.muted_until_ms.filter(|ms| *ms > cx.now.mono_ms) {
            self.timers.entry((ms, conn)).or_insert(ConnTimer::Unmute);
        } else if connection.auth.as_ref().is_none_or(|auth| !matches!(auth.state, SaslState::Failed)) {
            throttle.muted_until_ms = None;
            cx.control(conn, Control::Mute(false));
        }
    }

    /// Unmutes all connections, so that quotas do not delay a shutdown.
    pub(super) fn unmute_all(&mut self, cx: &mut Context<'_, impl Chunk>) {
        let is_muted = |throttle: &mut Option<Box<Throttle>>| {
            throttle.as_mut().is_some_and(|it| it.muted_until_ms.take().is_some())
        };
        let mut muted: Vec<ConnId> =
            self.by_id.iter_mut().filter_map(|(id, conn)| is_muted(&mut conn.throttle).then_some(*id)).collect();
        // The order of effects must not depend on the hash function.
        muted.sort_unstable();
        muted.into_iter().for_each(|conn| self.unmute(cx, conn));
    }
}

/// The byte position of `throttle_time_ms` in the response to a request that creates or deletes partitions. It follows
/// the frame length, the correlation id and the header's empty tagged fields.
fn throttle_time_position(header: &Header) -> Option<usize> {
    let (since, flexible_since) = match header.key {
        ApiKey::CreateTopics => (2, 5),
        ApiKey::DeleteTopics => (1, 4),
        ApiKey::CreatePartitions => (0, 2),
        _ => return None,
    };
    (header.version >= since).then_some(8 + usize::from(header.version >= flexible_since))
}

/// Whether a request is exempt from the request quota, as ApiVersions, SASL and inter-broker requests are. ACLs keep
/// clients from using the inter-broker ones.
fn is_exempt<C: Chunk>(request: &Request<C>) -> bool {
    use protocol::messages::FetchRequest;
    match request.header.key {
        ApiKey::WriteTxnMarkers | ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => true,
        ApiKey::AddPartitionsToTxn => {
            request.header.version >= crate::api::k24_add_partitions_to_txn::INTER_BROKER_SINCE
        }
        ApiKey::Fetch => request
            .body(FetchRequest::decode)
            .is_ok_and(|it| crate::connections::sender::FetchSender::of(&it, request.header.version).is_replica()),
        _ => false,
    }
}
