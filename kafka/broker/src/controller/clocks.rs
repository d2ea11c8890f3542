//! The active controller's comparison of the brokers' clocks and its own. `cluster::clock` has a node's reaction to the
//! result.
//!
//! Both directions are a [tagged field](protocol::internal::tags) of BrokerHeartbeat, big-endian; further bytes are ignored:
//!
//! ```text
//! request:  system time i64 | monotonic time i64 | has clock skew i8
//! response: the request's monotonic time i64 | verdict i8 | cluster time i64
//! ```

use super::health_report::FIXED_BYTES;
use crate::io::Now;
use crate::limits::CLOCK_TOLERANCE_MS;
use crate::metadata::MetadataImage;
use protocol::internal::tags;
use protocol::messages::BrokerHeartbeatResponse;
use protocol::{DecodeError, EncodeError, Reader, Writer};
use std::collections::BTreeMap;

/// A reading expires after this long.
const READING_MS: u64 = 5_000;
/// The size of the response's fields before the count of tagged fields, in every version.
const RESPONSE_FIXED_BYTES: usize = 9;

/// A node's clocks when it sent a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reading {
    pub(crate) system: Now,
    /// A majority has disagreed with it for some seconds, so other brokers should lead.
    pub(crate) has_clock_skew: bool,
}

/// The result of comparing the clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// More than half of them, and at least two, are within the tolerance of this time.
    Agreed { wall_ms: i64 },
    /// They differ, and no time has a majority.
    Split,
    /// Too few are known, until another broker sends a heartbeat.
    NoPeer,
    /// There is only one, and waiting will not change that.
    Unchecked,
}

/// A heartbeat's response, with the verdict.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TimedResponse {
    pub(crate) response: BrokerHeartbeatResponse,
    /// When the request was sent, by its sender's monotonic clock.
    pub(crate) sent_ms: u64,
    pub(crate) verdict: Verdict,
}

/// The latest reading of each node, with its arrival in monotonic milliseconds. It is `None` for a broker that sends none.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clocks(BTreeMap<i32, (Option<Reading>, u64)>);

impl Clocks {
    pub(crate) fn note(&mut self, node: i32, reading: Option<Reading>, now_ms: u64) {
        self.0.retain(|_, (_, received_ms)| now_ms < *received_ms + READING_MS);
        self.0.insert(node, (reading, now_ms));
    }

    pub(crate) fn compare(&self, image: &MetadataImage, now_ms: u64) -> Verdict {
        // The first clocks that a new controller reads may all be those of one machine.
        if image.brokers().into_iter().any(|id| image.is_unfenced(id) && !self.0.contains_key(&id)) {
            return Verdict::NoPeer;
        }

        let time = |(reading, received_ms): &(Option<Reading>, u64)| {
            Some(reading.as_ref()?.system.wall_ms.saturating_add_unsigned(now_ms.saturating_sub(*received_ms)))
        };
        let mut times: Vec<i64> = self.0.values().filter_map(time).collect();
        if times.len() < 2 {
            let is_only_broker = image.brokers().into_iter().all(|id| id == image.settings().node_id);
            return if is_only_broker || times.len() < self.0.len() { Verdict::Unchecked } else { Verdict::NoPeer };
        }

        // The median is the cluster's time if a majority agrees with it, so one wrong clock never sets it.
        times.sort_unstable();
        let wall_ms = times[(times.len() - 1) / 2];
        let agreeing = times.iter().filter(|time| time.abs_diff(wall_ms) <= CLOCK_TOLERANCE_MS).count();
        if 2 * agreeing > times.len() { Verdict::Agreed { wall_ms } } else { Verdict::Split }
    }

    /// The brokers that lead only where no other replica can.
    pub(crate) fn nodes_with_clock_skew(&self) -> impl Iterator<Item = i32> {
        self.0.keys().copied().filter(|id| self.has_clock_skew(*id))
    }

    pub(crate) fn has_clock_skew(&self, node: i32) -> bool {
        matches!(self.0.get(&node), Some((Some(Reading { has_clock_skew: true, .. }), _)))
    }
}

impl Reading {
    /// Adds it to the encoded body of a heartbeat.
    pub(crate) fn append_to(self, body: &mut Vec<u8>) {
        let Reading { system, has_clock_skew } = self;
        let field: [&[u8]; 3] =
            [&system.wall_ms.to_be_bytes(), &system.mono_ms.to_be_bytes(), &[has_clock_skew.into()]];
        tags::append(tags::CLOCK_READING, body, FIXED_BYTES, &field.concat());
    }

    /// Reads the body of a heartbeat.
    pub(crate) fn decode(body: &mut Reader<'_>) -> Result<Option<Reading>, DecodeError> {
        let Some(mut field) = tags::find(tags::CLOCK_READING, body, FIXED_BYTES)? else { return Ok(None) };
        let system = Now { wall_ms: field.i64()?, mono_ms: field.i64()?.cast_unsigned() };
        Ok(Some(Reading { system, has_clock_skew: field.bool()? }))
    }
}

impl TimedResponse {
    pub(crate) fn encode(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError> {
        let (kind, wall_ms) = match self.verdict {
            Verdict::Agreed { wall_ms } => (0, wall_ms),
            Verdict::Split => (1, 0),
            Verdict::NoPeer => (2, 0),
            Verdict::Unchecked => (3, 0),
        };
        let field: [&[u8]; 3] = [&self.sent_ms.to_be_bytes(), &[kind], &wall_ms.to_be_bytes()];

        let mut plain = Writer::new();
        self.response.encode(&mut plain, version)?;
        let mut body = plain.as_bytes().to_vec();
        tags::append(tags::CLOCK_VERDICT, &mut body, RESPONSE_FIXED_BYTES, &field.concat());
        writer.put_encoded(&body);
        Ok(())
    }

    /// `sent_ms` and `verdict`, from the body of a response. Kafka and earlier releases send neither.
    pub(crate) fn decode_verdict(body: &mut Reader<'_>) -> Result<Option<(u64, Verdict)>, DecodeError> {
        let Some(mut field) = tags::find(tags::CLOCK_VERDICT, body, RESPONSE_FIXED_BYTES)? else { return Ok(None) };
        let sent_ms = field.i64()?.cast_unsigned();
        let verdict = match (field.i8()?, field.i64()?) {
            (0, wall_ms) => Verdict::Agreed { wall_ms },
            (1, _) => Verdict::Split,
            (3, _) => Verdict::Unchecked,
            _ => Verdict::NoPeer,
        };
        Ok(Some((sent_ms, verdict)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::messages::BrokerHeartbeatRequest;

    const DAY_MS: i64 = 86_400_000;

    fn reading(wall_ms: i64) -> Reading {
        Reading { system: Now { mono_ms: 7, wall_ms }, has_clock_skew: false }
    }

    fn verdict(times: &[i64]) -> Verdict {
        let mut clocks = Clocks::default();
        (1..).zip(times).for_each(|(node, wall_ms)| clocks.note(node, Some(reading(*wall_ms)), 0));
        clocks.compare(&crate::controller::recovery::empty_image(), 0)
    }

    #[test]
    fn one_wrong_clock_never_sets_the_time() {
        for wrong in [-DAY_MS, DAY_MS] {
            assert_eq!(verdict(&[0, wrong]), Verdict::Split);
            assert_eq!(verdict(&[wrong, 0, 0]), Verdict::Agreed { wall_ms: 0 });
            assert_eq!(verdict(&[0, 0, wrong, 0]), Verdict::Agreed { wall_ms: 0 });
            assert_eq!(verdict(&[0, 0, wrong, wrong]), Verdict::Split);
        }
        assert_eq!(verdict(&[-DAY_MS, 0, DAY_MS]), Verdict::Split);
        assert_eq!(verdict(&[900, 100]), Verdict::Agreed { wall_ms: 100 });
    }

    #[test]
    fn both_fields_round_trip_and_leave_the_messages_as_they_were() {
        for version in 0..=2 {
            let (request, mut writer) = (BrokerHeartbeatRequest::default(), Writer::new());
            request.encode(&mut writer, version).unwrap();
            let mut body = writer.as_bytes().to_vec();
            assert_eq!(Reading::decode(&mut Reader::new(&body)), Ok(None));
            reading(-5).append_to(&mut body);
            assert_eq!(Reading::decode(&mut Reader::new(&body)), Ok(Some(reading(-5))));
            assert_eq!(BrokerHeartbeatRequest::decode(&mut Reader::new(&body), version), Ok(request));

            for verdict in [Verdict::Agreed { wall_ms: 9 }, Verdict::Split, Verdict::NoPeer, Verdict::Unchecked] {
                let timed = TimedResponse { response: BrokerHeartbeatResponse::default(), sent_ms: 7, verdict };
                let mut writer = Writer::new();
                timed.encode(&mut writer, version).unwrap();
                let body = writer.as_bytes();
                assert_eq!(TimedResponse::decode_verdict(&mut Reader::new(body)), Ok(Some((7, verdict))));
                assert_eq!(BrokerHeartbeatResponse::decode(&mut Reader::new(body), version), Ok(timed.response));
            }
        }
    }
}
