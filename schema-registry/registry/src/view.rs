//! The state as one request sees it, with the authorization rules and the lookups that reads and writes share.

use crate::Permission;
use crate::access::Visited;
use crate::error::{Code, Error, Result};
use crate::json::{self, Json, string};
use crate::parser::Parser;
use crate::record::{Content, Version};
use crate::request::{Query, Selector};
use crate::state::State;
use crate::{guid, subject};
use schemas::wire::format_guid;

/// All that a response or a decision depends on, apart from the route.
pub(crate) struct View<'a> {
    pub(crate) state: &'a State,
    pub(crate) parser: &'a Parser,
    pub(crate) query: &'a Query,
    pub(crate) allows: &'a dyn Fn(Permission<'_>) -> bool,
    pub(crate) visited: Visited,
}

/// What a request does to a subject.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Action {
    Read,
    Register,
    Delete,
    Configure,
}

impl<'a> View<'a> {
    pub(crate) fn may_read(&self, subject: &str) -> bool {
        (self.allows)(Permission::DescribeTopic(subject::topic(subject)))
    }

    pub(crate) fn authorize(&self, action: Action, subject: &str) -> Result<()> {
        let topic = subject::topic(subject);
        let (permission, operation) = match action {
            Action::Read => (Permission::DescribeTopic(topic), "DESCRIBE"),
            Action::Register => (Permission::WriteTopic(topic), "WRITE"),
            Action::Delete => (Permission::DeleteTopic(topic), "DELETE"),
            Action::Configure => (Permission::AlterTopicConfigs(topic), "ALTER_CONFIGS"),
        };
        let denied = || Code::Forbidden.with(format!("Subject '{subject}' needs {operation} on topic '{topic}'."));
        (self.allows)(permission).then_some(()).ok_or_else(denied)
    }

    pub(crate) fn authorize_cluster(&self) -> Result<()> {
        let denied = || Code::Forbidden.with("This change needs ALTER_CONFIGS on the cluster.");
        (self.allows)(Permission::AlterClusterConfigs).then_some(()).ok_or_else(denied)
    }

    /// Resolves an alias, and authorizes the action on its target.
    pub(crate) fn subject(&self, action: Action, name: &str) -> Result<String> {
        let subject = self.state.resolve(name);
        self.authorize(action, &subject).map(|()| subject)
    }

    /// Whether `deleted` and `deletedOnly` select the version.
    pub(crate) fn shows(&self, version: &Version) -> bool {
        self.shows_state(version.is_deleted)
    }

    /// Whether they select a subject or a version in this state.
    pub(crate) fn shows_state(&self, is_deleted: bool) -> bool {
        let is_deleted_only = self.query.flag("deletedOnly");
        if is_deleted { is_deleted_only || self.query.flag("deleted") } else { !is_deleted_only }
    }

    /// The selected versions of a subject, which must have one.
    pub(crate) fn versions(&self, subject: &str) -> Result<Vec<&'a Version>> {
        let versions = Vec::from_iter(self.state.versions(subject).map(|it| &**it).filter(|it| self.shows(it)));
        if versions.is_empty() { Err(Error::subject_not_found(subject)) } else { Ok(versions) }
    }

    /// The latest version is never a deleted one.
    pub(crate) fn version(&self, subject: &str, selector: Selector) -> Result<&'a Version> {
        let versions = self.versions(subject)?;
        let number = match selector {
            Selector::Latest => self.state.latest(subject).map_or(-1, |it| it.number),
            Selector::Number(number) => number,
        };
        versions.into_iter().find(|it| it.number == number).ok_or_else(|| Error::version_not_found(number))
    }

    /// The schema's text in the requested `format`.
    pub(crate) fn text(&self, version: &Version) -> Result<String> {
        let is_serialized = self.query.text("format") == Some("serialized") && version.content.format == "PROTOBUF";
        let serialized =
            if is_serialized { self.parser.stored(self.state, version)?.schema.serialized() } else { None };
        Ok(serialized.unwrap_or_else(|| version.content.text.clone()))
    }

    /// What an id stands for.
    pub(crate) fn schema(&self, version: &Version) -> Result<json::Members> {
        let mut members = version.content.members();
        // Records leave out the type of an Avro schema, and responses do not.
        json::set(&mut members, "schemaType", string(&version.content.format));
        if self.query.text("referenceFormat") == Some("qualified") && version.context() != subject::DEFAULT_CONTEXT {
            let mut content = Content::clone(&version.content);
            for reference in content.references.iter_mut().filter(|it| !it.subject.starts_with(":.")) {
                reference.subject = subject::qualify(version.context(), &reference.subject);
            }
            for (name, value) in content.members() {
                json::set(&mut members, &name, value);
            }
        }
        if self.query.text("format").is_some() {
            json::set(&mut members, "schema", Json::String(self.text(version)?));
        }
        members.push(("guid".to_owned(), string(&format_guid(guid::in_response(version, &self.state.mark)))));
        Ok(members)
    }

    /// A version with its schema.
    pub(crate) fn describe(&self, version: &Version) -> Result<Json> {
        let mut members = version.head();
        members.extend(self.schema(version)?);
        members.extend(version.is_deleted.then(|| ("deleted".to_owned(), Json::Bool(true))));
        Ok(Json::Object(members))
    }
}
