//! Soft and hard deletion. A soft-deleted version keeps its id readable; a hard delete must follow one, and writes tombstones.
//!
//! A soft-deleted schema prevents the hard delete of its references, because its id can still be read. A subject's config
//! and mode stay until its last version is hard-deleted.

use super::{Decision, require_writable, settings};
use crate::error::{Code, Error, Result};
use crate::json::{Json, number};
use crate::record::{self, Kind, Record, Version};
use crate::request::Selector;
use crate::subject::{self, GLOBAL_SCOPE};
use crate::view::View;

pub(super) fn subject(view: &View<'_>, subject: &str) -> Result<Decision> {
    let is_permanent = view.query.flag("permanent");
    let all = Vec::from_iter(view.state.versions(subject).map(|it| &**it));
    let live = Vec::from_iter(all.iter().copied().filter(|it| !it.is_deleted));
    let highest = all.last().ok_or_else(|| Error::subject_not_found(subject))?.number;
    require_writable(view, subject)?;

    let (deleted, mut records) = match (is_permanent, live.is_empty()) {
        (true, true) => (&all, tombstones(&all)),
        (false, false) => (&live, vec![record::delete_subject(subject, highest)]),
        (true, false) => {
            let message = format!("Subject '{subject}' was not deleted first before being permanently deleted");
            return Err(Code::SubjectNotSoftDeleted.with(message));
        }
        (false, true) => {
            let message = format!("Subject '{subject}' was soft deleted. Set permanent=true to remove it.");
            return Err(Code::SubjectSoftDeleted.with(message));
        }
    };
    for version in deleted {
        require_unreferenced(view, version, |referrer| *referrer.subject != *subject)?;
    }
    if is_permanent {
        records.extend(setting_tombstones(view, subject));
    }

    let response = Json::Array(deleted.iter().map(|it| number(it.number)).collect());
    Ok(Decision { records, response, summary: format!("{} subject {subject:?}", verb(view)) })
}

pub(super) fn version(view: &View<'_>, subject: &str, selector: Selector) -> Result<Decision> {
    let is_permanent = view.query.flag("permanent");
    let highest = view.state.versions(subject).next_back().ok_or_else(|| Error::subject_not_found(subject))?;
    let version: &Version = match selector {
        Selector::Number(it) => view.state.version(subject, it).ok_or_else(|| Error::version_not_found(it))?,
        Selector::Latest if is_permanent => highest,
        Selector::Latest => view.state.latest(subject).ok_or_else(|| Error::subject_not_found(subject))?,
    };
    require_writable(view, subject)?;

    let name = format!("Subject '{subject}' Version {}", version.number);
    let mut records = match (is_permanent, version.is_deleted) {
        (true, true) => tombstones(&[version]),
        (false, false) => vec![Version { is_deleted: true, ..version.clone() }.record()],
        (true, false) => {
            let message = format!("{name} was not deleted first before being permanently deleted");
            return Err(Code::VersionNotSoftDeleted.with(message));
        }
        (false, true) => {
            return Err(
                Code::VersionSoftDeleted.with(format!("{name} was soft deleted. Set permanent=true to remove it."))
            );
        }
    };
    require_unreferenced(view, version, |_| true)?;
    if is_permanent && view.state.versions(subject).count() == 1 {
        records.extend(setting_tombstones(view, subject));
    }

    let summary = format!("{} version {} of subject {subject:?}", verb(view), version.number);
    Ok(Decision { records, response: number(version.number), summary })
}

/// A context exists while it has subjects, so only its config and mode are left to delete. Its ids are not used again.
pub(super) fn context(view: &View<'_>, scope: &str) -> Result<Decision> {
    view.authorize_cluster()?;
    if scope.is_empty() || scope == GLOBAL_SCOPE || !subject::split(scope).1.is_empty() {
        return Err(Code::NotPermitted.with("Only a named context can be deleted, and its name has no colon."));
    }
    require_writable(view, scope)?;
    if let Some(name) = view.state.subjects.keys().find(|it| subject::has_prefix(it, scope)) {
        let message = format!("Context '{scope}' is not empty. Permanently delete subject '{name}' first.");
        return Err(Code::ContextNotEmpty.with(message));
    }

    let (mut records, summary) = (setting_tombstones(view, scope), format!("deleted context {scope:?}"));
    records.extend(super::contexts::tombstone(view.state, subject::context(scope)));
    Ok(Decision { records, response: Json::Object(Vec::new()), summary })
}

fn setting_tombstones(view: &View<'_>, scope: &str) -> Vec<Record> {
    [Kind::Config, Kind::Mode].into_iter().flat_map(|kind| settings::tombstones(view, kind, scope)).collect()
}

fn tombstones(versions: &[&Version]) -> Vec<Record> {
    versions.iter().flat_map(|it| &it.keys).map(|key| (key.clone(), None)).collect()
}

/// A soft-deleted referrer prevents a hard delete too: its id can still be read, and would change its meaning if the version number
/// were used again.
fn require_unreferenced(view: &View<'_>, version: &Version, remains: impl Fn(&Version) -> bool) -> Result<()> {
    let is_permanent = view.query.flag("permanent");
    let referrer = view.state.referrers(version).iter().find(|it| remains(it) && (is_permanent || !it.is_deleted));
    referrer.map_or(Ok(()), |referrer| {
        Err(Code::Referenced.with(format!(
            "One or more references exist to version {} of subject '{}'. Schema {} must be {} first.",
            version.number,
            version.subject,
            referrer.id,
            verb(view)
        )))
    })
}

fn verb(view: &View<'_>) -> &'static str {
    if view.query.flag("permanent") { "permanently deleted" } else { "deleted" }
}
