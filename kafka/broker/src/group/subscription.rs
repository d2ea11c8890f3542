//! Reads the subscribed topics from a consumer's protocol metadata.

use protocol::Reader;

/// The topics of a `ConsumerProtocolSubscription` of any version, since version 0 is a prefix of all others. Returns
/// `None` if the bytes are malformed.
///
/// ```text
/// version i16 │ count i32 │ (length i16, UTF-8) × count │ … later fields, which are ignored
/// ```
pub(crate) fn topics_of(metadata: &[u8]) -> Option<Vec<String>> {
    let mut reader = Reader::new(metadata);
    if reader.i16().ok()? < 0 {
        return None;
    }
    let count = usize::try_from(reader.i32().ok()?).ok()?;

    // Each topic takes at least its length field, so a bogus count fails here, before anything is allocated.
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
