//! Calls to the bucket, with deadlines, retries, pacing and counts.

use super::pace::Pacer;
use super::probe::EtagForm;
use crate::bucket::{Bucket, BucketError, Call, Condition, Listed, Object, Version};
use crate::clock::Clock;
use crate::counters::{CallCounters, Counters};
use crate::request::Failure;
use bytes::Bytes;
use futures_util::future::{Either, LocalBoxFuture, select};
use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// How often a call is tried. The broker retries whole requests later, so a few suffice.
pub(super) const ATTEMPTS: u32 = 3;

const FIRST_BACKOFF_MS: u64 = 100;

/// A transfer may take this long, plus the time that its bytes need at the lowest tolerated rate.
const TRANSFER_TIMEOUT_MS: u64 = 10_000;
const TRANSFER_BYTES_PER_MS_MIN: u64 = 256;

/// A hostile size cannot postpone a deadline beyond this.
const TRANSFER_TIMEOUT_MS_MAX: u64 = 600_000;

/// A listing makes a request for every 1,000 keys.
const LIST_TIMEOUT_MS: u64 = 60_000;

/// Some stores delete the keys of one call with separate requests.
const DELETE_MS_PER_KEY: u64 = 50;
const DELETE_KEYS_MAX: usize = 1000;

pub(super) struct Calls {
    bucket: Rc<dyn Bucket>,
    clock: Rc<dyn Clock>,
    counters: Arc<Counters>,
    pacer: Pacer,
    /// `None` until the store has passed its test.
    etag_form: Cell<Option<EtagForm>>,
}

impl Calls {
    pub(super) fn new(bucket: Rc<dyn Bucket>, clock: Rc<dyn Clock>, counters: Arc<Counters>) -> Calls {
        let pacer = Pacer::new(Rc::clone(&clock), bucket.write_interval_ms());
        Calls { bucket, clock, counters, pacer, etag_form: Cell::new(None) }
    }

    /// Tests the store once, and adopts the form of ETags that it accepts.
    pub(super) async fn test_store(&self, cluster_id: &str) -> Result<EtagForm, BucketError> {
        let form = super::probe::test_store(self, cluster_id).await?;
        self.etag_form.set(Some(form));
        Ok(form)
    }

    /// Stores an immutable object. Its key is unique, so a repeated write does no harm.
    pub(super) async fn put(&self, key: &str, body: Bytes) -> Result<(), BucketError> {
        self.retry(|| self.put_once(key, body.clone(), Condition::None)).await.map(drop)
    }

    /// One attempt only, because the caller must find out what became of a conditional write before it repeats it.
    pub(super) async fn put_once(&self, key: &str, body: Bytes, condition: Condition) -> Result<Version, BucketError> {
        if let Some(form) = self.etag_form.get() {
            return self.put_verbatim(key, body, form.apply(&condition)).await;
        }

        // A tool may write without a probe. It tests the store only if the quotes may be why a condition has failed.
        let unquoted = EtagForm::Unquoted.apply(&condition);
        let may_be_form = unquoted != condition;
        let result = self.put_verbatim(key, body.clone(), condition).await;
        if may_be_form && result == Err(BucketError::ConditionFailed) {
            let cluster_id = key.split_once('/').map_or(key, |(first, _)| first);
            if Box::pin(self.test_store(cluster_id)).await? == EtagForm::Unquoted {
                return self.put_verbatim(key, body, unquoted).await;
            }
        }
        result
    }

    /// One attempt, with the ETag in `condition` as it is.
    pub(super) async fn put_verbatim(
        &self,
        key: &str,
        body: Bytes,
        condition: Condition,
    ) -> Result<Version, BucketError> {
        let size_bytes = body.len() as u64;
        let put = async {
            self.attempt(self.bucket.put(key, body, condition), &self.counters.put, transfer_timeout_ms(size_bytes))
                .await
        };
        let version = self.pacer.run(&[key], put).await?;
        self.counters.uploaded_bytes.fetch_add(size_bytes, Relaxed);
        Ok(version)
    }

    /// One attempt at storing an immutable object, for a caller that has another way.
    pub(super) async fn put_within(&self, key: &str, body: Bytes, timeout_ms: u64) -> Result<(), BucketError> {
        let size_bytes = body.len() as u64;
        self.attempt(self.bucket.put(key, body, Condition::None), &self.counters.put, timeout_ms).await?;
        self.counters.uploaded_bytes.fetch_add(size_bytes, Relaxed);
        Ok(())
    }

    /// The same for a read.
    pub(super) async fn get_within(
        &self,
        key: &str,
        range: Range<u64>,
        timeout_ms: u64,
    ) -> Result<Object, BucketError> {
        let object = self.attempt(self.bucket.get(key, Some(range)), &self.counters.get, timeout_ms).await?;
        self.counters.downloaded_bytes.fetch_add(object.bytes.len() as u64, Relaxed);
        Ok(object)
    }

    /// Waits until a write of `key` would be sent at once.
    pub(super) async fn wait_until_writable(&self, key: &str) {
        self.pacer.wait(&[key]).await;
    }

    pub(super) async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Object, BucketError> {
        let timeout_ms = transfer_timeout_ms(range.as_ref().map_or(0, |range| range.end - range.start));
        let object =
            self.retry(|| self.attempt(self.bucket.get(key, range.clone()), &self.counters.get, timeout_ms)).await?;
        self.counters.downloaded_bytes.fetch_add(object.bytes.len() as u64, Relaxed);
        Ok(object)
    }

    pub(super) async fn get_parts(
        &self,
        key: &str,
        position: u64,
        sizes_bytes: &[u64],
    ) -> Result<Vec<Vec<u8>>, BucketError> {
        let timeout_ms = transfer_timeout_ms(sizes_bytes.iter().copied().fold(0, u64::saturating_add));
        let call = || self.bucket.get_parts(key, position, sizes_bytes.to_vec());
        let parts = self.retry(|| self.attempt(call(), &self.counters.get, timeout_ms)).await?;
        self.counters.downloaded_bytes.fetch_add(parts.iter().map(|part| part.len() as u64).sum(), Relaxed);
        Ok(parts)
    }

    pub(super) async fn list(&self, directory: &str) -> Result<Vec<Listed>, BucketError> {
        self.retry(|| self.attempt(self.bucket.list(directory), &self.counters.list, LIST_TIMEOUT_MS)).await
    }

    pub(super) async fn delete(&self, keys: &[String]) -> Result<(), BucketError> {
        for keys in keys.chunks(DELETE_KEYS_MAX) {
            self.retry(|| self.delete_once(keys)).await?;
        }
        Ok(())
    }

    pub(super) async fn delete_once(&self, keys: &[String]) -> Result<(), BucketError> {
        let timeout_ms = TRANSFER_TIMEOUT_MS + keys.len() as u64 * DELETE_MS_PER_KEY;
        let delete = async { self.attempt(self.bucket.delete(keys.to_vec()), &self.counters.delete, timeout_ms).await };
        self.pacer.run(keys, delete).await
    }

    /// Repeats `call` while its outcome is unknown. A failed condition counts as such: stores also report an
    /// unconditional write that way if it races with another.
    pub(super) async fn retry<T, F>(&self, call: impl Fn() -> F) -> Result<T, BucketError>
    where
        F: Future<Output = Result<T, BucketError>>,
    {
        let mut attempt = 1;
        loop {
            match call().await {
                Err(BucketError::Unknown(_) | BucketError::ConditionFailed) if attempt < ATTEMPTS => {}
                result => return result,
            }
            self.back_off(attempt).await;
            attempt += 1;
        }
    }

    /// Waits after a failed attempt, the first of which is 1. The jitter keeps partitions from retrying in step.
    pub(super) async fn back_off(&self, attempt: u32) {
        let backoff_ms = FIRST_BACKOFF_MS << (attempt - 1);
        self.sleep(backoff_ms / 2 + self.random() % backoff_ms).await;
    }

    pub(super) fn sleep(&self, duration_ms: u64) -> LocalBoxFuture<'static, ()> {
        self.clock.sleep_until(self.clock.now_ms().saturating_add(duration_ms))
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.clock.now_ms()
    }

    pub(super) fn random(&self) -> u64 {
        self.clock.random()
    }

    async fn attempt<T>(&self, call: Call<T>, counters: &CallCounters, timeout_ms: u64) -> Result<T, BucketError> {
        counters.requests.fetch_add(1, Relaxed);
        let result = match select(call, self.sleep(timeout_ms)).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => {
                marks::reached!("tiering: a call timed out");
                Err(BucketError::Unknown(format!("no response within {} s", (timeout_ms / 100) as f64 / 10.0)))
            }
        };

        if matches!(result, Err(BucketError::Unknown(_) | BucketError::Refused(_))) {
            counters.failures.fetch_add(1, Relaxed);
        }
        result
    }
}

fn transfer_timeout_ms(size_bytes: u64) -> u64 {
    (TRANSFER_TIMEOUT_MS + size_bytes / TRANSFER_BYTES_PER_MS_MIN).min(TRANSFER_TIMEOUT_MS_MAX)
}

impl From<BucketError> for Failure {
    fn from(error: BucketError) -> Failure {
        match error {
            BucketError::Refused(cause) => Failure::Refused(cause),
            BucketError::Unknown(_) | BucketError::ConditionFailed | BucketError::Missing => {
                Failure::Unavailable(error.to_string())
            }
        }
    }
}
