//! The options of a `Krb5LoginModule` entry in a JAAS configuration, and the keytab that they name.

use super::jvm_properties;
use super::library::{self, Credential, Usage};
use crate::sasl::jaas::{KERBEROS, Options};
use crate::settings::{Keys, SettingError};

/// The keytab if `useKeyTab=true` comes without `keyTab`.
const DEFAULT_KEYTAB: &str = "/etc/krb5.keytab";
/// For a server, this stands for every principal in the keytab.
pub(super) const ANY_PRINCIPAL: &str = "*";

/// Whose credentials to use, and where they are.
#[derive(Clone, Debug)]
pub(super) enum Entry {
    Keytab(Keytab),
    /// A ticket cache that `kinit` has filled. The defaults are the user's cache and its principal.
    Cache {
        name: Option<String>,
        principal: Option<String>,
        /// Why the entry's keytab is not used, if it has one.
        keytab_error: Option<String>,
    },
}

/// A principal's long-term keys.
#[derive(Clone, Debug)]
pub(super) struct Keytab {
    path: String,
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
            principal if options.is_on("useTicketCache") => {
                Ok(Entry::Cache { name: text("ticketCache"), principal, keytab_error: None })
            }
            _ => Err(keys.error(key, format!("{} or, for a client, useTicketCache=true", expected()))),
        }
    }

    /// As [`Entry::read`], for logging in. An entry with both sources needs no readable keytab, as in Java.
    pub(super) fn for_login(keys: Keys<'_>, key: &str, options: &Options) -> Result<Entry, SettingError> {
        let (entry, options) = (Entry::read(keys, key, options)?, Keys::new(options));
        if options.get("principal") == Some(ANY_PRINCIPAL) {
            return Err(keys.error(key, "this entry is used to log in, so it needs a principal's name instead of *"));
        }
        Ok(match entry {
            Entry::Keytab(keytab) if options.is_on("useTicketCache") => match keytab.check_readable() {
                Ok(()) => Entry::Keytab(keytab),
                Err(why) => Entry::Cache {
                    name: options.get("ticketCache").map(str::to_owned),
                    principal: Some(keytab.principal),
                    keytab_error: Some(why),
                },
            },
            entry => entry,
        })
    }
}

/// Checks that the library loads, and that it has the configuration that Java would have. Blocks.
pub(super) fn check_library() -> Result<(), String> {
    let (library, file) = (library::load()?, config_file());
    if !library.has_valid_config() {
        return Err(format!("{file} or a file that it includes is unreadable or malformed; `klist` prints why"));
    }
    match jvm_properties().remove("java.security.krb5.realm") {
        Some(realm) if library.default_realm().as_ref() != Some(&realm) => Err(format!(
            "-Djava.security.krb5.realm in KAFKA_OPTS has no effect; set default_realm = {realm} and its kdc in {file}"
        )),
        _ => Ok(()),
    }
}

/// The library's `krb5.conf`.
pub(super) fn config_file() -> String {
    std::env::var("KRB5_CONFIG").unwrap_or_else(|_| "/etc/krb5.conf".to_owned())
}

/// The end of an error message if none of the colon-separated `files` exists, which the library does not report.
pub(super) fn missing_config_hint(files: &str) -> String {
    if files.split(':').any(|file| std::path::Path::new(file).exists()) {
        return String::new();
    }
    format!("; {files} does not exist: create it, or set KRB5_CONFIG to your krb5.conf")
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

    /// Opens the keys of `principal`, to accept tickets with this replay cache. The file is read each time, so that a rotated
    /// key needs no restart. Blocks.
    pub(super) fn open(&self, principal: &str, replay_cache: &str) -> Result<Credential<'static>, String> {
        let (library, path) = (library::load()?, &self.path);

        // The library reports every problem with the file as a missing key.
        self.check_readable()?;
        let name = Some(principal).filter(|it| *it != ANY_PRINCIPAL);
        library.acquire(name, Usage::Accept, &[("keytab", &self.name()), ("rcache", replay_cache)]).map_err(|error| {
            format!("the keytab {path} has no usable key for {principal}: {error}. `klist -k {path}` lists its keys")
        })
    }

    /// Checks that the library loads, and that the file has a key of the principal. Does not contact the KDC. Blocks.
    pub(super) fn check(&self) -> Result<(), String> {
        check_library()?;
        self.open(&self.principal, "none:").map(drop)
    }

    fn check_readable(&self) -> Result<(), String> {
        let path = &self.path;
        std::fs::File::open(path).map(drop).map_err(|error| format!("cannot read the keytab {path}: {error}"))
    }
}
