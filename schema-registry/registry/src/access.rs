//! Access through references: a caller that may read a version may read every version that it references, transitively.
//!
//! The access covers those versions only, not the other versions or the settings of their subjects. A new reference needs access
//! to its target, so registering one never gives the caller a version that it could not read before.

use crate::error::Result;
use crate::record::Version;
use crate::request::Selector;
use crate::subject;
use crate::view::{Action, View};
use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;

/// Whether the caller may read each version that a request has visited, by subject and number.
pub(crate) type Visited = RefCell<HashMap<(Arc<str>, i32), bool>>;

impl<'a> View<'a> {
    /// Soft-deleted referrers count, because records with their ids must stay decodable.
    ///
    /// The search is depth-first, and a view visits each version once. One counts as unreadable while it is on the path, so a cycle,
    /// which only another writer can store, may deny access but never grants it.
    pub(crate) fn may_read_version(&self, version: &Version) -> bool {
        let key = |it: &Version| (it.subject.clone(), it.number);
        let mut visited = self.visited.borrow_mut();
        let mut path: Vec<(_, std::slice::Iter<'a, Arc<Version>>)> = Vec::new();
        let mut next = Some(version);
        loop {
            if let Some(current) = next {
                let known = visited.get(&key(current)).copied();
                if known.unwrap_or_else(|| self.may_read(&current.subject)) {
                    visited.insert(key(current), true);
                    visited.extend(path.into_iter().map(|(target, _)| (target, true)));
                    return true;
                }
                if known.is_none() {
                    visited.insert(key(current), false);
                    path.push((key(current), self.state.referrers(current).iter()));
                }
            }
            let Some((_, referrers)) = path.last_mut() else { return false };
            next = referrers.next().map(|it| &**it);
            if next.is_none() {
                path.pop();
            }
        }
    }

    /// The error does not reveal whether the version exists.
    pub(crate) fn authorize_version(&self, subject: &str, number: i32) -> Result<()> {
        let is_readable = self.state.version(subject, number).is_some_and(|it| self.may_read_version(it));
        if is_readable { Ok(()) } else { self.authorize(Action::Read, subject) }
    }

    /// Resolves an alias, and authorizes reading the selected version of its target.
    ///
    /// Clients request a reference by its bare name even if its referrer is in a named context. So a subject that the default context
    /// does not have is searched in the others.
    pub(crate) fn subject_of_version(&self, name: &str, selector: Selector) -> Result<String> {
        let number = |subject: &str| match selector {
            Selector::Number(number) => self.state.version(subject, number).map(|it| it.number),
            Selector::Latest => self.state.latest(subject).map(|it| it.number),
        };
        let mut subject = self.state.resolve(name);
        if subject::context(&subject) == subject::DEFAULT_CONTEXT && self.state.versions(&subject).next().is_none() {
            let mut namesakes = self.state.mark.highest.keys().map(|context| subject::qualify(context, &subject));
            subject = namesakes.find(|it| number(it).is_some()).unwrap_or(subject);
        }
        match number(&subject) {
            Some(number) if self.authorize_version(&subject, number).is_ok() => Ok(subject),
            _ => self.subject(Action::Read, name),
        }
    }

    /// The versions among which a lookup may find a schema.
    pub(crate) fn readable_versions(&self, subject: &str) -> Result<Vec<&'a Version>> {
        let Err(denied) = self.authorize(Action::Read, subject) else { return self.versions(subject) };
        let mut versions = self.versions(subject).unwrap_or_default();
        versions.retain(|it| self.may_read_version(it));
        if versions.is_empty() { Err(denied) } else { Ok(versions) }
    }
}
