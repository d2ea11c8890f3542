//! Decodes invalid UTF-8 as Java does.

use std::borrow::Cow;

/// Like [`String::from_utf8_lossy`], but a complete or partial surrogate becomes a single replacement character.
pub(super) fn as_in_java(mut bytes: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = str::from_utf8(bytes) {
        return Cow::Borrowed(text);
    }
    let mut text = String::new();
    while let Some(at) = bytes.windows(2).position(|pair| matches!(pair, [0xED, 0xA0..=0xBF])) {
        text.push_str(&String::from_utf8_lossy(&bytes[..at]));
        text.push(char::REPLACEMENT_CHARACTER);
        bytes = &bytes[at + 2 + usize::from(matches!(bytes.get(at + 2), Some(0x80..=0xBF)))..];
    }
    text.push_str(&String::from_utf8_lossy(bytes));
    Cow::Owned(text)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_surrogate_is_one_character() {
        let text = super::as_in_java(b"a\xED\xA0\x80b\xED\xBFc\xE2\xED\xA0\x80\x80d\xED\xA0");
        assert_eq!(text.replace(char::REPLACEMENT_CHARACTER, "?"), "a?b?c???d?");
    }
}
