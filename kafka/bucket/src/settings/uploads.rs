//! The settings for how a store keeps the objects: their encryption and their storage class.

use super::{Provider, SettingsError, Values, keys, name, token};

/// The classes whose objects must be restored before they can be read. Google's `ARCHIVE` is not one.
const OFFLINE_CLASSES: [(Provider, &str); 3] =
    [(Provider::S3, "GLACIER"), (Provider::S3, "DEEP_ARCHIVE"), (Provider::Azure, "Archive")];

/// What is not set is left to the bucket's defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Uploads {
    /// The value of S3's header `x-amz-server-side-encryption`.
    pub(crate) encryption: Option<&'static str>,
    /// The KMS key on S3 and Google Cloud Storage, or the encryption scope on Azure.
    pub(crate) kms_key_id: Option<String>,
    pub(crate) class: Option<String>,
}

impl Uploads {
    pub(super) fn parse(provider: Provider, values: Values<'_>) -> Result<Uploads, SettingsError> {
        let kms_key_id = values.get(keys::KMS_KEY_ID, token)?;
        let encryption = match (values.get(keys::ENCRYPTION, encryption)?, &kms_key_id) {
            _ if provider != Provider::S3 => None,
            (Some("AES256"), Some(_)) => {
                let reason = format!("this uses no KMS key. Choose aws:kms, or remove {}", keys::KMS_KEY_ID);
                return Err(SettingsError::new(keys::ENCRYPTION, reason));
            }
            (None, Some(_)) => Some("aws:kms"),
            (chosen, _) => chosen,
        };

        // S3-compatible stores have classes of their own, so the probe finds out whether one exists.
        let class = values.get(keys::CLASS, name)?;
        let is_offline =
            |class: &str| OFFLINE_CLASSES.iter().any(|it| it.0 == provider && it.1.eq_ignore_ascii_case(class));
        if class.as_deref().is_some_and(is_offline) {
            let reason = "consumers could not read archived objects. Choose a class with immediate access";
            return Err(SettingsError::new(keys::CLASS, reason));
        }
        Ok(Uploads { encryption, kms_key_id, class })
    }
}

fn encryption(text: &str) -> Result<&'static str, &'static str> {
    let known = ["AES256", "aws:kms", "aws:kms:dsse"].into_iter().find(|known| known.eq_ignore_ascii_case(text));
    known.ok_or("expected AES256, aws:kms or aws:kms:dsse")
}
