//! The JSON types of metadata and rule sets, as Confluent's server and clients bind them. A client cannot read a version that has others.
//!
//! As in that binding, unknown members are ignored, a null member is absent, and a number or a Boolean can stand for a string.
//! What a rule means is not checked.

use crate::json::Json;

/// The type of a JSON value.
pub(crate) enum Shape {
    Text,
    NullableText,
    Flag,
    Choice(&'static [&'static str]),
    List(&'static Shape),
    Map(&'static Shape),
    Object(&'static [(&'static str, Shape)]),
}

pub(crate) const METADATA: Shape =
    Shape::Object(&[("tags", Shape::Map(&TEXTS)), ("properties", TEXTS_BY_NAME), ("sensitive", TEXTS)]);

pub(crate) const RULE_SET: Shape = Shape::Object(&[
    ("migrationRules", Shape::List(&RULE)),
    ("domainRules", Shape::List(&RULE)),
    ("encodingRules", Shape::List(&RULE)),
    ("enableAt", Shape::Choice(&["ALL", "CLIENT", "GATEWAY", "SERVER", "NONE"])),
]);

const RULE: Shape = Shape::Object(&[
    ("name", Shape::Text),
    ("doc", Shape::Text),
    ("kind", Shape::Choice(&["TRANSFORM", "CONDITION"])),
    ("mode", Shape::Choice(&["UPGRADE", "DOWNGRADE", "UPDOWN", "WRITE", "READ", "WRITEREAD"])),
    ("type", Shape::Text),
    ("tags", TEXTS),
    ("params", TEXTS_BY_NAME),
    ("expr", Shape::Text),
    ("onSuccess", Shape::Text),
    ("onFailure", Shape::Text),
    ("disabled", Shape::Flag),
]);

const TEXTS: Shape = Shape::List(&Shape::Text);
const TEXTS_BY_NAME: Shape = Shape::Map(&Shape::NullableText);

impl Shape {
    /// The shape of a config field, such as `defaultRuleSet`, or of its suffix.
    pub(crate) fn of_setting(name: &str) -> &'static Shape {
        if name.ends_with("Metadata") { &METADATA } else { &RULE_SET }
    }

    /// The error names the first part of another type by its path, which starts with `name`.
    pub(crate) fn check(&self, name: &str, value: &Json) -> Result<(), String> {
        match self.mismatch(value) {
            Some((path, expected)) => Err(format!("`{name}{path}` must be {}", expected.describe())),
            None => Ok(()),
        }
    }

    /// The path and the expected shape of the first part that does not fit.
    fn mismatch(&self, value: &Json) -> Option<(String, &Shape)> {
        match (self, value) {
            (Shape::Text | Shape::NullableText, Json::String(_) | Json::Number(_) | Json::Bool(_))
            | (Shape::NullableText, Json::Null)
            | (Shape::Flag, Json::Bool(_)) => None,
            (Shape::Choice(choices), Json::String(text)) if choices.contains(&text.as_str()) => None,
            (Shape::List(shape), Json::Array(items)) => items.iter().enumerate().find_map(|(index, item)| {
                shape.mismatch(item).map(|(path, expected)| (format!("[{index}]{path}"), expected))
            }),
            (Shape::Map(shape), Json::Object(members)) => members.iter().find_map(|(name, member)| {
                shape.mismatch(member).map(|(path, expected)| (format!(".{name}{path}"), expected))
            }),
            (Shape::Object(fields), Json::Object(members)) => members.iter().find_map(|(name, member)| {
                let (_, shape) = fields.iter().find(|it| it.0 == name.as_str() && *member != Json::Null)?;
                shape.mismatch(member).map(|(path, expected)| (format!(".{name}{path}"), expected))
            }),
            _ => Some((String::new(), self)),
        }
    }

    fn describe(&self) -> String {
        match self {
            Shape::Text | Shape::NullableText => "a string".to_owned(),
            Shape::Flag => "true or false".to_owned(),
            Shape::Choice(choices) => format!("one of {}", choices.join(", ")),
            Shape::List(_) => "an array".to_owned(),
            Shape::Map(_) | Shape::Object(_) => "an object".to_owned(),
        }
    }
}
