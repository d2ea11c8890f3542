//! The names that a schema's text defines and needs, from which a tool finds its references before it can be parsed.

use crate::{Format, ParseError, Schema, Strictness};

/// What links a file to others. It does not prove that the schema is valid.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outline {
    /// The full name of an Avro schema, if its outermost type has one.
    pub name: Option<String>,
    /// The full names of all Avro types that it defines.
    pub defines: Vec<String>,
    /// The Avro full names or Protobuf import paths that need a reference, each once, in the order of the text.
    pub needs: Vec<String>,
}

impl Outline {
    /// Of an `.avsc` file.
    pub fn of_avro(text: &str) -> Result<Outline, ParseError> {
        crate::avro::outline(text).map_err(ParseError)
    }

    /// Of a `.proto` file. It leaves out the built-in files.
    pub fn of_protobuf(text: &str) -> Outline {
        let (mut needs, mut depth) = (Vec::<String>::new(), 0_usize);
        // The path so far, within an import statement. Adjacent strings are concatenated.
        let mut import: Option<String> = None;
        let mut rest = text;
        while let Some(token) = next_token(&mut rest) {
            match token {
                "{" => (depth, import) = (depth + 1, None),
                "}" => depth = depth.saturating_sub(1),
                "import" if depth == 0 => import = Some(String::new()),
                "public" | "weak" | "option" => {}
                ";" => {
                    let path = import.take().filter(|it| !it.is_empty() && !needs.contains(it));
                    needs.extend(path.filter(|it| !Outline::is_built_in(it)));
                }
                _ if token.starts_with(['"', '\'']) => {
                    if let Some(path) = &mut import {
                        path.push_str(token.trim_matches(['"', '\'']));
                    }
                }
                _ => import = None,
            }
        }
        Outline { needs, ..Outline::default() }
    }

    /// Whether a Protobuf schema can import this path without a reference.
    pub fn is_built_in(path: &str) -> bool {
        (path.starts_with("google/") || path.starts_with("confluent/"))
            && Schema::parse(Format::Protobuf, &format!("import {path:?};"), &[], Strictness::Stored).is_ok()
    }
}

/// Takes a word, a string with its quotes, or one other character. It skips spaces and comments.
fn next_token<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let mut text: &'a str = rest;
    loop {
        text = text.trim_start();
        let (comment, end) = match (text.strip_prefix("//"), text.strip_prefix("/*")) {
            (Some(comment), _) => (comment, "\n"),
            (_, Some(comment)) => (comment, "*/"),
            (None, None) => break,
        };
        text = comment.split_once(end).map_or("", |(_, after)| after);
    }

    let is_word = |character: char| character.is_alphanumeric() || character == '_' || character == '.';
    let length = match text.chars().next()? {
        quote @ ('"' | '\'') => {
            let mut is_escaped = false;
            let end = text[1..].find(|character: char| {
                let is_end = !is_escaped && character == quote;
                is_escaped = !is_escaped && character == '\\';
                is_end
            });
            end.map_or(text.len(), |end| end + 2)
        }
        first if is_word(first) => text.find(|character: char| !is_word(character)).unwrap_or(text.len()),
        other => other.len_utf8(),
    };
    let (token, after) = text.split_at(length);
    *rest = after;
    Some(token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_import_statements_are_imports() {
        let text = r#"syntax = "proto3"; // import "line.proto";
            /* import "block.proto"; */ import public 'a.proto'; import "google/protobuf/any.proto";
            option note = "\" import 'string.proto'; // é"; option import = "option.proto";
            message M { string import = 1; reserved "import"; }
            import "b/" "c.proto"; import "a.proto"; import "google/api/http.proto";"#;
        assert_eq!(Outline::of_protobuf(text).needs, ["a.proto", "b/c.proto", "google/api/http.proto"]);

        for (end, _) in text.char_indices() {
            assert!(Outline::of_protobuf(&text[..end]).needs.len() <= 2, "{end}");
        }
    }

    #[test]
    fn an_avro_schema_needs_the_names_that_it_does_not_define() {
        let text = r#"/* A comment. */ {"type": "record", "name": "Order", "namespace": "shop", "fields": [
            {"name": "a", "type": ["null", "Address", "Order", "State"], "default": "Default"},
            {"name": "b", "type": {"type": "map", "values": {"type": "array", "items": {"type": "bank.Money"}}}},
            {"name": "c", "type": {"type": "enum", "name": "State", "symbols": ["A"]}},
            {"name": "d", "type": {"type": "record", "name": "x.Y", "fields": [{"name": "e", "type": "Z"}]}},
            {"name": "f", "type": "shop.Address"}]}"#;
        let outline = Outline::of_avro(text).unwrap();
        assert_eq!(outline.name.as_deref(), Some("shop.Order"));
        assert_eq!(outline.defines, ["shop.Order", "shop.State", "x.Y"]);
        assert_eq!(outline.needs, ["shop.Address", "bank.Money", "x.Z"]);

        assert_eq!(Outline::of_avro(r#"[{"type": "fixed", "name": "F", "size": 1}]"#).unwrap().name, None);
        assert!(Outline::of_avro("{").is_err());
    }
}
