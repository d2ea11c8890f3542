//! The options of a `Krb5LoginModule` entry in a JAAS configuration, and the keytab that they name.

use super::library::{self, Credential, Usage};
use crate::sasl::jaas::{KERBEROS, Options};
use crate::settings::{Keys, SettingError};

/// The keytab if `useKeyTab=true` comes without `keyTab`.
const DEFAULT_KEYTAB: &str = "/etc/krb5.keytab";

/// Whose credentials to use, and where they are.
#[derive(Clone, Debug)]
pub(super) enum Entry {
    Keytab(Keytab),
    /// A ticket cache that `kinit` has filled. The defaults are the user's cache and its principal.
    Cache {
        name: Option<String>,
        principal: Option<String>,
    },
}

/// A principal's long-term keys.
#[derive(Clone, Debug)]
pub(super) struct Keytab {
    path: String,
    /// For a server, `*` stands for every principal in the file.
    pub(super) principal: String,
}

impl Entry {
    /// Reads the options of the setting `key`. A keytab takes precedence over a cache, because its tickets never run out.
    pub(super) fn read(keys: Keys<'_>, key: &str, options: &Options) -> Result<Entry, SettingError> {
        let options = Keys::new(options);
        let text = |option: &str| options.get(option).map(str::to_owned);
        match text("principal") {
            Some(principal) if options.is_on("useKeyTab") => {
                let path = options.get("keyTab").unwrap_or(DEFAULT_KEYTAB);
                let path = path.strip_prefix("file:").or(path.strip_prefix("FILE:")).unwrap_or(path);
                Ok(Entry::Keytab(Keytab { path: path.to_owned(), principal }))
            }
            principal if options.is_on("useTicketCache") => Ok(Entry::Cache { name: text("ticketCache"), principal }),
            _ => Err(keys.error(key, format!("{}; a client can have useTicketCache=true instead", expected()))),
        }
    }
}

/// What an entry with a keytab looks like.
pub(super) fn expected() -> String {
    format!("expected {KERBEROS} required useKeyTab=true keyTab=\"FILE\" principal=\"NAME@REALM\";")
}

impl Keytab {
    /// The library's name for the file.
    pub(super) fn name(&self) -> String {
        format!("FILE:{}", self.path)
    }

    /// Opens the keys, to accept tickets with this replay cache. The file is read each time, so that a rotated key needs no
    /// restart. Blocks.
    pub(super) fn open(&self, replay_cache: &str) -> Result<Credential<'static>, String> {
        let (library, Keytab { path, principal }) = (library::load()?, self);

        // The library reports every problem with the file as a missing key.
        std::fs::File::open(path).map_err(|error| format!("cannot read the keytab {path}: {error}"))?;
        let name = Some(principal.as_str()).filter(|it| *it != "*");
        library.acquire(name, Usage::Accept, &[("keytab", &self.name()), ("rcache", replay_cache)]).map_err(|error| {
            format!("the keytab {path} has no usable key for {principal}: {error}. `klist -k {path}` lists its keys")
        })
    }

    /// Checks that the library loads, and that the file has a key of the principal. Does not contact the KDC. Blocks.
    pub(super) fn check(&self) -> Result<(), String> {
        self.open("none:").map(drop)
    }
}
