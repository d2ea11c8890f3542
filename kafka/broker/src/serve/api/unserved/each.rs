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

fn boxed(encode: impl FnOnce(&mut Writer, i16) -> Result<(), EncodeError> + 'static) -> RefusalAnswer {
    Box::new(encode)
}

/// The text apart from the request's frame, which is gone when the answer is written.
fn owned(text: &Str<'_>) -> Str<'static> {
    Str::Owned(text.clone().into_owned())
}
