//! What accompanies an upload: its checksum, its encryption and its storage class.
//!
//! The checksum is `Content-MD5`, the only one that all three providers and the S3-compatible stores verify. It also
//! satisfies S3's Object Lock. The library sends it for no provider, so the transport adds these headers.
//! Only S3 Express rejects it, and gets the library's SHA-256 checksum.

use crate::settings::{CloudLocation, Provider, Uploads};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::HeaderMap;
use hyper::header::HeaderValue;
use md5::{Digest, Md5};
use object_store::{Attribute, PutMode, PutOptions};
use tiering::keys;

/// The extension of a request with the headers that the library cannot send.
#[derive(Clone)]
pub(super) struct ExtraHeaders(pub(super) HeaderMap);

/// This reads the whole body, so it runs on a worker.
pub(super) fn options(
    location: &CloudLocation,
    uploads: &Uploads,
    key: &str,
    body: &[u8],
    mode: PutMode,
) -> PutOptions {
    let mut headers = HeaderMap::new();
    if !location.is_s3_express() {
        headers.insert("content-md5", value(&BASE64_STANDARD.encode(Md5::digest(body))));
    }
    match (location.provider, &uploads.kms_key_id) {
        (Provider::Gcs, Some(name)) => headers.insert("x-goog-encryption-kms-key-name", value(name)),
        (Provider::Azure, Some(scope)) => headers.insert("x-ms-encryption-scope", value(scope)),
        // For S3, the library sends and signs the encryption headers.
        (Provider::S3, _) | (_, None) => None,
    };

    let mut options = PutOptions::from(mode);
    options.extensions.insert(ExtraHeaders(headers));

    // Colder classes bill a minimum size and age, which only extents reach. The probe shows that the class exists.
    if let Some(class) = uploads.class.clone().filter(|_| keys::is_extent(key) || keys::is_probe(key)) {
        options.attributes.insert(Attribute::StorageClass, class.into());
    }
    options
}

#[expect(clippy::expect_used, reason = "base64 and the validated settings are printable ASCII")]
fn value(text: &str) -> HeaderValue {
    HeaderValue::from_str(text).expect("a valid header")
}
