//! Checks that the bucket is accessible and honours conditional writes, without which two leaders could overwrite each
//! other's manifests. It also finds the form of ETags that the store accepts.

use super::Inner;
use super::calls::Calls;
use crate::bucket::{BucketError, Condition, Version};
use crate::keys;
use crate::request::Failure;
use bytes::Bytes;
use std::rc::Rc;
use std::sync::Arc;

/// How a store wants an ETag in `If-Match`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EtagForm {
    /// As the store has sent it. HTTP requires that, and so does R2.
    Verbatim,
    /// Some versions of Ceph, and DigitalOcean Spaces, send quotes but do not match them.
    Unquoted,
}

impl EtagForm {
    pub(super) fn apply(self, condition: &Condition) -> Condition {
        match (self, condition) {
            (EtagForm::Unquoted, Condition::Unchanged(Version { etag: Some(etag), generation })) => {
                let etag = Some(etag.trim_matches('"').to_owned());
                Condition::Unchanged(Version { etag, generation: generation.clone() })
            }
            _ => condition.clone(),
        }
    }
}

impl Inner {
    /// Probes the bucket unless it has passed before, and checks that it is the cluster's.
    pub(super) async fn require_probe(self: &Rc<Self>, directory: &Arc<str>) -> Result<(), Failure> {
        let cluster_id = &Arc::from(keys::cluster_id_of(directory));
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

    async fn probe_once(&self, cluster_id: &str) -> Result<(), BucketError> {
        self.calls.test_store(cluster_id).await?;
        self.record_passed_probe(cluster_id).await
    }
}

/// Tries every kind of call. Each test has its own key, so that a late write of an earlier one cannot confuse it.
pub(super) async fn test_store(calls: &Calls, cluster_id: &str) -> Result<EtagForm, BucketError> {
    let key = keys::probe(cluster_id, calls.random());
    match check_calls(calls, &key).await {
        Ok(form) => calls.delete(&[key]).await.map(|()| form).map_err(refused("delete")),
        Err(error) => {
            // The object may not exist, and the first error is the one to report.
            calls.delete_once(&[key]).await.ok();
            Err(error)
        }
    }
}

async fn check_calls(calls: &Calls, key: &str) -> Result<EtagForm, BucketError> {
    // The contents differ, because an entity tag may be their hash.
    let put = |body: &'static str, condition| calls.put_verbatim(key, Bytes::from_static(body.as_bytes()), condition);
    put("first write", Condition::Absent).await.map_err(refused("write"))?;
    must_fail(put("second write", Condition::Absent).await, "replaced an object despite If-None-Match")?;

    let object = calls.get(key, Some(1..5)).await.map_err(refused("read"))?;
    if object.bytes != b"irst" {
        return Err(BucketError::Unknown("a range read returned other bytes than were written".to_owned()));
    }

    let (unchanged, mut form) = (Condition::Unchanged(object.version), EtagForm::Verbatim);
    let mut replaced = put("third write", unchanged.clone()).await;
    if replaced == Err(BucketError::ConditionFailed) && EtagForm::Unquoted.apply(&unchanged) != unchanged {
        form = EtagForm::Unquoted;
        replaced = put("third write", form.apply(&unchanged)).await;
    }
    if replaced == Err(BucketError::ConditionFailed) {
        // This is no refusal, because a store reports a transient conflict in the same way.
        let cause = "the store rejected a conditional write whose If-Match was current, with or without quotes";
        return Err(BucketError::Unknown(format!("{cause}. Tiered storage needs conditional writes")));
    }
    replaced.map_err(refused("replace"))?;

    // A store might also accept an unquoted ETag because it ignores the header.
    must_fail(put("fourth write", form.apply(&unchanged)).await, "replaced an object despite an outdated If-Match")?;

    calls.list(&format!("{key}/")).await.map_err(refused("list"))?;
    check_missing_key(calls, &format!("{key}-missing")).await?;
    Ok(form)
}

/// Each partition begins by reading a manifest that does not exist.
async fn check_missing_key(calls: &Calls, key: &str) -> Result<(), BucketError> {
    match calls.get(key, None).await {
        Err(BucketError::Missing) => Ok(()),
        Err(BucketError::Refused(cause)) => Err(BucketError::Refused(format!(
            "the store does not report a missing key as missing: {cause}. On S3 and Ceph, allow s3:ListBucket on the \
             bucket without a condition on the prefix"
        ))),
        Err(error) => Err(error),
        Ok(_) => Err(BucketError::Refused(
            "the store returned an object for a key that does not exist. Check remote.log.storage.endpoint".to_owned(),
        )),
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
