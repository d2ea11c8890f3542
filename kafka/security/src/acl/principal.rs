//! An authenticated user with their groups, and its form in an Envelope (KIP-590).
//!
//! ```text
//! version: i16 │ type: compact string │ name: compact string │ by token: bool │ tagged fields
//! ```
//!
//! That is Kafka's `DefaultPrincipalData`. Ringlog adds one tagged field: the groups' names, as a compact array of
//! compact strings.

use super::Groups;
use protocol::{DecodeError, Reader};

/// Kafka's only version.
const VERSION: i16 = 0;
/// The same layout, under a version that Kafka and releases up to 0.4 reject.
const VERSION_GROUPS_REQUIRED: i16 = 7000;
const GROUPS_TAG: u32 = 7000;

/// An authenticated user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    /// As `User:name`.
    pub name: String,
    /// It has authenticated with a delegation token, and so may not create others.
    pub by_token: bool,
    /// The groups in its OAuth token.
    pub groups: Groups,
}

/// What a receiver that does not support groups does with a principal that has some.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupSupport {
    /// It authorizes the user alone. That is safe only if the groups can take no permission away.
    Optional,
    /// It fails to deserialize the principal, and so refuses the request.
    Required,
}

impl Principal {
    /// A principal without groups that has not authenticated with a delegation token.
    pub fn new(name: String) -> Principal {
        Principal { name, by_token: false, groups: Groups::default() }
    }

    /// Its bytes in an Envelope. Without groups they are Kafka's.
    pub fn serialize(&self, support: GroupSupport) -> Vec<u8> {
        let is_required = support == GroupSupport::Required && !self.groups.is_empty();
        let mut bytes = if is_required { VERSION_GROUPS_REQUIRED } else { VERSION }.to_be_bytes().to_vec();
        let (kind, name) = self.name.split_once(':').unwrap_or_default();
        put_string(&mut bytes, kind);
        put_string(&mut bytes, name);
        bytes.push(u8::from(self.by_token));

        put_varint(&mut bytes, usize::from(!self.groups.is_empty()));
        if !self.groups.is_empty() {
            let mut field = Vec::new();
            put_varint(&mut field, self.groups.names().len() + 1);
            self.groups.names().for_each(|name| put_string(&mut field, name));

            put_varint(&mut bytes, GROUPS_TAG as usize);
            put_varint(&mut bytes, field.len());
            bytes.extend(field);
        }
        bytes
    }

    /// `None` if the bytes are malformed, or have too many groups.
    pub fn deserialize(bytes: &[u8]) -> Option<Principal> {
        let reader = &mut Reader::new(bytes);
        reader.i16().ok().filter(|version| [VERSION, VERSION_GROUPS_REQUIRED].contains(version))?;
        let name = format!("{}:{}", take_string(reader)?, take_string(reader)?);
        let by_token = reader.i8().ok()? != 0;

        let mut groups = Some(Groups::default());
        let read_tag = |reader: &mut Reader<'_>, tag| -> Result<bool, DecodeError> {
            if tag == GROUPS_TAG {
                groups = take_groups(reader);
            }
            Ok(tag == GROUPS_TAG)
        };
        reader.tags(read_tag).ok()?;
        Some(Principal { name, by_token, groups: groups? })
    }
}

fn take_groups(reader: &mut Reader<'_>) -> Option<Groups> {
    let count = reader.varint().ok()?.checked_sub(1)?;
    let mut taken = 0;
    let groups = Groups::new((0..count).map_while(|_| take_string(reader)).inspect(|_| taken += 1))?;
    (taken == count).then_some(groups)
}

fn take_string<'a>(reader: &mut Reader<'a>) -> Option<&'a str> {
    let len = reader.varint().ok()?.checked_sub(1)?;
    str::from_utf8(reader.take(len as usize).ok()?).ok()
}

fn put_string(bytes: &mut Vec<u8>, text: &str) {
    put_varint(bytes, text.len() + 1);
    bytes.extend(text.as_bytes());
}

fn put_varint(bytes: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alice(groups: &[&str]) -> Principal {
        Principal { groups: Groups::new(groups.iter().copied()).unwrap(), ..Principal::new("User:alice".to_owned()) }
    }

    #[test]
    fn only_required_groups_change_kafkas_version() {
        for (groups, support, expected) in [
            (&[][..], GroupSupport::Optional, &b"\0\0\x05User\x06alice\0\0"[..]),
            (&[], GroupSupport::Required, b"\0\0\x05User\x06alice\0\0"),
            (&["x", "yz"], GroupSupport::Optional, b"\0\0\x05User\x06alice\0\x01\xd8\x36\x06\x03\x02x\x03yz"),
            (&["x", "yz"], GroupSupport::Required, b"\x1b\x58\x05User\x06alice\0\x01\xd8\x36\x06\x03\x02x\x03yz"),
        ] {
            assert_eq!(alice(groups).serialize(support), expected);
            assert_eq!(Principal::deserialize(expected), Some(alice(groups)));
        }
    }

    #[test]
    fn unknown_tags_are_skipped() {
        assert_eq!(Principal::deserialize(b"\0\0\x05User\x06alice\0\x01\x09\x02ab"), Some(alice(&[])));
    }

    #[test]
    fn a_damaged_principal_never_loses_groups_silently() {
        let bytes = alice(&["x", &"y".repeat(200)]).serialize(GroupSupport::Optional);
        assert!(Principal::deserialize(&bytes).is_some());
        (0..bytes.len()).for_each(|len| assert_eq!(Principal::deserialize(&bytes[..len]), None, "{len}"));

        let lacks_a_name = b"\0\0\x05User\x06alice\0\x01\xd8\x36\x03\x03\x02x";
        assert_eq!(Principal::deserialize(lacks_a_name), None);
    }
}
