//! The names of releases 0.1 to 0.3 that have been replaced. The binary uses none of them.
//!
//! Each `in_*` module is re-exported by the module that had its items. Enums are re-exported, because variants cannot
//! be imported through an alias.

mod inbox;
mod mail;
mod methods;
pub(crate) mod store;

pub(crate) mod in_root {
    #[deprecated(note = "use `node::internal`")]
    pub mod cold {
        pub use crate::disk_reads::{
            DiskRead as ColdRead, DiskReadQueue as ColdReads, MAX_WAIT_MS as WAIT_MS, MEMORY_POLL_MS as LOOK_AGAIN_MS,
            WaitLimit as Patience, WaitLimit as Wait,
        };
    }

    #[deprecated(note = "use `node::internal`")]
    pub mod counts {
        pub use crate::counters::ShardCounters as Counts;
    }

    #[deprecated(note = "use `node::shards`")]
    pub mod crew {
        pub use crate::shards::{
            MetadataCounts as Contents, ShardSettings as Orders, Shards as Crew, ShardsError as CrewError,
        };
    }

    #[deprecated(note = "only the broker itself needs it")]
    pub mod first_users {
        pub use crate::initial_users::{User, of_kafka, parse, read, remove as forget, write};
    }

    #[deprecated(note = "use `node::internal`")]
    pub mod links {
        #[allow(deprecated, reason = "a released type")]
        pub use crate::compat::mail::Mail;
        pub use crate::mailboxes::{Mailboxes as Links, MigratedConnection as Arrival, mesh};
    }

    #[deprecated(note = "use `node::internal`")]
    pub mod live {
        pub use crate::reconfig::{MainThreadTask as Outside, Reconfigurer as Live, recv_from_thread as received};
    }

    #[deprecated(note = "only the broker itself needs it")]
    pub mod peer_log {
        pub use crate::log_throttle::{LogThrottle as PeerLog, Suppressed as Hidden};
    }

    #[deprecated(note = "only the broker itself needs it")]
    pub mod place {
        #![expect(deprecated, reason = "the released functions use the released types")]

        use crate::store::{EngineChunk, EngineStore};
        use crate::zero_copy::{lease_buffer, split_frame};
        use broker::{Broker, ConnId, Input};
        use engine::mem::{Buf, Slice};

        /// The broker's input for a frame that was received as `head` and a leased `rest`.
        pub fn input(conn: ConnId, seq: u64, head: &Slice, rest: Buf) -> Input<EngineChunk> {
            let (frame, records) = split_frame(head, rest);
            Input::SplitFrame { conn, seq, frame, records }
        }

        /// Leases log buffer space for the large frames that started to arrive in this turn.
        // Only a caller compiles an inline function, and with it this form of the broker.
        #[inline]
        pub fn large_frames(transport: &mut dyn transport::Transport, broker: &mut Broker<EngineStore>) {
            while let Some(conn) = transport.poll_large() {
                let Some((head, frame_bytes)) = transport.large_front(conn) else { continue };
                if let Some((records_start, buffer)) = lease_buffer(broker, ConnId(conn.0), head, frame_bytes) {
                    transport.place(conn, records_start, buffer);
                }
            }
        }
    }

    #[deprecated(note = "use `node::internal`")]
    pub mod renewal {
        pub use crate::credential_reload::CredentialReloader as Renewal;
    }

    #[deprecated(note = "only the broker itself needs it")]
    pub mod report {
        pub use crate::banner::Banner as Report;
    }

    #[deprecated(note = "only the broker itself needs it")]
    pub mod safekeeping {
        pub use crate::security_checks::run as begin;
    }

    #[deprecated(note = "only the broker itself needs it")]
    pub mod service {
        pub use crate::systemd::{State, notify as tell};
    }

    #[deprecated(note = "use `node::internal`")]
    pub mod stages {
        pub use crate::lifecycle::{DRAIN_TIMEOUT_MS as DRAIN_MS, Lifecycle as Stages, STALL_TIMEOUT_MS as STUCK_MS};
    }
}

pub(crate) mod in_boot {
    #[deprecated(note = "use `node::internal`")]
    pub use crate::request_kinds::{is_one_at_a_time as is_large_ask, is_produce as is_brief, may_overtake};
}

pub(crate) mod in_cluster {
    pub use super::inbox::*;
}

pub(crate) mod in_config {
    #[deprecated(note = "use `Origin`")]
    pub use crate::config::notice::Origin as Place;

    #[deprecated(note = "use `node::config::listener_security`")]
    pub mod protection {
        pub use crate::config::listener_security::{ListenerTls as Certified, Security};
    }
}

pub(crate) mod in_endpoints {
    #[deprecated(note = "use `BoundListener`")]
    pub type Bound = crate::endpoints::BoundListener;

    #[deprecated(note = "use `log_udp_limits`")]
    pub use crate::endpoints::log_udp_limits as tell_limits;
}

pub(crate) mod in_format {
    #[deprecated(note = "use `BootstrapArgs`")]
    pub type Founding = crate::cluster::format::BootstrapArgs;
}

pub(crate) mod in_metrics {
    #[deprecated(note = "use `NodeMonitor`")]
    pub type Observed = crate::metrics::NodeMonitor;

    #[deprecated(note = "use `Monitoring`")]
    pub type Started = crate::metrics::Monitoring;

    #[deprecated(note = "use `ProbeSender`")]
    pub type Way = crate::metrics::ProbeSender;
}

pub(crate) mod in_notice {
    #[deprecated(note = "use `Origin`")]
    pub use crate::config::notice::Origin as Place;

    #[deprecated(note = "use `log_all`")]
    pub use crate::config::notice::log_all as tell;
}

pub(crate) mod in_recover {
    use crate::recover::{RecoverError, ScanResult, open_broker};
    use crate::shards::ShardSettings;
    use crate::store::EngineStore;
    use broker::{Broker, ShardId};
    use engine::shard::Io;

    /// Opens this shard's logs, and returns a broker that has them.
    #[deprecated(note = "use `node::internal`")]
    pub async fn open(
        io: &Io,
        me: ShardId,
        settings: &ShardSettings,
        found: ScanResult,
    ) -> Result<Broker<EngineStore>, RecoverError> {
        Box::pin(open_broker(io, me, settings, found)).await
    }

    #[deprecated(note = "use `ScanResult`")]
    pub type Found = ScanResult;

    #[deprecated(note = "use `finish_take_over`")]
    pub use crate::recover::finish_take_over as taken_over;
}

pub(crate) mod in_shards {
    #[deprecated(note = "use `MetadataCounts`")]
    pub type Contents = crate::shards::MetadataCounts;
}

pub(crate) mod in_sys {
    #[deprecated(note = "use `lower_priority`")]
    pub use crate::sys::lower_priority as give_way;

    #[deprecated(note = "use `spawn_without_signals`")]
    pub use crate::sys::spawn_without_signals as spawn_undisturbed;
}

pub(crate) mod in_commands_migrate {
    pub use migrate::NodeArgs as Whose;
}
