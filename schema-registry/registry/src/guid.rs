//! The digests of a schema. Equal digests do not prove equal contents.
//!
//! A GUID is an MD5 of the stored content. With metadata or rules there are two: Confluent digests their values, and 0.4
//! digested their JSON. A record's header can hold either, so both resolve. Responses have Confluent's, unless the id
//! dates from 0.4. A new record states it as `guid`, so that 0.4 agrees.

use crate::attributes;
use crate::ids::Mark;
use crate::json::{Json, find};
use crate::record::{Content, Version};
use base64::prelude::{BASE64_STANDARD, Engine};
use md5::{Digest, Md5};
use schemas::wire::parse_guid;

/// The GUID for responses. Producers put it in headers, so Confluent must still know it after a switch back.
pub(crate) fn in_response(version: &Version, mark: &Mark) -> [u8; 16] {
    if mark.is_legacy(version.id) || find(&version.unknown, "guid").is_some() {
        return version.guid;
    }
    stated_digest(&version.unknown).or_else(|| to_state(&version.content)).unwrap_or(version.guid)
}

/// The GUID that 0.4 responds with and the other ones, given the remaining members of the record.
pub(crate) fn all(content: &Content, members: &[(String, Json)]) -> ([u8; 16], Box<[[u8; 16]]>) {
    let derived = of_text(content);
    let guid = find(members, "guid").and_then(Json::as_str).and_then(parse_guid).unwrap_or(derived);

    let mut others = Vec::new();
    for other in [Some(derived), to_state(content), stated_digest(members)].into_iter().flatten() {
        if other != guid && !others.contains(&other) {
            others.push(other);
        }
    }
    (guid, others.into())
}

/// The GUID that 0.4 derives. Every version is indexed by it.
pub(crate) fn of_text(content: &Content) -> [u8; 16] {
    fingerprint(content, &content.text)
}

/// Confluent's GUID, if it is not [`of_text`].
pub(crate) fn to_state(content: &Content) -> Option<[u8; 16]> {
    content.metadata.as_ref().or(content.rule_set.as_ref())?;
    let mut md5 = start(content, &content.text);
    let (metadata, rule_set) = (content.metadata.as_ref(), content.rule_set.as_ref());
    for parts in [metadata.map(attributes::metadata), rule_set.map(attributes::rule_set)].into_iter().flatten() {
        md5.update([1]);
        parts.iter().for_each(|it| md5.update(it.text.as_bytes()));
    }
    Some(md5.finalize().into())
}

/// The digest of the content with its identity for its text. It finds another spelling in another subject without parsing any.
pub(crate) fn fingerprint(content: &Content, identity: &str) -> [u8; 16] {
    let mut md5 = start(content, identity);
    for nested in content.metadata.iter().chain(&content.rule_set) {
        md5.update(nested.to_string().as_bytes());
    }
    md5.finalize().into()
}

/// Confluent states the digest if it has encrypted sensitive metadata, and keeps it when it rewrites a record.
fn stated_digest(members: &[(String, Json)]) -> Option<[u8; 16]> {
    BASE64_STANDARD.decode(find(members, "md5")?.as_str()?).ok()?.try_into().ok()
}

fn start(content: &Content, text: &str) -> Md5 {
    let mut md5 = Md5::new();
    md5.update(text.as_bytes());
    for reference in &content.references {
        md5.update(reference.name.as_bytes());
        md5.update(reference.subject.as_bytes());
        md5.update(reference.version.to_be_bytes());
    }
    md5
}
