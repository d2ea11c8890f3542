//! Checks that the bucket is accessible and honours conditional writes, without which two leaders could overwrite each
//! other's manifests.

use super::Inner;
use crate::bucket::{BucketError, Condition};
use crate::keys;
use crate::request::Failure;
use bytes::Bytes;
use std::rc::Rc;
use std::sync::Arc;

impl Inner {
    /// Probes the bucket unless it has passed before, and checks that it is the cluster's.
    pub(super) async fn require_probe(self: &Rc<Self>, cluster_id: &Arc<str>) -> Result<(), Failure> {
        if !self.has_passed_probe.get() {
            self.probe(cluster_id).await?;
        }
        self.require_shared_bucket(cluster_id).await
    }

    /// Probes the bucket, or joins the probe in progress.
    pub(super) async fn probe(self: &Rc<Self>, cluster_id: &Arc<str>) -> Result<(), Failure> {
        let (inner, cluster_id) = (Rc::clone(self), Arc::clone(cluster_id));
        let probe = async move {
            let result = inner.calls.retry(|| inner.probe_once(&cluster_id)).await;
            inner.has_passed_probe.set(result.is_ok());
            Ok(result?)
        };
        self.probes.share(&(), Box::pin(probe)).await
    }

    /// Each attempt has its own key, so that a late write of an earlier one cannot confuse it.
    async fn probe_once(&self, cluster_id: &str) -> Result<(), BucketError> {
        let key = keys::probe(cluster_id, self.calls.random());
        if let Err(error) = self.check_calls(&key).await {
            // The object may not exist, and the first error is the one to report.
            self.calls.delete_once(&[key]).await.ok();
            return Err(error);
        }
        self.calls.delete(&[key]).await.map_err(refused("delete"))?;
        self.record_passed_probe(cluster_id).await
    }

    async fn check_calls(&self, key: &str) -> Result<(), BucketError> {
        // The contents differ, because an entity tag may be their hash.
        let put =
            |body: &'static str, condition| self.calls.put_once(key, Bytes::from_static(body.as_bytes()), condition);
        put("first write", Condition::Absent).await.map_err(refused("write"))?;
        must_fail(put("second write", Condition::Absent).await, "replaced an object despite If-None-Match")?;

        let object = self.calls.get(key, Some(1..5)).await.map_err(refused("read"))?;
        if object.bytes != b"irst" {
            return Err(BucketError::Unknown("a range read returned other bytes than were written".to_owned()));
        }

        let unchanged = Condition::Unchanged(object.version);
        put("third write", unchanged.clone()).await.map_err(refused("replace"))?;
        must_fail(put("fourth write", unchanged).await, "replaced an object despite an outdated If-Match")?;

        self.calls.list(&format!("{key}/")).await.map(drop).map_err(refused("list"))
    }
}

fn must_fail<T>(result: Result<T, BucketError>, what_happened: &str) -> Result<(), BucketError> {
    match result {
        Err(BucketError::ConditionFailed) => Ok(()),
        Err(error) => Err(refused("write")(error)),
        Ok(_) => Err(BucketError::Refused(format!(
            "the store ignores conditional writes: it {what_happened}. Tiered storage needs them, so upgrade the \
             store or set remote.log.storage.url to another one (gs:// for Google Cloud Storage)"
        ))),
    }
}

/// Adds what to check to a refusal.
fn refused(action: &'static str) -> impl Fn(BucketError) -> BucketError {
    move |error| match error {
        BucketError::Refused(cause) => BucketError::Refused(format!(
            "cannot {action} objects in the bucket: {cause}. Check remote.log.storage.url, and that the credentials \
             may read, write, list and delete objects there"
        )),
        error => error,
    }
}
