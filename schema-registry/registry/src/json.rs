//! Building and reading JSON whose members keep their order, which the keys of `_schemas` depend on.

pub(crate) use schemas::document::Json;

/// An object's members.
pub(crate) type Members = Vec<(String, Json)>;

pub(crate) fn string(text: &str) -> Json {
    Json::String(text.to_owned())
}

pub(crate) fn number(value: impl Into<i64>) -> Json {
    Json::Number(value.into().to_string())
}

pub(crate) fn members<'a>(pairs: impl IntoIterator<Item = (&'a str, Json)>) -> Members {
    pairs.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

pub(crate) fn object<'a>(pairs: impl IntoIterator<Item = (&'a str, Json)>) -> Json {
    Json::Object(members(pairs))
}

/// The text of an array. It holds one item at a time, since a value takes several times the memory of its text.
pub(crate) fn print_array<E>(items: impl Iterator<Item = Result<Json, E>>) -> Result<String, E> {
    let mut text = "[".to_owned();
    for (index, item) in items.enumerate() {
        text += if index == 0 { "" } else { "," };
        text += &item?.to_string();
    }
    Ok(text + "]")
}

/// Parses a document that must be an object.
pub(crate) fn parse_object(bytes: &[u8]) -> Result<Members, String> {
    match Json::parse(std::str::from_utf8(bytes).map_err(|error| error.to_string())?)? {
        Json::Object(members) => Ok(members),
        _ => Err("it is not a JSON object".to_owned()),
    }
}

/// An upper bound on the number of nested values in a document, found without parsing it.
pub(crate) fn value_count(document: &[u8]) -> usize {
    let (mut bytes, mut is_in_string, mut count) = (document.iter(), false, 0);
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => _ = bytes.next(),
            b',' | b'[' | b'{' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

/// A member's value. Null counts as absent.
pub(crate) fn find<'a>(members: &'a [(String, Json)], name: &str) -> Option<&'a Json> {
    members.iter().find(|(key, value)| key == name && *value != Json::Null).map(|(_, value)| value)
}

/// Removes a member, and returns its value. Null counts as absent.
pub(crate) fn take(members: &mut Members, name: &str) -> Option<Json> {
    let position = members.iter().position(|(key, _)| key == name)?;
    Some(members.remove(position).1).filter(|value| *value != Json::Null)
}

/// Replaces a member in place, or appends it.
pub(crate) fn set(members: &mut Members, name: &str, value: Json) {
    match members.iter_mut().find(|(key, _)| key == name) {
        Some(member) => member.1 = value,
        None => members.push((name.to_owned(), value)),
    }
}

pub(crate) fn as_i32(value: &Json) -> Option<i32> {
    value.as_i64()?.try_into().ok()
}
