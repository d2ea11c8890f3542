//! The released form of [`StorageEvent`], which [`Input::Store`](crate::Input::Store) carries.

use super::store_error::AppendRefused;
use crate::Broker;
use crate::io::{Now, Offset};
use crate::store::{Storage, StorageEvent};
use log_types::{Damage, LogId, Shortage};
use std::path::PathBuf;

#[doc(hidden)]
#[deprecated(note = "use `StorageEvent` and `Broker::handle_storage_event`")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreEvent {
    Durable { log: LogId, upto: i64 },
    Fenced { log: LogId },
    Rejected { log: LogId, from: i64, why: AppendRefused },
    StartMoved { log: LogId, start: i64 },
    Sealed { log: LogId },
    Left { log: LogId },
    Truncated { log: LogId },
    Damaged { log: LogId },
    Uncompacted { log: LogId },
}

#[doc(hidden)]
impl StoreEvent {
    pub fn log(&self) -> LogId {
        let (Self::Durable { log, .. }
        | Self::Fenced { log }
        | Self::Rejected { log, .. }
        | Self::StartMoved { log, .. }
        | Self::Sealed { log }
        | Self::Left { log }
        | Self::Truncated { log }
        | Self::Damaged { log }
        | Self::Uncompacted { log }) = self;
        *log
    }
}

impl<S: Storage> Broker<S> {
    /// Handles an event of a released `Store`.
    #[doc(hidden)]
    pub fn handle_deprecated_store_event(&mut self, event: StoreEvent, now: Now) {
        self.begin_input(now);
        self.dispatch_store_event(event);
        self.finish_input();
    }

    /// Converts and dispatches the event. The fields that the released form lacks stay empty: the broker reads none of
    /// them.
    fn dispatch_store_event(&mut self, event: StoreEvent) {
        let id = event.log();
        let event = match event {
            StoreEvent::Durable { upto, .. } => StorageEvent::Durable { id, upto },
            StoreEvent::Fenced { .. } => StorageEvent::Unwritable { id, error: String::new() },
            StoreEvent::Rejected { from, why, .. } => {
                let shortage = match why {
                    AppendRefused::Full => Shortage::DiskSpace,
                    AppendRefused::NoFiles => Shortage::FileDescriptors,
                    AppendRefused::NoMemory => Shortage::Memory,
                    AppendRefused::Fenced | AppendRefused::Busy => return self.drop_non_durable(id, Offset(from), why),
                };
                StorageEvent::NonDurableDropped { id, from, shortage }
            }
            StoreEvent::StartMoved { start, .. } => StorageEvent::LogStartAdvanced { id, start },
            StoreEvent::Sealed { .. } => StorageEvent::SegmentSealed { id, base: 0, end: 0 },
            StoreEvent::Left { .. } => StorageEvent::DirRenamed { id },
            StoreEvent::Truncated { .. } => StorageEvent::Truncated { id, end: 0 },
            StoreEvent::Damaged { .. } => {
                let damage = Damage { position: 0, bytes: 0, base_offset: 0, end_offset: 0, reason: String::new() };
                StorageEvent::CorruptionFound { id, file: PathBuf::new(), damage }
            }
            StoreEvent::Uncompacted { .. } => StorageEvent::CompactionDue { id },
        };
        self.dispatch_storage_event(&event);
    }

    /// Handles dropped records whose cause is not a [`Shortage`], so that producers still get its message.
    fn drop_non_durable(&mut self, log: LogId, log_end: Offset, cause: AppendRefused) {
        let Some(key) = self.partitions.key_of(log) else { return };
        self.partitions.handle_records_dropped(key, log_end, cause.into());
        self.drain_partitions();
        self.retry_blocked();
    }
}
