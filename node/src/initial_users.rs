//! The initial SCRAM users of `format --add-scram`. They are kept in a file in the log directory until the metadata has
//! a user, like those in Kafka's `bootstrap.checkpoint`. Then the file is deleted, so that a deleted user never comes
//! back.

use crate::identity;
use crate::kafka_bootstrap;
use crate::metadata_log::FOLDER;
use node_storage::member::Past;
use security::sasl::Mechanism;
use security::sasl::scram::{Credential, Salted};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The logger name that `RUST_LOG` and `BROKER_LOGGER` settings refer to.
const LOGGER: &str = "node::first_users";

/// One line per user, in the syntax of `--add-scram`, with the salted credential instead of the password.
const FILE: &str = ".ringlog/first-users";

/// A name and its credential.
pub type User = (String, Salted);

/// Reads `MECHANISM=[name=…,password=…]`. The error does not quote `text`, which contains a password.
pub fn parse(text: &str) -> Result<User, String> {
    let (mechanism, rest) = text.split_once('=').unwrap_or_default();
    let Some(Mechanism::Scram(hash)) = Mechanism::named(mechanism.trim()) else {
        return Err("expected SCRAM-SHA-256=[name=…,password=…], or the same with SCRAM-SHA-512".to_owned());
    };
    let (name, salted) = Salted::parse(hash, rest)?;
    Ok((name.filter(|name| !name.is_empty() && !name.contains('\n')).ok_or("expected name=… in the brackets")?, salted))
}

/// Writes `users` to a log directory, unless there are none.
pub fn write(data: &Path, users: &[User]) -> io::Result<()> {
    let line =
        |(name, salted): &User| format!("{}=[name={name},{}]\n", Mechanism::Scram(salted.hash).name(), salted.words());
    let path = data.join(FILE);
    if users.is_empty() {
        return Ok(());
    }
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    identity::replace_with_mode(&path, users.iter().map(line).collect::<String>().as_bytes(), 0o600)
}

/// Reads the users from the first log directory that has the file.
pub fn read(dirs: &[PathBuf]) -> io::Result<Vec<User>> {
    let Some(path) = dirs.iter().map(|dir| dir.join(FILE)).find(|path| path.exists()) else { return Ok(Vec::new()) };
    let users: Result<Vec<User>, String> = fs::read_to_string(&path)?.lines().map(parse).collect();
    users.map_err(|why| io::Error::other(format!("{}: {why}; remove it, and format again", path.display())))
}

/// The users that Kafka's `kafka-storage format` wrote, by name and mechanism. A private metadata log gets them only
/// when it is created; for a shared one, the controller decides.
pub fn of_kafka(dirs: &[PathBuf], is_private: bool) -> BTreeMap<(String, i8), Credential> {
    let mut files = dirs.iter().flat_map(|dir| fs::read_dir(dir.join(FOLDER))).flatten().flatten();
    let is_segment = |file: fs::DirEntry| {
        file.path().extension().is_some_and(|it| it == "log") && file.metadata().is_ok_and(|it| it.len() > 0)
    };
    if is_private && (Past::of(dirs) != Past::Unused || files.any(is_segment)) {
        return BTreeMap::new();
    }
    kafka_bootstrap::read(dirs).map(|image| BTreeMap::clone(&image.clients().credentials)).unwrap_or_default()
}

/// Deletes the file from every log directory.
pub fn remove(dirs: &[PathBuf]) {
    for path in dirs.iter().map(|dir| dir.join(FILE)).filter(|path| path.exists()) {
        // Two threads may get here at once.
        if let Some(error) = fs::remove_file(&path).err().filter(|_| path.exists()) {
            tracing::warn!(target: LOGGER, "{} has secrets and cannot be removed: {error}", path.display());
        }
    }
}
