//! The one thing the coordinator reads inside a consumer's metadata: the topics it subscribes to.

use protocol::Reader;

/// Topics of a `ConsumerProtocolSubscription`, any version: version 0 is a prefix of all of them. `None` when the bytes are
/// not one.
///
/// ```text
/// version i16 │ count i32 │ (length i16, UTF-8) × count │ … later fields, not looked at
/// ```
pub(crate) fn topics_of(metadata: &[u8]) -> Option<Vec<String>> {
    let mut reader = Reader::new(metadata);
    if reader.i16().ok()? < 0 {
        return None;
    }
    let count = usize::try_from(reader.i32().ok()?).ok()?;
    // A topic takes at least its length field, so that a false count ends here and not in an allocation.
    if count > reader.remaining() / 2 {
        return None;
    }
    (0..count).map(|_| reader.string(false).ok().map(String::from)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_parsed_and_malformed_metadata_is_rejected() {
        let one = b"\0\x01\0\0\0\x01\0\x03abc\xff\xff\xff\xff\0\0\0\0";
        assert_eq!(topics_of(one), Some(vec!["abc".to_owned()]));
        assert_eq!(topics_of(b"\0\0\0\0\0\0"), Some(vec![]));
        for damaged in [
            &b""[..],
            b"\0",
            b"\0\0\x7f\xff\xff\xff",
            b"\0\0\xff\xff\xff\xff",
            b"\0\0\0\0\0\x01\0\x05ab",
            b"\xff\xff\0\0\0\0",
        ] {
            assert_eq!(topics_of(damaged), None, "{damaged:?}");
        }
    }
}
