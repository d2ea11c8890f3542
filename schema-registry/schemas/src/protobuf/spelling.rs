//! `.proto` text as a sequence of tokens, for what depends on how a schema was written. Its meaning is in `parse`.

#[derive(Clone, Copy, PartialEq)]
enum Token {
    /// A name with its dots, a number, or a string with its quotes.
    Word,
    Comment,
    /// One character of whitespace or punctuation.
    Other,
}

/// Whether the texts differ at most in whitespace, comments and punctuation.
pub(crate) fn is_same_spelling(one: &str, other: &str) -> bool {
    words(one).eq(words(other))
}

/// The names, the numbers, and the contents of strings.
pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    tokens(text).filter(|(token, _)| *token == Token::Word).map(|(_, it)| it.trim_matches(['"', '\'']))
}

/// All tokens but whitespace and comments. A string has its quotes.
pub(super) fn significant(text: &str) -> impl Iterator<Item = &str> {
    tokens(text).filter(|(token, it)| *token != Token::Comment && !it.trim().is_empty()).map(|(_, it)| it)
}

pub(super) fn is_in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '.')
}

/// Removes the comments, and the lines that had nothing else.
pub(super) fn without_comments(text: &str) -> String {
    let (mut kept, mut line, mut has_comment) = (String::new(), String::new(), false);
    for (token, it) in tokens(text).chain([(Token::Other, "")]) {
        if token == Token::Comment {
            // It may separate two words.
            line.push(' ');
            has_comment = true;
        } else if !matches!(it, "\n" | "") {
            line += it;
        } else {
            let rest = if has_comment { line.trim_end() } else { &line };
            if !has_comment || !rest.is_empty() {
                kept.extend([rest, it]);
            }
            line.clear();
            has_comment = false;
        }
    }
    kept.trim_start_matches(['\r', '\n']).to_owned()
}

fn tokens(mut text: &str) -> impl Iterator<Item = (Token, &str)> {
    std::iter::from_fn(move || {
        let first = text.chars().next()?;
        let (token, length) = match text.as_bytes() {
            // `#` starts a comment in an option's value.
            [b'/', b'/', ..] | [b'#', ..] => (Token::Comment, text.find('\n')),
            [b'/', b'*', ..] => (Token::Comment, text[2..].find("*/").map(|it| it + 4)),
            [b'"' | b'\'', ..] => (Token::Word, string_length(text.as_bytes())),
            _ if is_in_word(first) => (Token::Word, text.find(|it| !is_in_word(it))),
            _ => (Token::Other, Some(first.len_utf8())),
        };
        let it;
        (it, text) = text.split_at(length.unwrap_or(text.len()));
        Some((token, it))
    })
}

/// The length of the string that starts the text, with its quotes.
fn string_length(text: &[u8]) -> Option<usize> {
    let mut at = 1;
    while *text.get(at)? != text[0] {
        at += if text[at] == b'\\' { 2 } else { 1 };
    }
    Some(at + 1)
}

#[test]
fn only_comments_are_removed() {
    for (text, expected) in [
        ("// é\n\nmessage/**/M { // a\n  /* b\n c */\n\n}", "message M {\n\n}"),
        (r#"option a = "\"// é\\" '/*'; /*/ b"#, r#"option a = "\"// é\\" '/*';"#),
        ("a  \r\n'\\é", "a  \r\n'\\é"),
    ] {
        assert_eq!(without_comments(text), expected);
    }
}
