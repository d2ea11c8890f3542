//! How a Ringlog node names what is wrong with it, to Ringlog's tools.
//!
//! A tool sends ApiVersions with [`CLIENT_SOFTWARE_NAME`]. The response's `Ringlog` field is then a set of [`Sickness`] bits. Kafka and
//! older versions of Ringlog leave it 0. Causes for which the field has no bit left are listed among the supported features.

use crate::messages::api_versions::ApiVersionsResponse;

/// Selects that meaning of the field.
pub const CLIENT_SOFTWARE_NAME: &str = "ringlog-health";

/// The cluster-wide broker config that exists until the operator confirms a recovery or a restore.
pub const RECOVERY_KEY: &str = crate::internal::state::RECOVERY;

/// Followed by a cause's label.
const FEATURE_PREFIX: &str = "ringlog.cause.";

/// One cause, with its bit if that is below 256.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Sickness {
    /// A flush does not complete.
    DiskHanging = 1,
    /// A log directory is offline.
    DiskFailed = 2,
    /// A log directory is down to its reserve.
    DiskFull = 4,
    /// Heartbeats get no response.
    NoController = 8,
    /// A second process has its `node.id`. Tools read this from the [metadata](crate::duplicate); no node reports it.
    Duplicated = 4096,
    /// Flushes complete, but slowly. The node does not step aside for this.
    DiskSlow = 16,
    /// A replica awaits repair. The node keeps serving what it can read.
    ReplicaDamaged = 32,
    /// The node is configured to be a voter of the controller quorum, and is only an observer.
    NotVoter = 64,
    /// It reaches the controller, but connections to or from the other brokers fail.
    CutOff = -128,
    /// Its clock differs from the other nodes'.
    ClockSkew = 256,
    /// The quorum was recovered, and the operator has not confirmed its metadata. All nodes report this.
    RecoveryUnfinished = 512,
    /// Some node cannot join, because it has newer metadata than the recovered quorum. All other nodes report this.
    NewerMetadata = 1024,
    /// It has no other clock to compare its own with.
    ClockUnconfirmed = 2048,
    /// It has refused a client at a memory limit within the last minute.
    MemoryLimit = 8192,
    /// It cannot use the bucket of tiered storage. Tools derive this from the node's [report](crate::tiers).
    BucketFailing = 16384,
    /// A single node's log directory was unmounted, moved or deleted while it runs.
    DirectoryGone = 32768,
    /// The cluster is being restored from a backup, or the operator has not confirmed the result. All nodes report this.
    RestoreUnfinished = 65536,
    /// A listener's keystore or truststore was replaced with one that it cannot use.
    CertificateRejected = 131_072,
}

impl Sickness {
    const ALL: [Sickness; 8] = [
        Self::DiskHanging,
        Self::DiskFailed,
        Self::DiskFull,
        Self::NoController,
        Self::CutOff,
        Self::ReplicaDamaged,
        Self::NotVoter,
        Self::DiskSlow,
    ];

    const WITHOUT_BIT: [Sickness; 8] = [
        Self::DirectoryGone,
        Self::ClockSkew,
        Self::ClockUnconfirmed,
        Self::NewerMetadata,
        Self::RecoveryUnfinished,
        Self::MemoryLimit,
        Self::RestoreUnfinished,
        Self::CertificateRejected,
    ];

    /// The features that name the causes that hold and have no bit.
    pub fn feature_names(holds: impl Fn(Sickness) -> bool) -> Vec<String> {
        let causes = Self::WITHOUT_BIT.into_iter().filter(|cause| holds(*cause));
        causes.map(|cause| format!("{FEATURE_PREFIX}{}", cause.label())).collect()
    }

    /// All causes in a response.
    pub fn of_response(response: &ApiVersionsResponse<'_>) -> Vec<Sickness> {
        let labels = || response.supported_features.iter().filter_map(|it| it.name.strip_prefix(FEATURE_PREFIX));
        let named = Self::WITHOUT_BIT.into_iter().filter(|cause| labels().any(|label| label == cause.label()));
        Self::decode(response.ringlog).into_iter().chain(named).collect()
    }

    /// The bits of the causes that hold.
    pub fn encode(holds: impl Fn(Sickness) -> bool) -> i8 {
        Self::ALL.into_iter().filter(|cause| holds(*cause)).map(Self::bit).sum()
    }

    /// The causes in `bits`, the worst first. Unknown bits are ignored.
    pub fn decode(bits: i8) -> Vec<Sickness> {
        Self::ALL.into_iter().filter(|cause| bits & cause.bit() != 0).collect()
    }

    fn bit(self) -> i8 {
        i8::try_from(self as i32).unwrap_or(0)
    }

    /// Its name in metrics and JSON.
    pub fn label(self) -> &'static str {
        match self {
            Self::DiskHanging => "disk_hanging",
            Self::DiskFailed => "disk_failed",
            Self::DiskFull => "disk_full",
            Self::Duplicated => "duplicate_id",
            Self::NoController => "isolated",
            Self::CutOff => "peers_unreachable",
            Self::DiskSlow => "disk_slow",
            Self::ReplicaDamaged => "replica_damaged",
            Self::NotVoter => "not_voter",
            Self::ClockSkew => "clock_skew",
            Self::ClockUnconfirmed => "clock_unconfirmed",
            Self::RecoveryUnfinished => "recovery_unfinished",
            Self::RestoreUnfinished => "restore_unfinished",
            Self::NewerMetadata => "newer_metadata",
            Self::MemoryLimit => "memory_limit",
            Self::BucketFailing => "bucket_failing",
            Self::DirectoryGone => "directory_gone",
            Self::CertificateRejected => "certificate_rejected",
        }
    }

    /// A clause for an operator.
    pub fn description(self) -> &'static str {
        match self {
            Self::DiskHanging => "a log directory hangs: a flush does not complete",
            Self::DiskFailed => "a log directory is offline after I/O errors",
            Self::DiskFull => "a log directory is nearly full, and refuses producers",
            Self::Duplicated => "a second process with its node.id is refused (the active controller's log names it)",
            Self::NoController => "it is cut off from the controller",
            Self::CutOff => "connections to or from the other brokers fail",
            Self::DiskSlow => "its disk is slow to flush",
            Self::ReplicaDamaged => "a replica is damaged and not repaired yet (the node's log names the partition)",
            Self::NotVoter => "it is configured to vote, but is an observer (see kafka-metadata-quorum add-controller)",
            Self::RecoveryUnfinished => {
                "the quorum was recovered, and retention is suspended: check the topics and their settings, then run \
                 `ringlog cluster recover --finish`"
            }
            Self::RestoreUnfinished => {
                "a restore from a backup has suspended retention: once `ringlog restore` has ended, check the topics and \
                 their settings, then run `ringlog cluster recover --finish`"
            }
            Self::NewerMetadata => {
                "a node cannot join, because it has newer metadata than the recovered quorum (the active controller's log names it): \
                 repeat the recovery to use that metadata"
            }
            Self::MemoryLimit => {
                "it has refused clients at a memory limit in the last minute (the node's log names the setting)"
            }
            Self::DirectoryGone => {
                "a log directory was unmounted, moved or deleted: stop the node, put it back, and start it"
            }
            Self::CertificateRejected => {
                "it has rejected a new keystore or truststore, and keeps the old one (the node's log says why): correct the \
                 file before the next restart"
            }
            Self::BucketFailing => "its tiered storage is failing",
            Self::ClockUnconfirmed => {
                "no other node confirms its clock, so it suspends time-based retention: start or unregister the other brokers"
            }
            Self::ClockSkew => {
                "its clock differs from the other nodes' by over a minute, so it suspends time-based retention"
            }
        }
    }
}
