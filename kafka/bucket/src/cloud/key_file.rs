//! Credentials from `remote.log.storage.credentials.file`, which follow changes of that file.

use super::credentials::Provider;
use super::error::CallError;
use crate::settings::{SettingsError, keys};
use async_trait::async_trait;
use object_store::CredentialProvider;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// A request reads the file again if it was last read this long ago.
const RELOAD_AFTER: Duration = Duration::from_secs(1);

/// Turns the file's text into a provider, or into what is wrong with it. That never quotes the text.
type Parse<T> = dyn Fn(&str) -> Result<Provider<T>, String> + Send + Sync;

pub(super) struct KeyFile<T> {
    path: PathBuf,
    parse: Box<Parse<T>>,
    loaded: Mutex<Loaded<T>>,
}

struct Loaded<T> {
    read_at: Instant,
    text: String,
    /// Whether the last read has failed, which is logged once.
    is_unreadable: bool,
    provider: Provider<T>,
}

impl<T: Send + Sync + 'static> KeyFile<T> {
    /// Fails unless the file is valid now. Only a regular file is reloaded, since a pipe has its text once.
    pub(super) fn open(
        path: PathBuf,
        parse: impl Fn(&str) -> Result<Provider<T>, String> + Send + Sync + 'static,
    ) -> Result<Provider<T>, SettingsError> {
        let text = text_file::read(&path).map_err(|error| unusable(&path, error))?;
        let provider = parse(&text).map_err(|reason| unusable(&path, reason))?;
        if !path.is_file() {
            return Ok(provider);
        }
        let loaded = Mutex::new(Loaded { read_at: Instant::now(), text, is_unreadable: false, provider });
        Ok(Arc::new(KeyFile { path, parse: Box::new(parse), loaded }))
    }

    /// A file that has become invalid fails the request. To go on with the old key would hide that until it is revoked.
    /// A file that cannot be read does not, because some operators remove it once the node has started.
    async fn current(&self) -> Result<Provider<T>, SettingsError> {
        let mut loaded = self.loaded.lock().await;
        if loaded.read_at.elapsed() >= RELOAD_AFTER {
            let read = read_regular(&self.path);
            let was_unreadable = std::mem::replace(&mut loaded.is_unreadable, read.is_err());
            match read {
                Ok(text) if text != loaded.text => {
                    loaded.provider = (self.parse)(&text).map_err(|reason| unusable(&self.path, reason))?;
                    loaded.text = text;
                }
                Err(error) if !was_unreadable => {
                    tracing::warn!("Keeping the bucket's current key: {}", unusable(&self.path, error));
                }
                _ => {}
            }
            loaded.read_at = Instant::now();
        }
        Ok(Arc::clone(&loaded.provider))
    }
}

#[async_trait]
impl<T: Send + Sync + 'static> CredentialProvider for KeyFile<T> {
    type Credential = T;

    async fn get_credential(&self) -> object_store::Result<Arc<T>> {
        // The service's retries outlast the moment in which a file is half written.
        let provider = self.current().await.map_err(|error| CallError::Failed(error.to_string()).into_library())?;
        provider.get_credential().await
    }
}

impl<T> fmt::Debug for KeyFile<T> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.path.display())
    }
}

/// Opening a pipe would block until it has a writer.
fn read_regular(path: &Path) -> io::Result<String> {
    if path.metadata()?.is_file() { text_file::read(path) } else { Err(io::Error::other("it is not a regular file")) }
}

fn unusable(path: &Path, reason: impl fmt::Display) -> SettingsError {
    SettingsError::new(keys::CREDENTIALS_FILE, format!("cannot use {}: {reason}", path.display()))
}
