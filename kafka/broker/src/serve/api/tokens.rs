//! What the requests about delegation tokens (38 to 41) have in common.

use crate::Client;
use crate::metadata::MetadataImage;
use crate::metadata::image::Token;
use crate::settings::TokenSettings;
use protocol::ErrorCode;

/// First version that tells who has asked for a token.
pub(super) const REQUESTER_SINCE: i16 = 3;

/// Tokens are for those who have proven who they are, and not by a token.
pub(super) fn settings<'a>(image: &'a MetadataImage, client: &Client) -> Result<&'a TokenSettings, ErrorCode> {
    client.identity.as_ref().filter(|it| !it.by_token).ok_or(ErrorCode::DelegationTokenRequestNotAllowed)?;
    image.settings().security.tokens.as_ref().ok_or(ErrorCode::DelegationTokenAuthDisabled)
}

/// The token with this secret.
pub(super) fn find(image: &MetadataImage, settings: &TokenSettings, hmac: &[u8]) -> Result<Token, ErrorCode> {
    let found = image.clients().tokens.iter().find(|(id, _)| security::is_same(&settings.hmac(id), hmac));
    found.map(|(_, token)| token.clone()).ok_or(ErrorCode::DelegationTokenNotFound)
}

/// Whether a principal owns it, has asked for it, or may renew it.
pub(super) fn belongs(token: &Token, principal: &str) -> bool {
    [&token.owner, &token.requester].into_iter().chain(&token.renewers).any(|one| one == principal)
}

/// Type and name.
pub(super) fn parts(principal: &str) -> (protocol::Str<'static>, protocol::Str<'static>) {
    let (kind, name) = principal.split_once(':').unwrap_or_default();
    (kind.to_owned().into(), name.to_owned().into())
}
