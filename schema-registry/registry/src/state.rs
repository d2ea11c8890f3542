//! The state that the records of `_schemas` add up to. Applying a record parses no schema, and does no I/O.

use crate::cow_map::CowMap;
use crate::ids::Mark;
use crate::json::{Json, Members, find};
use crate::record::{Entry, Kind, Version};
use crate::{memory, subject};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::Hash;
use std::sync::Arc;

type Versions = Vec<Arc<Version>>;

/// Every subject, id and setting. The indexes hold exactly the versions of `subjects`, and no collection in them is empty.
///
/// A clone shares almost all of its memory, except the lists of subjects and of settings.
#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    pub(crate) subjects: BTreeMap<Arc<str>, Arc<BTreeMap<i32, Arc<Version>>>>,
    pub(crate) ids: Ids,
    /// The versions that reference a subject's version.
    referrers: CowMap<(String, i32), Versions>,
    fingerprints: CowMap<[u8; 16], Versions>,
    /// The contexts that have a `CONTEXT` record.
    pub(crate) recorded_contexts: HashSet<String>,
    settings: BTreeMap<Kind, HashMap<String, Arc<Setting>>>,
    pub(crate) mark: Mark,
    /// The sum of what `memory` charges for the subjects, versions, targets of references, and settings.
    bytes: usize,
}

/// The versions by what a record can name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ids {
    /// The versions with an id, in all contexts, in the order in which they got it. If another registry has given the id to two
    /// schemas, the first counts, as in Confluent. The other is not dropped, because Karapace can spell one schema in two ways.
    pub(crate) numbers: CowMap<i32, Versions>,
    /// The versions by each of their GUIDs.
    pub(crate) guids: CowMap<[u8; 16], Versions>,
}

/// A config or a mode.
#[derive(Clone, Debug, Default)]
pub(crate) struct Setting {
    pub(crate) value: Members,
    /// As in [`Version::keys`].
    pub(crate) keys: Vec<Vec<u8>>,
}

impl State {
    /// Applies a record. One that does not parse changes nothing.
    pub(crate) fn apply(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        match Entry::parse(key, value)? {
            Entry::Version(mut version) => {
                if let Some(old) = self.version(&version.subject, version.number) {
                    version.keys = old.keys.clone();
                    remember(&mut version.keys, key);
                }
                self.replace(version);
            }
            // Compaction may have removed the version or its soft delete, so neither is required.
            Entry::HardDelete { subject, version } => _ = self.remove(&subject, version),
            Entry::DeleteSubject { subject, version } => {
                let live = self.versions(&subject).filter(|it| it.number <= version && !it.is_deleted);
                for old in live.cloned().collect::<Versions>() {
                    self.replace(Version { is_deleted: true, ..Version::clone(&old) });
                }
            }
            Entry::ClearSubject { subject } => {
                let cleared = self.all().filter(|it| it.is_deleted && (subject.is_empty() || *it.subject == *subject));
                for old in cleared.cloned().collect::<Versions>() {
                    self.remove(&old.subject, old.number);
                }
            }
            Entry::Setting { kind, scope, value } => {
                let settings = self.settings.entry(kind).or_default();
                let old = settings.remove(&scope);
                self.bytes -= old.as_ref().map_or(0, |it| memory::of_setting(&scope, it));
                if let Some(value) = value {
                    let mut setting = Setting { value, keys: old.map(|it| it.keys.clone()).unwrap_or_default() };
                    remember(&mut setting.keys, key);
                    self.bytes += memory::of_setting(&scope, &setting);
                    settings.insert(scope, Arc::new(setting));
                }
            }
            Entry::Context { name, exists: true } => _ = self.recorded_contexts.insert(name),
            Entry::Context { name, exists: false } => _ = self.recorded_contexts.remove(&name),
            Entry::Mark(mark) => self.mark.merge(mark),
            Entry::Other => {}
        }
        Ok(())
    }

    /// Every version, by subject and number.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<Version>> {
        self.subjects.values().flat_map(|it| it.values())
    }

    /// A subject's versions in ascending order, including the soft-deleted ones.
    pub(crate) fn versions<'a>(&'a self, subject: &str) -> impl DoubleEndedIterator<Item = &'a Arc<Version>> + use<'a> {
        self.subjects.get(subject).into_iter().flat_map(|it| it.values())
    }

    pub(crate) fn version(&self, subject: &str, number: i32) -> Option<&Arc<Version>> {
        self.subjects.get(subject)?.get(&number)
    }

    pub(crate) fn latest(&self, subject: &str) -> Option<&Arc<Version>> {
        self.versions(subject).rfind(|it| !it.is_deleted)
    }

    pub(crate) fn with_id(&self, id: i32) -> &[Arc<Version>] {
        self.ids.numbers.get(&id).map(Vec::as_slice).unwrap_or_default()
    }

    pub(crate) fn with_guid(&self, guid: [u8; 16]) -> &[Arc<Version>] {
        self.ids.guids.get(&guid).map(Vec::as_slice).unwrap_or_default()
    }

    pub(crate) fn with_fingerprint(&self, fingerprint: [u8; 16]) -> &[Arc<Version>] {
        self.fingerprints.get(&fingerprint).map(Vec::as_slice).unwrap_or_default()
    }

    pub(crate) fn referrers(&self, version: &Version) -> &[Arc<Version>] {
        self.referrers.get(&(version.subject.to_string(), version.number)).map(Vec::as_slice).unwrap_or_default()
    }

    pub(crate) fn id_count(&self) -> usize {
        self.ids.numbers.len()
    }

    /// Its memory.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The setting of exactly this scope: a subject, a context, or the empty one for the global setting.
    pub(crate) fn setting(&self, kind: Kind, scope: &str) -> Option<&Setting> {
        self.settings.get(&kind)?.get(scope).map(Arc::as_ref)
    }

    /// The scopes that have a setting, in no order.
    pub(crate) fn scopes(&self, kind: Kind) -> impl Iterator<Item = &str> {
        self.settings.get(&kind).into_iter().flat_map(HashMap::keys).map(String::as_str)
    }

    /// A field of the scope's own setting, or else of its context's, or else of the global one.
    pub(crate) fn inherited(&self, kind: Kind, scope: &str, field: &str) -> Option<&Json> {
        let context = subject::qualify(subject::context(scope), "");
        [scope, context.as_str(), "", subject::GLOBAL_SCOPE]
            .into_iter()
            .find_map(|scope| find(&self.setting(kind, scope)?.value, field))
    }

    /// The compatibility level in effect.
    pub(crate) fn level(&self, scope: &str) -> &str {
        self.inherited(Kind::Config, scope, "compatibilityLevel").and_then(Json::as_str).unwrap_or("BACKWARD")
    }

    /// The mode in effect.
    pub(crate) fn mode(&self, scope: &str) -> &str {
        let mode = |scope: &str| self.inherited(Kind::Mode, scope, "mode").and_then(Json::as_str);
        mode("").filter(|global| *global == "READONLY_OVERRIDE").or_else(|| mode(scope)).unwrap_or("READWRITE")
    }

    /// The subject that this one is an alias of, or itself. An alias of an alias is not followed.
    pub(crate) fn resolve(&self, name: &str) -> String {
        let alias = self.setting(Kind::Config, name).and_then(|config| find(&config.value, "alias")?.as_str());
        subject::qualify(subject::context(name), alias.filter(|it| !it.is_empty()).unwrap_or(name))
    }

    /// Inserts a version. A rewritten one keeps its place among the versions with its id.
    fn replace(&mut self, version: Version) {
        let id = version.id;
        let place = self.with_id(id).iter().position(|it| it.subject == version.subject && it.number == version.number);
        self.remove(&version.subject, version.number);
        self.insert(version);
        if let Some((versions, place)) = self.ids.numbers.bucket_mut(&id).get_mut(&id).zip(place) {
            versions[place..].rotate_right(1);
        }
    }

    fn insert(&mut self, version: Version) {
        let version = Arc::new(version);
        self.mark.raise(version.context(), version.id);
        self.bytes += memory::of_version(&version);
        list(&mut self.ids.numbers, version.id, &version);
        for guid in version.guids() {
            list(&mut self.ids.guids, guid, &version);
        }
        if let Some(fingerprint) = version.fingerprint {
            list(&mut self.fingerprints, fingerprint, &version);
        }
        for target in targets(&version) {
            self.bytes += self.referrers.get(&target).map_or(memory::of_target(&target.0), |_| 0);
            list(&mut self.referrers, target, &version);
        }
        let versions = self.subjects.entry(version.subject.clone()).or_insert_with(|| {
            self.bytes += memory::of_subject(&version.subject);
            Arc::default()
        });
        Arc::make_mut(versions).insert(version.number, version);
    }

    fn remove(&mut self, subject: &str, number: i32) -> Option<Arc<Version>> {
        let versions = Arc::make_mut(self.subjects.get_mut(subject)?);
        let version = versions.remove(&number)?;
        self.bytes -= memory::of_version(&version);
        if versions.is_empty() {
            self.subjects.remove(subject);
            self.bytes -= memory::of_subject(subject);
        }

        unlist(&mut self.ids.numbers, &version.id, &version);
        for guid in version.guids() {
            unlist(&mut self.ids.guids, &guid, &version);
        }
        if let Some(fingerprint) = &version.fingerprint {
            unlist(&mut self.fingerprints, fingerprint, &version);
        }
        for target in targets(&version) {
            if unlist(&mut self.referrers, &target, &version) {
                self.bytes -= memory::of_target(&target.0);
            }
        }
        Some(version)
    }
}

fn targets(version: &Version) -> impl Iterator<Item = (String, i32)> {
    version.content.references.iter().map(|it| (subject::qualify(version.context(), &it.subject), it.version))
}

fn list<K: Clone + Eq + Hash>(index: &mut CowMap<K, Versions>, key: K, version: &Arc<Version>) {
    // Most lists never get a second entry.
    index.bucket_mut(&key).entry(key).or_insert_with(|| Vec::with_capacity(1)).push(version.clone());
}

/// Returns whether that removed the key.
fn unlist<K: Clone + Eq + Hash>(index: &mut CowMap<K, Versions>, key: &K, version: &Arc<Version>) -> bool {
    let bucket = index.bucket_mut(key);
    let Some(versions) = bucket.get_mut(key) else { return false };
    versions.retain(|it| !Arc::ptr_eq(it, version));
    versions.is_empty() && bucket.remove(key).is_some()
}

fn remember(keys: &mut Vec<Vec<u8>>, key: &[u8]) {
    keys.retain(|known| known != key);
    keys.push(key.to_vec());
}
