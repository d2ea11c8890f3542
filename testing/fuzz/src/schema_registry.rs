//! The schema registry's parsers: schemas in three formats, their payloads, and the records of `_schemas`.

use schemas::{Format, Policy, Schema, Strictness, Style};

/// A decoded payload may reach its limit while its buffer doubles, beside the parsed schema.
pub const MEMORY_BYTES_MAX: usize = 4 * schemas::limits::DECODED_BYTES_MAX;

const FORMATS: [Format; 3] = [Format::Avro, Format::Protobuf, Format::Json];

/// A format, a schema's text, a zero, and a payload. The canonical form must be a fixed point.
pub fn schema(data: &[u8]) {
    let Some((&format, rest)) = data.split_first() else { return };
    let format = FORMATS[usize::from(format) % FORMATS.len()];
    let mut parts = rest.splitn(2, |byte| *byte == 0);
    let (text, payload) = (String::from_utf8_lossy(parts.next().unwrap_or_default()), parts.next().unwrap_or_default());

    _ = Schema::parse(format, &text, &[], Strictness::New);
    let Ok(schema) = Schema::parse(format, &text, &[], Strictness::Stored) else { return };
    let canonical = schema.canonical();
    let again = Schema::parse(format, &canonical, &[], Strictness::Stored).expect("the canonical form parses");
    assert_eq!(again.canonical(), canonical);
    _ = (schema.normalized(), schema.serialized(), schema.incompatibilities(&again, Policy::Strict));

    for style in [Style::Readable, Style::Standard] {
        if let Ok(json) = schema.decode(payload, style) {
            _ = schema.encode(&json, None);
        }
    }
}

/// A schema and a payload in each format.
#[must_use]
pub fn schemas() -> Vec<Vec<u8>> {
    let avro = r#"{"type":"record","name":"a.R","fields":[{"name":"next","type":["null","R"],"default":null},
        {"name":"m","type":{"type":"map","values":{"type":"array","items":"long"}}},
        {"name":"e","type":{"type":"enum","name":"E","symbols":["X","Y"]}},
        {"name":"d","type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}}]}"#;
    let protobuf = r#"syntax = "proto3"; package a; enum E { X = 0; }
        message M { M next = 1; repeated sint64 n = 2; map<string, E> m = 3; oneof o { string s = 4; bytes b = 5; } }"#;
    let json = r##"{"type":"object","required":["n"],"additionalProperties":false,
        "properties":{"n":{"type":"integer","minimum":0},"next":{"oneOf":[{"type":"null"},{"$ref":"#"}]}}}"##;
    let seed = |format: u8, text: &str, payload: &[u8]| [&[format][..], text.as_bytes(), &[0], payload].concat();
    vec![
        seed(0, avro, &[0, 2, 2, b'k', 2, 6, 0, 0, 2, 2, 99]),
        seed(1, protobuf, &[0, 0x0a, 0, 0x12, 2, 1, 2, 0x22, 1, b's']),
        seed(2, json, br#"{"n":1,"next":{"n":2}}"#),
    ]
}

/// Lines of a key, a tab and a value; a tombstone has no tab. What the registry rewrites must read back the same.
pub fn records(data: &[u8]) {
    let record = |line: &[u8]| {
        let mut parts = line.splitn(2, |byte| *byte == b'\t').map(<[u8]>::to_vec);
        (parts.next().unwrap_or_default(), parts.next())
    };
    let rewritten = registry::internal::rewrite(&Vec::from_iter(data.split(|byte| *byte == b'\n').map(record)));
    assert_eq!(registry::internal::rewrite(&rewritten), rewritten);
}

/// A version, followed by a record of each kind.
#[must_use]
pub fn topics() -> Vec<Vec<u8>> {
    let key = |keytype: &str| format!(r#"{{"keytype":"{keytype}","subject":":.c:s","version":1,"magic":1}}"#);
    let version =
        r#"{"id":1,"schema":"\"int\"","references":[{"name":"n","subject":"s","version":1}],"metadata":{},"x":1}"#;
    let first = format!("{}\t{version}\n", key("SCHEMA"));
    let others = ["CONFIG", "MODE", "DELETE_SUBJECT", "CLEAR_SUBJECT", "NOOP"];
    let others = others.map(|keytype| format!("{}\t{{\"version\":1}}", key(keytype)));
    others.into_iter().chain([key("SCHEMA")]).map(|second| format!("{first}{second}").into_bytes()).collect()
}
