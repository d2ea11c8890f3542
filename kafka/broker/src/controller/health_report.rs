//! The state of a broker's disks and links, which it sends in a tagged field of BrokerHeartbeat. Kafka's controller
//! ignores the field.
//!
//! ```text
//! is unwritable i8 | is hanging i8 | flush latency in milliseconds i64 | is cut off i8     big-endian; further bytes are ignored
//! ```

use protocol::internal::tags;
use protocol::messages::BrokerHeartbeatRequest;
use protocol::{DecodeError, EncodeError, Reader, Writer};

/// The size of the request's fields before the count of tagged fields, in every version.
pub(crate) const FIXED_BYTES: usize = 22;

const _: () = assert!(BrokerHeartbeatRequest::VERSIONS.max == 2, "check FIXED_BYTES against the new version");

/// The default value represents a broker that sends no report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct HealthReport {
    /// No log directory that takes new partitions is healthy.
    pub(crate) is_unwritable: bool,
    pub(crate) is_hanging: bool,
    /// See [`Watchdog::latency_ms`](crate::cluster::health::Watchdog::latency_ms).
    pub(crate) latency_ms: u64,
    /// See [`neighbours`](crate::cluster::neighbours).
    pub(crate) has_unreachable_peers: bool,
}

impl HealthReport {
    /// Writes the body of `request` with this report as its last tagged field.
    pub(crate) fn encode(
        self,
        request: &BrokerHeartbeatRequest,
        writer: &mut Writer,
        version: i16,
    ) -> Result<(), EncodeError> {
        let mut plain = Writer::new();
        request.encode(&mut plain, version)?;
        let Ok(mut bytes) = plain.into_bytes() else { unreachable!("a heartbeat has no records") };

        let mut field = vec![u8::from(self.is_unwritable), u8::from(self.is_hanging)];
        field.extend(self.latency_ms.to_be_bytes());
        field.push(self.has_unreachable_peers.into());
        tags::append(tags::DISK_REPORT, &mut bytes, FIXED_BYTES, &field);
        writer.put_encoded(&bytes);
        Ok(())
    }

    /// Reads the body of a heartbeat.
    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<HealthReport, DecodeError> {
        let Some(mut field) = tags::find(tags::DISK_REPORT, reader, FIXED_BYTES)? else {
            return Ok(HealthReport::default());
        };
        Ok(HealthReport {
            is_unwritable: field.bool()?,
            is_hanging: field.bool()?,
            latency_ms: field.i64()?.unsigned_abs(),
            has_unreachable_peers: field.bool().unwrap_or(false),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::Uuid;

    #[test]
    fn a_report_round_trips_and_leaves_the_heartbeat_as_it_was() {
        let report =
            HealthReport { is_unwritable: true, is_hanging: false, latency_ms: 700, has_unreachable_peers: true };
        for version in 0..=2 {
            let request = BrokerHeartbeatRequest {
                offline_log_dirs: vec![Uuid([7; 16]); version as usize],
                ..Default::default()
            };
            let mut writer = Writer::new();
            report.encode(&request, &mut writer, version).unwrap();
            let bytes = writer.into_bytes().unwrap();

            assert!(bytes.ends_with(&[0xd8, 0x36, 11, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0xbc, 1]));
            assert_eq!(HealthReport::decode(&mut Reader::new(&bytes)), Ok(report));
            assert_eq!(BrokerHeartbeatRequest::decode(&mut Reader::new(&bytes), version), Ok(request));
        }
    }
}
