//! A submitted schema: whether a subject already has it, and whether it is compatible.
//!
//! Karapace compares type names as they are spelled, and Ringlog stores Avro's as Java prints them, and Protobuf's
//! fully qualified. If a client spells them differently, Karapace adds an Avro version, and can refuse the Protobuf
//! schema as incompatible. Ringlog finds Karapace's versions in their subjects, but may give such a schema a new id in
//! another subject.

use crate::error::{Error, Result};
use crate::json::Json;
use crate::parser::Parsed;
use crate::record::{Content, Kind, Version};
use crate::view::View;
use crate::{subject, version_property};
use schemas::limits::{DEPENDENCIES_MAX, INCOMPATIBILITIES_MAX};
use schemas::{Policy, Strictness};
use std::sync::Arc;

/// A schema that has been parsed for one subject.
pub(crate) struct Candidate<'a> {
    view: &'a View<'a>,
    subject: &'a str,
    /// As it would be stored.
    pub(crate) content: Content,
    /// The text as it was sent.
    submitted: String,
    parsed: Arc<Parsed>,
    is_normalized: bool,
}

impl<'a> Candidate<'a> {
    /// Parses leniently, since the schema may be one that is already stored. See [`Candidate::validate`].
    pub(crate) fn new(view: &'a View<'a>, subject: &'a str, mut content: Content) -> Result<Self> {
        if content.text.is_empty() {
            return Err(Error::invalid_schema(
                r#"`schema` is missing or empty; it holds the text, as in {"schema": "{…}"}"#,
            ));
        }
        if content.references.len() > DEPENDENCIES_MAX {
            return Err(Error::invalid_schema(format!("it has more than {DEPENDENCIES_MAX} references")));
        }
        let context = subject::context(subject);
        for reference in &mut content.references {
            let target = subject::qualify(context, &reference.subject);
            if reference.version == -1 {
                reference.version = view.state.latest(&target).map_or(-1, |it| it.number);
            }
            view.authorize_version(&target, reference.version)?;
        }

        let configured = view.state.inherited(Kind::Config, subject, "normalize").and_then(Json::as_bool);
        let is_normalized = view.query.flag("normalize") || configured == Some(true);
        let parsed = view.parser.parse(view.state, context, &content, Strictness::Stored)?;
        let text = if is_normalized { parsed.normalized().to_owned() } else { parsed.canonical.clone() };
        let submitted = std::mem::replace(&mut content.text, text);
        Ok(Candidate { view, subject, content, submitted, parsed, is_normalized })
    }

    /// Applies the rules that only new schemas must follow.
    pub(crate) fn validate(&self) -> Result<()> {
        let (state, context) = (self.view.state, subject::context(self.subject));
        for reference in &self.content.references {
            let target = state.version(&subject::qualify(context, &reference.subject), reference.version);
            if target.is_none_or(|it| it.is_deleted) {
                return Err(Error::invalid_schema(format!(
                    "the reference '{}' is to a deleted version",
                    reference.name
                )));
            }
        }
        let content = Content { text: self.submitted.clone(), ..self.content.clone() };
        self.view.parser.parse(state, context, &content, Strictness::New).map(drop)
    }

    /// The newest of `versions` that has this schema. An exact match comes first, and needs no parsing.
    pub(crate) fn find<'v>(&self, versions: &[&'v Version]) -> Option<&'v Version> {
        let similar = || versions.iter().rev().copied().filter(|it| self.has_attributes_of(&it.content));
        let is_exact = |it: &&Version| it.content.text == self.content.text || it.content.text == self.submitted;
        similar().find(is_exact).or_else(|| similar().find(|it| self.is_equivalent(it)))
    }

    /// Whether the version has the same schema, whatever either's text looks like.
    pub(crate) fn is_same(&self, version: &Version) -> bool {
        self.find(&[version]).is_some()
    }

    /// Metadata and rules that the request leaves out match any.
    fn has_attributes_of(&self, stored: &Content) -> bool {
        let Content { format, references, metadata, rule_set, .. } = &self.content;
        *format == stored.format
            && references.len() == stored.references.len()
            && references.iter().all(|it| stored.references.contains(it))
            && (metadata.is_none() || *metadata == version_property::metadata_for(&self.content, stored))
            && (rule_set.is_none() || *rule_set == stored.rule_set)
    }

    fn is_equivalent(&self, version: &Version) -> bool {
        let Ok(stored) = self.view.parser.stored(self.view.state, version) else { return false };

        // A Base64 descriptor has lost the spelling of its source, and another registry prints in its own way.
        let is_descriptor = self.content.format == "PROTOBUF" && !self.submitted.contains([' ', ';', '{']);
        // Karapace stores a JSON Schema with sorted keys, which is also one of our canonical forms.
        let is_sorted = self.content.format == "JSON" && stored.canonical == *stored.normalized();
        let is_foreign = is_sorted || stored.canonical != version.content.text;
        stored.canonical == self.parsed.canonical
            || ((self.is_normalized || is_descriptor || is_foreign) && stored.normalized() == self.parsed.normalized())
    }

    /// The versions that a registration is checked against, the newest first.
    pub(crate) fn predecessors(&self) -> Vec<&'a Version> {
        let state = self.view.state;
        let group = state.inherited(Kind::Config, self.subject, "compatibilityGroup").and_then(Json::as_str);
        let is_peer = |it: &Version| group.is_none_or(|name| it.content.property(name) == self.content.property(name));
        let count = if state.level(self.subject).ends_with("_TRANSITIVE") { usize::MAX } else { 1 };
        let versions = state.versions(self.subject).rev().map(|it| &**it);
        versions.filter(|it| !it.is_deleted && is_peer(it)).take(count).collect()
    }

    /// Why the subject's level rejects it after the first of these versions that it conflicts with. Empty if there is none.
    pub(crate) fn problems(&self, versions: &[&Version]) -> Result<Vec<String>> {
        let (state, parser) = (self.view.state, self.view.parser);
        let level = state.level(self.subject);
        let policy = state.inherited(Kind::Config, self.subject, "compatibilityPolicy").and_then(Json::as_str);
        let policy = if policy == Some("LENIENT") { Policy::Lenient } else { Policy::Strict };

        let mut problems = Vec::new();
        for version in versions.iter().filter(|_| level != "NONE") {
            let (old, number) = (parser.stored(state, version)?, version.number);
            if !level.starts_with("FORWARD") {
                let found = parser.compare(&self.parsed, &old, policy);
                problems
                    .extend(found.iter().map(|it| format!("{it} (reader: the new schema; writer: version {number})")));
            }
            if !level.starts_with("BACKWARD") {
                let found = parser.compare(&old, &self.parsed, policy);
                problems
                    .extend(found.iter().map(|it| format!("{it} (reader: version {number}; writer: the new schema)")));
            }
            if !problems.is_empty() {
                break;
            }
        }
        problems.truncate(INCOMPATIBILITIES_MAX);
        Ok(problems)
    }
}

/// The subject's newest version, if [`Candidate::find`] would certainly return it for this content. It parses nothing.
pub(crate) fn verbatim<'a>(view: &View<'a>, subject: &str, content: &Content) -> Option<&'a Version> {
    let newest: &Version = view.state.versions(subject).next_back()?;
    let Content { format, text, references, metadata: None, rule_set: None } = content else { return None };
    let is_same =
        *format == newest.content.format && *text == newest.content.text && *references == newest.content.references;
    // A caller that may read the version may read its references.
    let is_readable = references.is_empty() || view.may_read(subject);
    (is_same && is_readable && !newest.is_deleted && view.shows(newest)).then_some(newest)
}
