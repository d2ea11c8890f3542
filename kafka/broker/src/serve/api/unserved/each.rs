//! Refusals that carry a code for each thing asked about: what was asked is named in the answer, as clients match answers by name.
//! Those that are one code for the whole request are written by `whole!`.

use super::{RefusalAnswer, Why};
use protocol::messages::*;
use protocol::types::Str;
use protocol::{DecodeError, EncodeError, Reader, Writer};

pub(crate) fn share_groups(r: &mut Reader<'_>, v: i16, why: &Why) -> Result<RefusalAnswer, DecodeError> {
    let request = ShareGroupDescribeRequest::decode(r, v)?;
    let groups = request.group_ids.iter().map(|id| share_group_describe::DescribedGroup {
        error_code: why.code.code(),
        error_message: why.text(),
        group_id: owned(id),
        ..Default::default()
    });
    let answer = ShareGroupDescribeResponse { groups: groups.collect(), ..Default::default() };
    Ok(boxed(move |w, version| answer.encode(w, version)))
}

pub(crate) fn share_offsets(r: &mut Reader<'_>, v: i16, why: &Why) -> Result<RefusalAnswer, DecodeError> {
    let request = DescribeShareGroupOffsetsRequest::decode(r, v)?;
    let groups =
        request.groups.iter().map(|group| describe_share_group_offsets::DescribeShareGroupOffsetsResponseGroup {
            group_id: owned(&group.group_id),
            error_code: why.code.code(),
            error_message: why.text(),
            ..Default::default()
        });
    let answer = DescribeShareGroupOffsetsResponse { groups: groups.collect(), ..Default::default() };
    Ok(boxed(move |w, version| answer.encode(w, version)))
}

/// What brokers ask each other about the state of share groups; clients have no business with it.
macro_rules! state {
    ($name:ident, $module:ident, $request:ident => $response:ident, $result:ident) => {
        #[allow(clippy::needless_update, reason = "two of the five answers say more about a partition than its code")]
        pub(crate) fn $name(r: &mut Reader<'_>, v: i16, why: &Why) -> Result<RefusalAnswer, DecodeError> {
            let request = $module::$request::decode(r, v)?;
            let results = request.topics.iter().map(|topic| $module::$result {
                topic_id: topic.topic_id,
                partitions: topic
                    .partitions
                    .iter()
                    .map(|asked| $module::PartitionResult {
                        partition: asked.partition,
                        error_code: why.code.code(),
                        error_message: why.text(),
                        ..Default::default()
                    })
                    .collect(),
            });
            let answer = $module::$response { results: results.collect() };
            Ok(boxed(move |w, version| answer.encode(w, version)))
        }
    };
}

state!(initialize_share_group_state, initialize_share_group_state, InitializeShareGroupStateRequest => InitializeShareGroupStateResponse, InitializeStateResult);
state!(read_share_group_state, read_share_group_state, ReadShareGroupStateRequest => ReadShareGroupStateResponse, ReadStateResult);
state!(write_share_group_state, write_share_group_state, WriteShareGroupStateRequest => WriteShareGroupStateResponse, WriteStateResult);
state!(delete_share_group_state, delete_share_group_state, DeleteShareGroupStateRequest => DeleteShareGroupStateResponse, DeleteStateResult);
state!(read_share_group_state_summary, read_share_group_state_summary, ReadShareGroupStateSummaryRequest => ReadShareGroupStateSummaryResponse, ReadStateSummaryResult);

fn boxed(encode: impl FnOnce(&mut Writer, i16) -> Result<(), EncodeError> + 'static) -> RefusalAnswer {
    Box::new(encode)
}

/// The text apart from the request's frame, which is gone when the answer is written.
fn owned(text: &Str<'_>) -> Str<'static> {
    Str::Owned(text.clone().into_owned())
}
