//! The records of `__transaction_state`, in Kafka's format. Each holds the full state of its id, so only the newest
//! matters.
//!
//! ```text
//! key    0 i16 │ TransactionLogKey
//! value  version i16 │ TransactionLogValue, or a tombstone, which removes the id
//! ```

use super::state::{NO_PRODUCER, State, TRANSACTION_VERSION_2, Transaction, TxnId};
use crate::group::offsets::{TopicPartition, by_topic};
use crate::group::records::prefixed;
use protocol::batch::BatchBuilder;
use protocol::messages::transaction_log_record::{PartitionsSchema, TransactionLogKey, TransactionLogValue};
use protocol::{DecodeError, Reader};
use std::sync::Arc;

/// Encodes a batch with the id's state, or with a tombstone. The value has tagged fields only if the cluster's
/// `transaction.version` or the transaction's own is above 0.
pub(super) fn batch(id: &str, transaction: Option<&Transaction>, feature_level: i16, now_ms: i64) -> Vec<u8> {
    let key =
        prefixed(TransactionLogKey::RECORD_TYPE, |w| TransactionLogKey { transactional_id: id.into() }.encode(w, 0));
    let value = transaction.map(|it| {
        assert!(!matches!(it.state, State::Dead | State::PrepareEpochFence), "{:?} is never stored", it.state);
        let topic =
            |(topic, partition_ids): (Arc<str>, _)| PartitionsSchema { topic: topic.to_string().into(), partition_ids };
        let mut value = TransactionLogValue {
            producer_id: it.producer_id,
            producer_epoch: it.epoch,
            transaction_timeout_ms: it.timeout_ms,
            transaction_status: it.state as i8,
            transaction_partitions: (it.state != State::Empty)
                .then(|| by_topic(&it.partitions).into_iter().map(topic).collect()),
            transaction_last_update_timestamp_ms: it.updated_ms,
            transaction_start_timestamp_ms: it.started_ms,
            ..TransactionLogValue::default()
        };
        let version = i16::from(feature_level.max(it.version) > 0);
        if version > 0 {
            (value.previous_producer_id, value.next_producer_id) = (it.previous_producer_id, it.next_producer_id);
            value.client_transaction_version = it.version;
        }
        prefixed(version, |w| value.encode(w, version))
    });
    let mut builder = BatchBuilder::new();
    builder.append(now_ms, Some(&key), value.as_deref(), &[]);
    builder.build()
}

/// Decodes a record into its id and state. Returns `None` for an unknown record type, which a later version may write.
pub(crate) fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<(TxnId, Option<Transaction>)>, DecodeError> {
    let mut reader = Reader::new(key);
    if reader.i16()? != TransactionLogKey::RECORD_TYPE {
        return Ok(None);
    }
    let id = Arc::from(&*TransactionLogKey::decode(&mut reader, 0)?.transactional_id);
    let Some(mut reader) = value.map(Reader::new) else { return Ok(Some((id, None))) };
    let version = reader.i16()?;
    let value = TransactionLogValue::decode(&mut reader, version)?;
    let unknown = DecodeError::Length { at: 0, got: value.transaction_status.into() };
    let state = match State::ALL.into_iter().find(|state| *state as i8 == value.transaction_status).ok_or(unknown)? {
        State::Dead => return Ok(Some((id, None))),
        State::PrepareEpochFence => State::Ongoing,
        state => state,
    };
    let mut partitions = std::collections::BTreeSet::new();
    for PartitionsSchema { topic, partition_ids } in value.transaction_partitions.unwrap_or_default() {
        crate::group::records::check_text(&topic)?;
        let topic: Arc<str> = Arc::from(&*topic);
        partitions
            .extend(partition_ids.into_iter().map(|partition| TopicPartition { topic: Arc::clone(&topic), partition }));
    }

    // `last_epoch` is not stored. Deriving it lets a new coordinator recognize the retry of an EndTxn that bumped the
    // epoch.
    let was_bumped =
        value.client_transaction_version >= TRANSACTION_VERSION_2 && !matches!(state, State::Empty | State::Ongoing);
    let transaction = Transaction {
        producer_id: value.producer_id,
        epoch: value.producer_epoch,
        previous_producer_id: value.previous_producer_id,
        next_producer_id: if state.is_prepared() { value.next_producer_id } else { NO_PRODUCER },
        last_epoch: if was_bumped { value.producer_epoch.saturating_sub(1) } else { -1 },
        timeout_ms: value.transaction_timeout_ms,
        state,
        partitions,
        updated_ms: value.transaction_last_update_timestamp_ms,
        started_ms: value.transaction_start_timestamp_ms,
        version: value.client_transaction_version,
    };
    Ok(Some((id, Some(transaction))))
}
