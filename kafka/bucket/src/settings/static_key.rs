//! The static keys of S3 and Azure, from the environment variables or from a file that has the same names.
//!
//! A file has lines of `NAME=VALUE`, with names in either case. So AWS's shared credentials file is one. Of its
//! profiles, only `default` is read.

use super::{Secret, SettingsError, Values, secret, token};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct S3Key {
    pub(crate) id: String,
    pub(crate) secret: Secret,
    pub(crate) session_token: Option<Secret>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AzureKey {
    Account(Secret),
    SharedAccessSignature(Secret),
}

/// The id, the secret and the session token.
pub(super) type S3Parts = (Option<String>, Option<Secret>, Option<Secret>);

/// The account key and the shared access signature.
pub(super) type AzureParts = (Option<Secret>, Option<Secret>);

impl S3Key {
    pub(crate) fn from_file(text: &str) -> Result<S3Key, String> {
        let parts = S3Key::parts(Values(&|name| value_in(text, name))).map_err(|error| error.to_string())?;
        S3Key::of(parts).ok_or_else(|| "expected the lines AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=…".to_owned())
    }

    pub(super) fn parts(variables: Values<'_>) -> Result<S3Parts, SettingsError> {
        Ok((
            variables.get("AWS_ACCESS_KEY_ID", token)?,
            variables.get("AWS_SECRET_ACCESS_KEY", secret)?,
            variables.get("AWS_SESSION_TOKEN", secret)?,
        ))
    }

    pub(super) fn of((id, secret, session_token): S3Parts) -> Option<S3Key> {
        Some(S3Key { id: id?, secret: secret?, session_token })
    }
}

impl AzureKey {
    pub(crate) fn from_file(text: &str) -> Result<AzureKey, String> {
        let parts = AzureKey::parts(Values(&|name| value_in(text, name))).map_err(|error| error.to_string())?;
        let expected = "expected either the line AZURE_STORAGE_KEY=… or the line AZURE_STORAGE_SAS_TOKEN=…";
        AzureKey::of(parts).ok_or_else(|| expected.to_owned())
    }

    pub(super) fn parts(variables: Values<'_>) -> Result<AzureParts, SettingsError> {
        Ok((
            variables.first(&["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"], secret)?,
            variables.get("AZURE_STORAGE_SAS_TOKEN", secret)?,
        ))
    }

    pub(super) fn of(parts: AzureParts) -> Option<AzureKey> {
        match parts {
            (Some(key), None) => Some(AzureKey::Account(key)),
            (None, Some(signature)) => Some(AzureKey::SharedAccessSignature(signature)),
            _ => None,
        }
    }
}

/// The last value of `name`. A file that a shell could read may have `export` and quotes.
fn value_in(text: &str, name: &str) -> Option<String> {
    let (mut is_default_profile, mut found) = (true, None);
    for line in text.lines().map(str::trim) {
        if line.starts_with('[') {
            is_default_profile = line == "[default]";
        } else if let Some((key, value)) = line.trim_start_matches("export ").split_once('=')
            && is_default_profile
            && key.trim().eq_ignore_ascii_case(name)
        {
            found = Some(value.trim().trim_matches(['"', '\'']).to_owned());
        }
    }
    found
}
