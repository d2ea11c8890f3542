//! How a record names its schema, in Confluent's wire format.
//!
//! ```text
//! key or value:  0 │ id (i32, big-endian) │ payload
//!            or  1 │ GUID (16 bytes)      │ payload
//! ```
//! Newer serializers can put that prefix in a header instead, followed by Protobuf's message indexes. The key or value is then bare.

/// The header that names the schema of a record's key.
pub const KEY_HEADER: &str = "__key_schema_id";
/// The header that names the schema of a record's value.
pub const VALUE_HEADER: &str = "__value_schema_id";

/// A schema, as a record names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaId {
    /// Unique within a context.
    Id(i32),
    /// Derived from the schema's content.
    Guid([u8; 16]),
}

impl std::fmt::Display for SchemaId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match *self {
            SchemaId::Id(id) => write!(f, "{id}"),
            SchemaId::Guid(guid) => f.write_str(&format_guid(guid)),
        }
    }
}

/// Splits a key, a value or a header into its schema id and the rest. A match is only a hint: a big-endian counter also starts with 0.
pub fn split(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    match bytes.split_first()? {
        (0, rest) => rest.split_first_chunk().map(|(id, rest)| (SchemaId::Id(i32::from_be_bytes(*id)), rest)),
        (1, rest) => rest.split_first_chunk().map(|(guid, rest)| (SchemaId::Guid(*guid), rest)),
        _ => None,
    }
}

/// A key or value with this schema id and payload.
pub fn join(id: i32, payload: &[u8]) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), payload].concat()
}

/// A GUID as the REST API spells it.
pub fn format_guid(guid: [u8; 16]) -> String {
    let hex = format!("{:032x}", u128::from_be_bytes(guid));
    format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
}

/// The inverse of [`format_guid`].
pub fn parse_guid(text: &str) -> Option<[u8; 16]> {
    let guid = u128::from_str_radix(&text.replace('-', ""), 16).ok()?.to_be_bytes();
    format_guid(guid).eq_ignore_ascii_case(text).then_some(guid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_round_trips() {
        assert_eq!(join(258, b"x"), [0, 0, 0, 1, 2, b'x']);
        assert_eq!(split(&join(258, b"x")), Some((SchemaId::Id(258), &b"x"[..])));
    }

    #[test]
    fn short_and_foreign_prefixes_name_no_schema() {
        for bytes in [&[][..], &[0, 0, 0, 1], &[1; 16], &[2; 20]] {
            assert_eq!(split(bytes), None);
        }
    }

    #[test]
    fn a_guid_round_trips_only_in_its_standard_form() {
        let text = "00010203-0405-0607-0809-0a0b0c0d0e0f";
        assert_eq!(parse_guid(text).map(format_guid).as_deref(), Some(text));
        assert_eq!(parse_guid(&text.replace('-', "")), None);
    }
}
