//! Collects the names that a schema defines and uses, without its references.

use super::jackson;
use super::model::{Kind, Name};
use crate::Outline;
use crate::document::Json;
use std::collections::HashSet;

pub(crate) fn outline(text: &str) -> Result<Outline, String> {
    let (json, mut names) = (jackson::parse(text)?, Names::default());
    names.visit(&json, "");

    let is_named = matches!(json.get("type").and_then(Json::as_str), Some("record" | "error" | "enum" | "fixed"));
    let mut known: HashSet<String> = names.defined.iter().cloned().collect();
    // Unlike the specification, Java also looks in the null namespace.
    let undefined = names.used.into_iter().filter(|(written, _)| !names.defined.contains(written));
    let needs = undefined.map(|(_, full)| full).filter(|full| known.insert(full.clone())).collect();
    Ok(Outline { name: names.defined.first().filter(|_| is_named).cloned(), defines: names.defined, needs })
}

#[derive(Default)]
struct Names {
    defined: Vec<String>,
    /// Each as it is written, and in full.
    used: Vec<(String, String)>,
}

impl Names {
    /// The JSON parser has bounded the depth.
    fn visit(&mut self, json: &Json, namespace: &str) {
        let text = |key: &str| json.get(key).and_then(Json::as_str);
        match json.as_str().or_else(|| text("type")) {
            None => json.as_array().into_iter().flatten().for_each(|branch| self.visit(branch, namespace)),
            Some("record" | "error" | "enum" | "fixed") => {
                let name = Name::new(text("name").unwrap_or_default(), text("namespace").unwrap_or(namespace));
                self.defined.push(name.full().to_owned());
                let fields = json.get("fields").and_then(Json::as_array).into_iter().flatten();
                fields.filter_map(|field| field.get("type")).for_each(|inner| self.visit(inner, name.namespace()));
            }
            Some("array") => json.get("items").into_iter().for_each(|inner| self.visit(inner, namespace)),
            Some("map") => json.get("values").into_iter().for_each(|inner| self.visit(inner, namespace)),
            Some(name) if Kind::primitive(name).is_some() => {}
            Some(name) => self.used.push((name.to_owned(), Name::new(name, namespace).full().to_owned())),
        }
    }
}
