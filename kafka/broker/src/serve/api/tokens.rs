//! The common part of the delegation token APIs (38 to 41).

use crate::Client;
use crate::metadata::MetadataImage;
use crate::metadata::image::Token;
use crate::settings::TokenSettings;
use protocol::ErrorCode;

/// First version that reports a token's requester.
pub(super) const REQUESTER_SINCE: i16 = 3;

/// The token settings, if the client may use these APIs: it must be authenticated, and not by a token.
pub(super) fn settings<'a>(image: &'a MetadataImage, client: &Client) -> Result<&'a TokenSettings, ErrorCode> {
    client.identity.as_ref().filter(|it| !it.by_token).ok_or(ErrorCode::DelegationTokenRequestNotAllowed)?;
    image.settings().security.tokens.as_ref().ok_or(ErrorCode::DelegationTokenAuthDisabled)
}

/// The token with this HMAC.
pub(super) fn find(image: &MetadataImage, settings: &TokenSettings, hmac: &[u8]) -> Result<Token, ErrorCode> {
    let found = image.clients().tokens.iter().find(|(id, _)| security::is_same(&settings.hmac(id), hmac));
    found.map(|(_, token)| token.clone()).ok_or(ErrorCode::DelegationTokenNotFound)
}

/// Whether a principal is the token's owner, its requester or one of its renewers.
pub(super) fn belongs(token: &Token, principal: &str) -> bool {
    [&token.owner, &token.requester].into_iter().chain(&token.renewers).any(|one| one == principal)
}

/// Splits a principal into its type and name.
pub(super) fn parts(principal: &str) -> (protocol::Str<'static>, protocol::Str<'static>) {
    let (kind, name) = principal.split_once(':').unwrap_or_default();
    (kind.to_owned().into(), name.to_owned().into())
}
