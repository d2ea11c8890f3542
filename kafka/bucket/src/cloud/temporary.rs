//! Caches the credentials that another service issues, and outlasts a short outage of that service.

use super::credentials::{Credential, Provider};
use super::error::CallError;
use async_trait::async_trait;
use futures_util::future::BoxFuture;
use object_store::CredentialProvider;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// The time between attempts to replace credentials that are still valid.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// The request that refreshes valid credentials must have time left to use them. A call has at least 10 seconds.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(4);

pub(super) type Fetch<T> = BoxFuture<'static, Result<Arc<T>, CallError>>;

/// Both are counted from the request for the credentials.
#[derive(Clone, Copy)]
pub(super) struct Lifetime {
    pub(super) refresh_after: Duration,
    /// How long they are used while every refresh fails.
    pub(super) valid_for: Duration,
}

/// Credentials are fetched on demand, so an idle node makes no request.
pub(super) fn temporary<T: Credential>(
    source: String,
    lifetime: Lifetime,
    fetch: impl Fn() -> Fetch<T> + Send + Sync + 'static,
) -> Provider<T> {
    Arc::new(Temporary { source, lifetime, fetch: Box::new(fetch), cached: Mutex::new(None) })
}

struct Temporary<T> {
    source: String,
    lifetime: Lifetime,
    fetch: Box<dyn Fn() -> Fetch<T> + Send + Sync>,
    cached: Mutex<Option<Cached<T>>>,
}

struct Cached<T> {
    credential: Arc<T>,
    refresh_at: Instant,
    expires_at: Instant,
}

impl<T: Credential> Temporary<T> {
    async fn fetch(&self) -> Result<Cached<T>, CallError> {
        let (now, Lifetime { refresh_after, valid_for }) = (Instant::now(), self.lifetime);
        let credential = (self.fetch)().await?;
        if !credential.fits_headers() {
            return Err(CallError::invalid_response());
        }
        Ok(Cached { credential, refresh_at: now + refresh_after, expires_at: now + valid_for })
    }
}

#[async_trait]
impl<T: Credential> CredentialProvider for Temporary<T> {
    type Credential = T;

    async fn get_credential(&self) -> object_store::Result<Arc<T>> {
        let mut cached = self.cached.lock().await;
        let now = Instant::now();
        let Some(valid) = cached.as_mut().filter(|cached| now < cached.expires_at) else {
            let fresh = self.fetch().await.map_err(|error| error.of_credentials(&self.source).into_library())?;
            return Ok(Arc::clone(&cached.insert(fresh).credential));
        };
        let current = Arc::clone(&valid.credential);
        if now < valid.refresh_at {
            return Ok(current);
        }

        // The other requests go on with the current credentials, also if this one is abandoned.
        valid.refresh_at = now + REFRESH_INTERVAL;
        drop(cached);
        let fresh = tokio::time::timeout(REFRESH_TIMEOUT, self.fetch()).await;
        match fresh.unwrap_or_else(|_| Err(CallError::Failed("no response in time".to_owned()))) {
            Ok(fresh) => Ok(Arc::clone(&self.cached.lock().await.insert(fresh).credential)),
            Err(error) => {
                let error = error.of_credentials(&self.source);
                tracing::warn!("Using the bucket's current credentials until they expire: {error}");
                Ok(current)
            }
        }
    }
}

impl<T> fmt::Debug for Temporary<T> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.source)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::gcp::GcpCredential;
    use std::sync::atomic::{AtomicUsize, Ordering};

    const HOUR: Duration = Duration::from_secs(3600);

    /// A provider whose refresh is due at once, and its number of fetches. The third fetch and all later ones fail.
    fn failing_later(valid_for: Duration) -> (Provider<GcpCredential>, Arc<AtomicUsize>) {
        let fetches = Arc::new(AtomicUsize::new(0));
        let (counter, lifetime) = (Arc::clone(&fetches), Lifetime { refresh_after: Duration::ZERO, valid_for });
        let provider = temporary("the issuer".to_owned(), lifetime, move || -> Fetch<GcpCredential> {
            Box::pin(std::future::ready(match counter.fetch_add(1, Ordering::Relaxed) {
                index @ 0..2 => Ok(Arc::new(GcpCredential { bearer: index.to_string() })),
                _ => Err(CallError::Failed("down".to_owned())),
            }))
        });
        (provider, fetches)
    }

    #[tokio::test]
    async fn valid_credentials_outlast_a_failed_refresh_which_is_not_repeated_at_once() {
        let (provider, fetches) = failing_later(HOUR);
        for expected in ["0", "1", "1", "1", "1"] {
            assert_eq!(provider.get_credential().await.unwrap().bearer, expected);
        }
        assert_eq!(fetches.load(Ordering::Relaxed), 3);
    }

    #[tokio::test]
    async fn expired_credentials_are_not_used() {
        let (provider, _) = failing_later(Duration::ZERO);
        for expected in ["0", "1"] {
            assert_eq!(provider.get_credential().await.unwrap().bearer, expected);
        }
        let error = CallError::from(provider.get_credential().await.unwrap_err());
        assert_eq!(error.to_string(), "cannot get credentials from the issuer: down");
    }
}
