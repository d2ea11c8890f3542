//! Finds the target of a `$ref` among a schema and its registered references. Nothing else can be a target.

use super::keywords::{Draft, is_schema, walk};
use crate::document::Json;
use std::collections::HashMap;

/// A subschema, with the index of the document that contains it.
#[derive(Clone, Copy)]
pub(super) struct Location<'a> {
    pub(super) document: usize,
    pub(super) json: &'a Json,
    /// The nearest enclosing subschema that has a URL of its own, as each part of a bundle does.
    pub(super) resource: &'a Json,
}

impl<'a> Location<'a> {
    pub(super) fn root(document: usize, json: &'a Json) -> Self {
        Location { document, json, resource: json }
    }
}

pub(super) struct Resolver<'a> {
    documents: Vec<(&'a Json, Draft)>,
    /// Documents by reference name, and subschemas by `$id`.
    by_url: HashMap<&'a str, Location<'a>>,
    /// The same by the last segment of the URL, for relative references. `None` if two have that name.
    by_file_name: HashMap<&'a str, Option<Location<'a>>>,
    anchors: HashMap<(usize, &'a str), &'a Json>,
    /// How many subschemas have each `$dynamicAnchor`. The empty name stands for `$recursiveAnchor`.
    dynamic_anchors: HashMap<&'a str, usize>,
    /// The members of each object that a pointer has passed through, by the object's address. It keeps lookups from being quadratic.
    members: HashMap<*const Json, HashMap<&'a str, &'a Json>>,
}

impl<'a> Resolver<'a> {
    pub(super) fn new(root: &'a Json, references: &'a [(&'a str, Json)]) -> Result<Self, String> {
        let documents = std::iter::once(root).chain(references.iter().map(|it| &it.1));
        let mut resolver = Resolver {
            documents: documents.map(|it| (it, Draft::of(it))).collect(),
            by_url: HashMap::new(),
            by_file_name: HashMap::new(),
            anchors: HashMap::new(),
            dynamic_anchors: HashMap::new(),
            members: HashMap::new(),
        };

        // The names of references come first, so that an `$id` cannot shadow one.
        for (index, (name, json)) in references.iter().enumerate() {
            resolver.add_url(name, Location::root(index + 1, json));
        }
        for (document, (json, draft)) in resolver.documents.clone().into_iter().enumerate() {
            walk(json, &mut String::new(), &mut |_, json| {
                resolver.add_identifiers(Location::root(document, json), draft);
                Ok(())
            })?;
        }
        Ok(resolver)
    }

    pub(super) fn draft(&self, location: Location<'a>) -> Draft {
        self.documents[location.document].1
    }

    /// The location as its own keywords see it.
    pub(super) fn enter(&self, location: Location<'a>) -> Location<'a> {
        let (url, _) = identifier(location.json, self.draft(location));
        if url.is_empty() { location } else { Location { resource: location.json, ..location } }
    }

    /// The subschema that `reference` names, as seen from `from`.
    pub(super) fn resolve(&mut self, from: Location<'a>, reference: &str) -> Result<Location<'a>, String> {
        let (url, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let base = if url.is_empty() {
            Some(Location::root(from.document, from.resource))
        } else {
            self.by_url.get(url).copied().or_else(|| *self.by_file_name.get(file_name(url))?)
        };
        let Some(base) = base else {
            return Err(format!(
                "the $ref {reference:?} names no reference of this schema; register that schema, and list it in `references` with \
                 the name {url:?}"
            ));
        };

        // Some generators give every subschema an `$id`, and still mean the document's root.
        let root = url.is_empty().then(|| Location::root(from.document, self.documents[from.document].0));
        let target = self.fragment(base, fragment).or_else(|| self.fragment(root?, fragment));
        target.ok_or_else(|| format!("the $ref {reference:?} points at no schema; check the part after `#`"))
    }

    /// Whether the target of a dynamic reference depends on the path by which a validator reaches it.
    pub(super) fn has_many_targets(&self, reference: &str) -> bool {
        let anchor = reference.split_once('#').map_or("", |it| it.1);
        self.dynamic_anchors.get(anchor).is_some_and(|count| *count > 1)
    }

    fn fragment(&mut self, base: Location<'a>, fragment: &str) -> Option<Location<'a>> {
        let json = match fragment.strip_prefix('/') {
            Some(pointer) => self.follow(base.json, pointer)?,
            None if fragment.is_empty() => base.json,
            None => self.anchors.get(&(base.document, fragment))?,
        };
        is_schema(json).then_some(Location { json, ..base })
    }

    fn add_identifiers(&mut self, location: Location<'a>, draft: Draft) {
        let text = |keyword: &str| location.json.get(keyword).and_then(Json::as_str);
        let (url, fragment) = identifier(location.json, draft);
        if !url.is_empty() {
            self.add_url(url, location);
        }
        for anchor in [Some(fragment), text("$anchor"), text("$dynamicAnchor")].into_iter().flatten() {
            self.anchors.entry((location.document, anchor)).or_insert(location.json);
        }
        let is_recursive = location.json.get("$recursiveAnchor") == Some(&Json::Bool(true));
        for anchor in text("$dynamicAnchor").into_iter().chain(is_recursive.then_some("")) {
            *self.dynamic_anchors.entry(anchor).or_default() += 1;
        }
    }

    fn add_url(&mut self, url: &'a str, location: Location<'a>) {
        let url = url.trim_end_matches('#');
        self.by_url.entry(url).or_insert(location);
        let named = self.by_file_name.entry(file_name(url)).or_insert(Some(location));
        *named = named.filter(|it| std::ptr::eq(it.json, location.json));
    }

    /// Follows a JSON pointer (RFC 6901) that lacks its first slash.
    fn follow(&mut self, root: &'a Json, pointer: &str) -> Option<&'a Json> {
        pointer.split('/').try_fold(root, |json, token| {
            let token = percent_encoding::percent_decode_str(token).decode_utf8_lossy();
            let token = token.replace("~1", "/").replace("~0", "~");
            match json {
                Json::Array(items) => items.get(token.parse::<usize>().ok()?),
                Json::Object(members) => {
                    let index = || members.iter().map(|(name, value)| (name.as_str(), value)).collect();
                    self.members.entry(std::ptr::from_ref(json)).or_insert_with(index).get(token.as_str()).copied()
                }
                _ => None,
            }
        })
    }
}

/// The URL and the fragment of a subschema's `$id`. Either can be empty.
fn identifier(schema: &Json, draft: Draft) -> (&str, &str) {
    let id = schema.get(if draft == Draft::V4 { "id" } else { "$id" }).and_then(Json::as_str).unwrap_or_default();
    id.split_once('#').unwrap_or((id, ""))
}

fn file_name(url: &str) -> &str {
    url.rsplit_once('/').map_or(url, |it| it.1)
}
