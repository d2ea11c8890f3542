//! A submitted schema: whether a subject already has it, which id and text it gets, and whether it is compatible.
//!
//! Schemas are compared by their meaning, because clients print what they look up in their own ways. They are stored in the
//! client's spelling, because Confluent's registry compares by that. `schemas::Schema::identity` has the rules.
//!
//! Karapace compares type names as they are spelled, and Ringlog stores Avro's as Java prints them. If a client spells them
//! differently, Karapace adds a version. Ringlog finds Karapace's versions in their subjects, but may give such a schema a
//! new id in another subject.

use crate::error::{Error, Result};
use crate::json::Json;
use crate::limits::BATCH_BYTES_MAX;
use crate::parser::{self, Parsed};
use crate::record::{Content, Kind, Reference, Version};
use crate::view::View;
use crate::{ambiguity, attributes, guid, shape, subject};
use schemas::limits::{DEPENDENCIES_MAX, INCOMPATIBILITIES_MAX};
use schemas::{Format, Policy, Storable, Strictness};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A schema that has been parsed for one subject.
pub(crate) struct Candidate<'a> {
    view: &'a View<'a>,
    subject: &'a str,
    /// With the canonical or the normalized text.
    pub(crate) content: Content,
    /// The text as it was sent.
    submitted: String,
    parsed: Arc<Parsed>,
    is_normalized: bool,
}

/// What a stored schema differs in at most, the closest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Match {
    /// The canonical forms are equal.
    Layout,
    /// The identities are equal, and so are Protobuf's message indexes.
    Meaning,
    /// The normalized forms are equal, which is enough for some requests.
    Normalized,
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
        if let Some(metadata) = &self.content.metadata {
            shape::METADATA.check("metadata", metadata).map_err(Error::invalid_schema)?;
        }
        if let Some(rule_set) = &self.content.rule_set {
            shape::RULE_SET.check("ruleSet", rule_set).map_err(Error::invalid_schema)?;
        }
        // As in Confluent, the setting covers Avro's names and defaults, which older releases of Avro did not check.
        let is_enabled = state.inherited(Kind::Config, self.subject, "validateNewSchemas").and_then(Json::as_bool);
        if is_enabled == Some(false) && self.parsed.schema.format() == Format::Avro {
            return Ok(());
        }
        let content = Content { text: self.submitted.clone(), ..self.content.clone() };
        self.view.parser.parse(state, context, &content, Strictness::New).map(drop).map_err(|mut error| {
            if self.parsed.schema.format() == Format::Avro {
                error.message += " (to accept it anyway, set `validateNewSchemas` to false with PUT /config)";
            }
            error
        })
    }

    /// The one of `versions` that has this schema: of those whose spelling is the closest, the newest.
    pub(crate) fn find<'v>(&self, versions: &[&'v Version]) -> Option<&'v Version> {
        // An exact match needs no parsing.
        let is_as_submitted = !self.skips_entries() || self.parsed.schema.shifted_messages().is_empty();
        let is_exact = |it: &&Version| {
            it.content.text == self.content.text || (is_as_submitted && it.content.text == self.submitted)
        };
        let exact = self.similar(versions).filter(|it| self.has_references_of(&it.content)).find(is_exact);
        if exact.is_some() {
            return exact;
        }

        let mut best: Option<(Match, &Version)> = None;
        for version in self.similar(versions) {
            match self.compare(version) {
                Some(Match::Layout) => return Some(version),
                Some(found) if best.is_none_or(|(best, _)| found < best) => best = Some((found, version)),
                _ => {}
            }
        }
        best.map(|(_, version)| version).or_else(|| self.find_lossy(versions))
    }

    /// The version that Confluent stored for this descriptor, without its custom options.
    ///
    /// A registration finds it too. Otherwise a producer of an older version would add that again, which may be incompatible.
    fn find_lossy<'v>(&self, versions: &[&'v Version]) -> Option<&'v Version> {
        if !self.is_descriptor() {
            return None;
        }
        let (state, parser) = (self.view.state, self.view.parser);
        let mut unmarked = self.similar(versions).filter(|it| it.fingerprint.is_none()).peekable();
        unmarked.peek()?;

        let content = Content { text: self.storable().lossy_text?, ..self.content.clone() };
        let lossy = parser.parse(state, subject::context(self.subject), &content, Strictness::Stored).ok()?;
        unmarked.find(|version| {
            parser.stored(state, version).is_ok_and(|stored| {
                // 0.4 kept all options, in one of our own forms.
                let text = version.content.text.as_str();
                let is_own =
                    state.mark.is_legacy(version.id) && (text == stored.canonical || text == stored.normalized());
                !is_own && stored.schema.is_equivalent(&lossy.schema) && self.has_indexes_of(&stored)
            })
        })
    }

    /// Like [`Candidate::find`], and also finds a schema by a reprint that has lost options: Java's of a generated class, or the text
    /// that another registry has served for it.
    ///
    /// A registration must not do so, or those options could never be removed.
    ///
    /// As a last resort, a descriptor finds its source even if nested messages have other indexes there. Those of top-level
    /// messages, which most records have, are right. A registration adds a version instead.
    pub(crate) fn look_up<'v>(&self, versions: &[&'v Version]) -> Option<&'v Version> {
        let is_lossy_reprint = |version: &&Version| {
            let Some(text) = &version.lossy_text else { return false };
            let content = Content { text: text.to_string(), ..Content::clone(&version.content) };
            let lossy = self.view.parser.parse(self.view.state, version.context(), &content, Strictness::Stored);
            lossy.is_ok_and(|it| it.schema.is_equivalent(&self.parsed.schema) && self.has_indexes_of(&it))
        };
        let found = self.find(versions).or_else(|| self.similar(versions).find(is_lossy_reprint));
        if self.is_descriptor() {
            return found.or_else(|| {
                self.similar(versions).find(|it| {
                    self.view.parser.stored(self.view.state, it).is_ok_and(|it| {
                        self.parsed.schema.is_equivalent(&it.schema) || it.normalized() == self.parsed.normalized()
                    })
                })
            });
        }
        found.or_else(|| {
            let is_source = self.view.parser.with_permit(|| self.parsed.schema.source_test(&self.submitted))?;
            self.similar(versions).find(|it| {
                let stored = self.view.parser.stored(self.view.state, it);
                stored.is_ok_and(|it| is_source(&it.schema) && self.has_indexes_of(&it))
            })
        })
    }

    /// Whether the version has the same schema, whatever either's text looks like.
    pub(crate) fn is_same(&self, version: &Version) -> bool {
        self.find(&[version]).is_some()
    }

    /// The versions that can match, judged by all but their text, the newest first.
    fn similar<'v>(&self, versions: &[&'v Version]) -> impl Iterator<Item = &'v Version> {
        versions.iter().rev().copied().filter(|it| {
            let (own, stored) = (&self.content, &*it.content);
            // An Avro schema can define the types that the stored one takes from references.
            own.format == stored.format
                && (own.references.len() == stored.references.len() || own.format == "AVRO")
                && own.references.iter().all(|it| stored.references.contains(it))
                && attributes::select(own, stored)
                && (!self.has_references_of(stored) || self.resolves_like(&stored.references))
        })
    }

    /// Whether these references give each name the same schema as its own. Their order decides between two versions of one name.
    fn resolves_like(&self, references: &[Reference]) -> bool {
        let (state, context) = (self.view.state, subject::context(self.subject));
        let by_name = [self.content.references.as_slice(), references].into_iter().map(|references| {
            let all = parser::dependencies(state, context, references).ok()?;
            Some(BTreeMap::from_iter(all.into_iter().map(|it| (it.name, it.text))))
        });
        self.content.references == references || by_name.collect::<Option<Vec<_>>>().is_some_and(|it| it[0] == it[1])
    }

    /// For one of [`Candidate::similar`], whose references include its own.
    fn has_references_of(&self, stored: &Content) -> bool {
        self.content.references.len() == stored.references.len()
    }

    fn compare(&self, version: &Version) -> Option<Match> {
        let stored = self.view.parser.stored(self.view.state, version).ok()?;
        // What 0.4 stored must still be found by the producers that it gave the id to.
        let is_exempt = self.is_descriptor() && version.fingerprint.is_none();
        // Under `normalize`, a client that counts entries all the same is also right for a schema that has them.
        let counts_alike =
            !self.skips_entries() && self.parsed.schema.shifted_messages() == stored.schema.shifted_messages();
        if !(is_exempt || counts_alike || self.has_indexes_of(&stored)) {
            return None;
        }

        if stored.canonical == self.parsed.canonical && self.has_references_of(&version.content) {
            return Some(Match::Layout);
        }
        let is_equivalent = self.parsed.schema.is_equivalent(&stored.schema);
        if is_equivalent && self.has_indexes_of(&stored) {
            return Some(Match::Meaning);
        }

        // Karapace stores a JSON Schema with sorted keys, which is also one of our canonical forms.
        let is_sorted = self.content.format == "JSON" && stored.canonical == *stored.normalized();
        // Another registry prints in its own way.
        let is_foreign = is_sorted || (stored.canonical != version.content.text && version.fingerprint.is_none());
        let is_lenient =
            (self.is_normalized || self.is_descriptor() || is_foreign) && self.has_references_of(&version.content);
        (is_lenient && (is_equivalent || stored.normalized() == self.parsed.normalized())).then_some(Match::Normalized)
    }

    /// A Base64 descriptor has lost the spelling of its source.
    fn is_descriptor(&self) -> bool {
        self.content.format == "PROTOBUF" && !self.submitted.contains([' ', ';', '{'])
    }

    /// Whether the client's message indexes leave out map entries. Java's do if it asks for `normalize` itself. Python's never do.
    fn skips_entries(&self) -> bool {
        self.view.query.flag("normalize") && !self.is_descriptor()
    }

    /// Whether the message indexes in the client's records are right for the stored schema. Under `normalize`, Java computes them
    /// for the normalized form.
    fn has_indexes_of(&self, stored: &Parsed) -> bool {
        let own = if self.is_normalized { Vec::new() } else { self.parsed.schema.shifted_messages() };
        own == stored.schema.shifted_messages()
    }

    /// The version to store. It has the id that the schema has under another subject of the context, or else the next one.
    pub(crate) fn to_version(&self, number: i32) -> Result<Version> {
        let (state, context) = (self.view.state, subject::context(self.subject));
        let (mut new, storable) = self.stored_form(number, 0);

        // 0.4 stored the canonical text, and no fingerprint.
        let by_text = [&*new.content, &self.content].into_iter().flat_map(|it| state.with_guid(guid::of_text(it)));
        let by_meaning = new.fingerprint.into_iter().flat_map(|it| state.with_fingerprint(it));
        // Another registry may have given one id to two schemas. It then stands for the first.
        let first = |id: i32| state.with_id(id).iter().find(|it| it.context() == context);

        let is_same = |known: &&Arc<Version>| {
            let (own, other) = (&*new.content, &*known.content);
            // A schema that 0.4 stored keeps its id under new subjects, whatever the spelling.
            let can_share = || known.fingerprint.is_none() || storable.can_share(&other.text);
            let is_same_schema = || can_share() && self.compare(known).is_some_and(|it| it <= Match::Meaning);
            // Confluent finds a descriptor only by the lossy text, and a text only by the full one. A record shows it one of them.
            let is_read_alike = new.lossy_text.is_some() == known.lossy_text.is_some();
            own.format == other.format
                && (is_read_alike || state.mark.is_legacy(known.id))
                && own.references == other.references
                && (&own.metadata, &own.rule_set) == (&other.metadata, &other.rule_set)
                && (own.text == other.text || is_same_schema())
        };
        let known = by_text.chain(by_meaning).filter_map(|it| first(it.id)).find(is_same);
        Ok(match known {
            Some(known) => known.copy_to(self.subject, number),
            None => {
                new.id = state.mark.next(context)?;
                new
            }
        })
    }

    /// The version to store with this id.
    pub(crate) fn new_version(&self, number: i32, id: i32) -> Version {
        self.stored_form(number, id).0
    }

    fn storable(&self) -> Storable {
        let schema = &self.parsed.schema;
        self.view.parser.with_permit(|| {
            if self.is_normalized {
                schema.storable_normalized(&self.submitted)
            } else {
                schema.storable(&self.submitted)
            }
        })
    }

    fn stored_form(&self, number: i32, id: i32) -> (Version, Storable) {
        let (schema, context) = (&self.parsed.schema, subject::context(self.subject));
        let mut storable = self.storable();
        let mut content = Content { text: storable.text.clone(), ..self.content.clone() };
        if self.is_normalized && !content.references.is_sorted() {
            // Confluent sorts them too, and compares them in order. That must not change the schema that was checked.
            let mut sorted = self.content.clone();
            sorted.references.sort();
            let again = self.view.parser.parse(self.view.state, context, &sorted, Strictness::Stored);
            if self.resolves_like(&sorted.references) && again.is_ok_and(|it| it.schema.is_equivalent(schema)) {
                content.references = sorted.references;
            }
        }
        if schema.format() != Format::Protobuf {
            return (Version::new(self.subject, number, id, content), storable);
        }

        // In Confluent's spelling, a declaration can shadow an option's name, and a descriptor can exceed a limit.
        let is_faithful = |text: &String| {
            let content = Content { text: text.clone(), ..content.clone() };
            let again = self.view.parser.parse(self.view.state, context, &content, Strictness::Stored);
            !text.is_empty() && again.is_ok_and(|it| it.schema.is_equivalent(schema) && self.has_indexes_of(&it))
        };
        // Indentation and its escapes must not push a schema out of its batch.
        let fits = |text: &String| text.len() <= storable.text.len().max(BATCH_BYTES_MAX / 2);
        if let Some(text) = self.view.parser.with_permit(|| storable.laid_out()).filter(fits).filter(is_faithful) {
            content.text.clone_from(&text);
            storable.text = text;
        } else if !is_faithful(&storable.text) {
            content.text.clone_from(&self.content.text);
        }
        let fingerprint = guid::fingerprint(&content, &schema.identity());
        let mut version = Version::new(self.subject, number, id, content);
        version.fingerprint = Some(fingerprint);
        // Both texts must fit in one batch, with their escapes.
        if let Some(text) = storable.lossy_text.as_ref().filter(|_| version.content.text.len() < BATCH_BYTES_MAX / 4) {
            version = version.with_lossy_text(text);
        }
        (version, storable)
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

        let compare = |reader: (&Parsed, &Content), writer: (&Parsed, &Content)| {
            let mut found = parser.compare(reader.0, writer.0, policy);
            if found.is_empty() {
                found.extend(ambiguity::incompatibility(
                    self.view,
                    subject::context(self.subject),
                    reader.1,
                    writer.1,
                    policy,
                ));
            }
            found
        };

        let mut problems = Vec::new();
        for version in versions.iter().filter(|_| level != "NONE") {
            let (old, number) = (parser.stored(state, version)?, version.number);
            let (new, old) = ((&*self.parsed, &self.content), (&*old, &*version.content));
            if !level.starts_with("FORWARD") {
                let found = compare(new, old);
                problems
                    .extend(found.iter().map(|it| format!("{it} (reader: the new schema; writer: version {number})")));
            }
            if !level.starts_with("BACKWARD") {
                let found = compare(old, new);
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
    // See `Candidate::skips_entries`.
    let may_shift = view.query.flag("normalize") && format == "PROTOBUF" && text.contains("map_entry");
    (is_same && is_readable && !may_shift && !newest.is_deleted && view.shows(newest)).then_some(newest)
}
