//! Operations and results as the messages with keys 83 to 87, in both directions. The five APIs have one shape, and differ only in
//! the fields of a partition.

use super::operation::convert_batches;
use super::persister::Job;
use super::{Operation, ShareKey, ShareState, StateBatch, StateResult};
use crate::cluster::links::Call;
use crate::io::PartitionKey;
use crate::replication::session::by_topic;
use protocol::messages::{
    delete_share_group_state as delete, initialize_share_group_state as initialize, read_share_group_state as read,
    read_share_group_state_summary as summary, write_share_group_state as write,
};
use protocol::{ApiKey, DecodeError, EncodeError, ErrorCode, Reader, Writer};
use std::collections::HashMap;
use std::sync::Arc;

/// The request for jobs of one group and API, which are sorted by partition.
pub(super) fn call(jobs: &[Job]) -> Call {
    macro_rules! request {
        ($api:ident::{$request:ident, $topic:ident}, $operation:pat => { $($fields:tt)* }) => {{
            let partitions = jobs.iter().map(|job| {
                let $operation = job.operation else { unreachable!("the jobs of a request have one API") };
                (job.key.partition, $api::PartitionData { partition: job.key.partition.index, $($fields)* })
            });
            let topics = by_topic(partitions, |topic_id, partitions| $api::$topic { topic_id, partitions });
            Call::of($api::$request { group_id: jobs[0].key.group.to_string().into(), topics })
        }};
    }

    match jobs[0].operation {
        Operation::Initialize { .. } => request!(
            initialize::{InitializeShareGroupStateRequest, InitializeStateData},
            Operation::Initialize { state_epoch, start_offset } => { state_epoch, start_offset }
        ),
        Operation::Read { .. } => request!(
            read::{ReadShareGroupStateRequest, ReadStateData},
            Operation::Read { leader_epoch } => { leader_epoch }
        ),
        Operation::Write(_) => request!(
            write::{WriteShareGroupStateRequest, WriteStateData},
            Operation::Write(ref change) => {
                state_epoch: change.state_epoch,
                leader_epoch: change.leader_epoch,
                start_offset: change.start_offset,
                delivery_complete_count: change.delivery_complete_count,
                state_batches: convert_batches!(change.batches => write::StateBatch),
            }
        ),
        Operation::Delete => request!(delete::{DeleteShareGroupStateRequest, DeleteStateData}, Operation::Delete => {}),
        Operation::Summarize => request!(
            summary::{ReadShareGroupStateSummaryRequest, ReadStateSummaryData},
            Operation::Summarize => { leader_epoch: -1 }
        ),
    }
}

pub(crate) fn decode_request(
    api: ApiKey,
    reader: &mut Reader<'_>,
    version: i16,
) -> Result<Vec<(ShareKey, Operation)>, DecodeError> {
    let mut operations = Vec::new();
    macro_rules! decode {
        ($request:ty, |$it:ident| $operation:expr) => {{
            let request = <$request>::decode(reader, version)?;
            let group: Arc<str> = Arc::from(&*request.group_id);
            for topic in request.topics {
                for $it in topic.partitions {
                    let partition = PartitionKey { topic: topic.topic_id, index: $it.partition };
                    operations.push((ShareKey { partition, group: Arc::clone(&group) }, $operation));
                }
            }
        }};
    }

    match api {
        ApiKey::InitializeShareGroupState => decode!(initialize::InitializeShareGroupStateRequest, |it| {
            Operation::Initialize { state_epoch: it.state_epoch, start_offset: it.start_offset }
        }),
        ApiKey::ReadShareGroupState => {
            decode!(read::ReadShareGroupStateRequest, |it| Operation::Read { leader_epoch: it.leader_epoch })
        }
        ApiKey::WriteShareGroupState => {
            decode!(write::WriteShareGroupStateRequest, |it| Operation::Write(ShareState {
                state_epoch: it.state_epoch,
                leader_epoch: it.leader_epoch,
                start_offset: it.start_offset,
                delivery_complete_count: it.delivery_complete_count,
                batches: convert_batches!(it.state_batches => StateBatch),
            }))
        }
        ApiKey::DeleteShareGroupState => decode!(delete::DeleteShareGroupStateRequest, |it| Operation::Delete),
        ApiKey::ReadShareGroupStateSummary => {
            decode!(summary::ReadShareGroupStateSummaryRequest, |it| Operation::Summarize)
        }
        other => unreachable!("{other:?} is not an API of the share coordinator"),
    }
    Ok(operations)
}

pub(crate) fn encode_response(
    api: ApiKey,
    results: &[(PartitionKey, StateResult)],
    writer: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    let none = ShareState::NONE;
    macro_rules! encode {
        ($api:ident::{$response:ident, $topic:ident}, $state:pat => { $($fields:tt)* }) => {{
            let partitions = results.iter().map(|(key, result)| {
                let ($state, error) = (result.as_ref().unwrap_or(&none), result.as_ref().err());
                let error_code = error.map_or(0, |error| error.code());
                let error_message = error.map(|error| error.message().into());
                (*key, $api::PartitionResult { partition: key.index, error_code, error_message, $($fields)* })
            });
            let results = by_topic(partitions, |topic_id, partitions| $api::$topic { topic_id, partitions });
            $api::$response { results }.encode(writer, version)
        }};
    }

    match api {
        ApiKey::InitializeShareGroupState => {
            encode!(initialize::{InitializeShareGroupStateResponse, InitializeStateResult}, _ => {})
        }
        ApiKey::ReadShareGroupState => encode!(read::{ReadShareGroupStateResponse, ReadStateResult}, state => {
            state_epoch: state.state_epoch,
            start_offset: state.start_offset,
            state_batches: convert_batches!(state.batches => read::StateBatch),
        }),
        ApiKey::WriteShareGroupState => encode!(write::{WriteShareGroupStateResponse, WriteStateResult}, _ => {}),
        ApiKey::DeleteShareGroupState => encode!(delete::{DeleteShareGroupStateResponse, DeleteStateResult}, _ => {}),
        ApiKey::ReadShareGroupStateSummary => {
            encode!(summary::{ReadShareGroupStateSummaryResponse, ReadStateSummaryResult}, state => {
                state_epoch: state.state_epoch,
                leader_epoch: state.leader_epoch,
                start_offset: state.start_offset,
                delivery_complete_count: state.delivery_complete_count,
            })
        }
        other => unreachable!("{other:?} is not an API of the share coordinator"),
    }
}

/// The response to a read has neither the leader epoch nor the delivery complete count.
pub(super) fn decode_response(
    api: ApiKey,
    reader: &mut Reader<'_>,
    version: i16,
) -> Result<HashMap<PartitionKey, StateResult>, DecodeError> {
    let mut results = HashMap::new();
    macro_rules! decode {
        ($response:ty, |$it:ident| $state:expr) => {
            for topic in <$response>::decode(reader, version)?.results {
                for $it in topic.partitions {
                    let result = match ErrorCode::try_from($it.error_code).unwrap_or(ErrorCode::UnknownServerError) {
                        ErrorCode::None => Ok($state),
                        error => Err(error),
                    };
                    results.insert(PartitionKey { topic: topic.topic_id, index: $it.partition }, result);
                }
            }
        };
    }

    match api {
        ApiKey::InitializeShareGroupState => {
            decode!(initialize::InitializeShareGroupStateResponse, |it| ShareState::NONE)
        }
        ApiKey::ReadShareGroupState => decode!(read::ReadShareGroupStateResponse, |it| {
            let batches = convert_batches!(it.state_batches => StateBatch);
            let mut state =
                ShareState { state_epoch: it.state_epoch, start_offset: it.start_offset, batches, ..ShareState::NONE };
            state.normalize();
            state
        }),
        ApiKey::WriteShareGroupState => decode!(write::WriteShareGroupStateResponse, |it| ShareState::NONE),
        ApiKey::DeleteShareGroupState => decode!(delete::DeleteShareGroupStateResponse, |it| ShareState::NONE),
        ApiKey::ReadShareGroupStateSummary => decode!(summary::ReadShareGroupStateSummaryResponse, |it| ShareState {
            state_epoch: it.state_epoch,
            leader_epoch: it.leader_epoch,
            start_offset: it.start_offset,
            delivery_complete_count: it.delivery_complete_count,
            batches: Vec::new(),
        }),
        other => unreachable!("{other:?} is not an API of the share coordinator"),
    }
    Ok(results)
}
