//! Logins by password, client certificate or OAuth token, and the sessions that they open.
//!
//! A password goes to the brokers with every request. A certificate or a token is verified here with every request, and
//! the node then connects on the user's behalf, with the browser's address.
//!
//! - A password is checked at the listener's advertised address, so the node must be able to reach it.
//! - For a certificate, a token, or a remote user with a host-specific ACL, the node sends an empty Envelope with the
//!   user's principal and groups and the browser's address to the inter-broker listener. Brokers accept it only from a member of
//!   `super.users`.

use super::{Caller, bearer};
use crate::http::Request;
use crate::{Authenticator, ClientRoutes, UserRoute, lock};
use client::exit::Exit;
use client::failure::Failure;
use client::time::now_ms;
use client::{Client, Settings};
use http_server::Rejection;
use security::acl::Groups;
use security::sasl::client::Credentials;
use serde_json::{Value, json};
use std::io::Write;
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

/// The lifetime of a session.
const SESSION_LIFETIME: Duration = Duration::from_secs(12 * 3600);
const PASSWORD_LOGIN_BYTES_MAX: usize = 4096;
const TOKEN_LOGIN_BYTES_MAX: usize = 32 << 10;
/// The most open sessions. A further login evicts the oldest.
const SESSIONS_MAX: usize = 256;

pub(crate) struct Sessions {
    pub(crate) token: String,
    /// The token is `admin.token`.
    pub(super) is_configured: bool,
    /// The error of writing the token file, if any. It is set by the first attempt.
    written: OnceLock<Option<String>>,
    /// The open sessions with their tokens, oldest first.
    open: Mutex<Vec<(String, Session)>>,
}

#[derive(Clone)]
struct Session {
    user: String,
    groups: Groups,
    credential: Credential,
    expires_at: Instant,
}

#[derive(Clone)]
enum Credential {
    /// The client settings that carry the password.
    Password(Box<Settings>),
    Certificate,
    Token(String),
}

/// How users can log in on this node.
pub(super) struct Logins<'a> {
    pub(super) routes: &'a ClientRoutes,
    pub(super) authenticator: Option<&'a dyn Authenticator>,
}

impl<'a> Logins<'a> {
    /// The route of anonymous users, if the console has no authentication.
    pub(super) fn anonymous(&self) -> Option<&'a UserRoute> {
        self.routes.guests.as_ref().ok().filter(|it| it.mechanisms.is_empty())
    }

    /// The authentication methods that the login page offers.
    pub(super) fn methods(&self) -> Vec<&'static str> {
        let authenticator = self.authenticator.filter(|_| self.anonymous().is_none());
        let all = [
            ("password", self.routes.guests.as_ref().is_ok_and(|it| !it.mechanisms.is_empty())),
            ("certificate", authenticator.is_some_and(|it| it.accepts_certificates())),
            ("token", authenticator.is_some_and(|it| it.accepts_tokens())),
        ];
        all.into_iter().filter(|(_, is_offered)| *is_offered).map(|(name, _)| name).collect()
    }

    /// How the node connects with the permissions that `user`, a member of `groups`, has from `host`.
    pub(super) fn on_behalf_of(&self, user: &str, groups: &Groups, host: IpAddr) -> Settings {
        let mut settings = self.routes.watcher.clone();
        let login = &mut settings.way.get_or_insert_default().protection.login;
        *login = Some(Arc::new(Credentials::on_behalf_of_member(login.take(), user, groups, host)));
        settings
    }

    /// Authenticates with the brokers, trying each SASL mechanism. Returns `None` if all reject the password.
    fn by_password(&self, user: &str, password: &str) -> Result<Option<Session>, Failure> {
        let Ok(user_route) = &self.routes.guests else { return Ok(None) };
        for mechanism in &user_route.mechanisms {
            let Ok(credentials) = Credentials::of_user(*mechanism, user, password) else { continue };
            let mut settings = user_route.settings.clone();
            settings.way.get_or_insert_default().protection.login = Some(Arc::new(credentials));
            // Brokers delay failed authentications to slow down guessing, so the timeout is longer.
            match Client::connect(Settings { connect_timeout: Duration::from_secs(15), ..settings.clone() })
                .map_err(Failure::from)
            {
                Err(failure) if failure.exit == Exit::Denied => continue,
                connected => drop(connected?),
            }
            let (credential, expires_at) =
                (Credential::Password(Box::new(settings)), Instant::now() + SESSION_LIFETIME);
            return Ok(Some(Session { user: user.to_owned(), groups: Groups::default(), credential, expires_at }));
        }
        Ok(None)
    }

    fn by_certificate(&self, request: &Request) -> Result<Session, String> {
        let authenticator = self.authenticator.ok_or("no listener uses mTLS")?;
        let user = authenticator.verify_certificate(&request.certificates)?;
        Ok(Session {
            user,
            groups: Groups::default(),
            credential: Credential::Certificate,
            expires_at: Instant::now() + SESSION_LIFETIME,
        })
    }

    fn by_token(&self, token: &str) -> Result<Session, Rejection> {
        let unsupported = || Rejection::Invalid("no listener uses OAUTHBEARER".to_owned());
        let (claims, groups) = self.authenticator.ok_or_else(unsupported)?.identify_token_with_groups(token)?;
        let left = Duration::from_millis(claims.expires_ms.saturating_sub(now_ms()).max(0).unsigned_abs());
        Ok(Session {
            user: claims.subject,
            groups,
            credential: Credential::Token(token.to_owned()),
            expires_at: Instant::now() + left.min(SESSION_LIFETIME),
        })
    }
}

fn new_token() -> String {
    security::word(&security::random::<32>(), 32)
}

impl Sessions {
    pub(crate) fn new(configured: Option<&str>) -> Sessions {
        Sessions {
            token: configured.map_or_else(new_token, str::to_owned),
            is_configured: configured.is_some(),
            written: OnceLock::new(),
            open: Mutex::default(),
        }
    }

    pub(super) fn caller(&self, logins: &Logins<'_>, request: &Request) -> Option<Caller> {
        let is_presented = |token: &str| security::is_same(bearer(request).as_bytes(), token.as_bytes());
        if let Some(user_route) = logins.anonymous() {
            let (may_change, settings) = (is_presented(&self.token), user_route.settings.clone());
            return (may_change || !self.is_configured).then_some(Caller {
                user: None,
                groups: Groups::default(),
                may_change,
                is_proxied: false,
                settings,
            });
        }

        let session = lock(&self.open).iter().find(|(token, _)| is_presented(token)).map(|(_, it)| it.clone());
        let Session { user, groups, credential, .. } = session.filter(|it| it.expires_at > Instant::now())?;
        let current = match credential {
            Credential::Password(settings) => {
                return Some(Caller {
                    user: Some(user),
                    groups,
                    may_change: true,
                    is_proxied: false,
                    settings: *settings,
                });
            }
            Credential::Certificate => logins.by_certificate(request).ok(),
            // Its key was loaded at the login, so any rejection is final.
            Credential::Token(token) => logins.by_token(&token).ok(),
        };
        let Session { groups, .. } = current.filter(|it| it.user == user)?;
        let settings = logins.on_behalf_of(&user, &groups, request.peer);
        Some(Caller { user: Some(user), groups, may_change: true, is_proxied: true, settings })
    }

    /// Whether the session with this token is still valid.
    pub(super) fn is_open(&self, token: &str) -> bool {
        lock(&self.open).iter().any(|(own, session)| own == token && session.expires_at > Instant::now())
    }

    /// Opens a session. A certificate needs one too: the browser would also present it for a cross-site page, which
    /// does not know the session's token.
    pub(super) fn log_in(&self, logins: &Logins<'_>, request: &Request) -> Result<Value, Failure> {
        let methods = logins.methods();
        let bytes_max = if methods.contains(&"token") { TOKEN_LOGIN_BYTES_MAX } else { PASSWORD_LOGIN_BYTES_MAX };
        if request.body.len() > bytes_max {
            return Err(Failure::usage(format!("credentials are limited to {bytes_max} bytes")));
        }
        let body = request.document().map_err(Failure::usage)?;
        let [user, password, token] = ["user", "password", "token"].map(|key| body[key].as_str().unwrap_or_default());

        let refuse = |who: &str, message: String| {
            tracing::warn!(peer = %request.peer, "console: authentication failed for {}", security::printable(who));
            Failure::new(Exit::Denied, message)
        };
        let session = if body["certificate"] == true && methods.contains(&"certificate") {
            let refused =
                |why: String| refuse(&format!("a certificate: {why}"), format!("the certificate is refused: {why}"));
            logins.by_certificate(request).map_err(refused)?
        } else if !token.is_empty() && methods.contains(&"token") {
            logins.by_token(token.trim()).map_err(|rejection| match rejection {
                Rejection::Invalid(why) => {
                    refuse(&format!("a token: {why}"), "invalid or expired token; the broker's log says why".to_owned())
                }
                Rejection::NotLoaded(why) => Failure::new(Exit::Unreachable, format!("{why}; try again")),
            })?
        } else {
            logins
                .by_password(user, password)?
                .ok_or_else(|| refuse(user, "invalid user name or password".to_owned()))?
        };

        tracing::info!(peer = %request.peer, "console: User:{} authenticated", security::printable(&session.user));
        let (token, mut open) = (new_token(), lock(&self.open));
        let evicted = (open.len() + 1).saturating_sub(SESSIONS_MAX);
        open.drain(..evicted);
        open.push((token.clone(), session));
        Ok(json!({ "token": token }))
    }

    pub(super) fn log_out(&self, request: &Request) {
        lock(&self.open).retain(|(token, _)| !security::is_same(token.as_bytes(), bearer(request).as_bytes()));
    }

    /// Writes the token to a file that only the broker's user can read, the first time that a page needs it.
    pub(super) fn token_file(&self, routes: &ClientRoutes) -> Value {
        let write = || {
            let _ = std::fs::remove_file(&routes.token_file);
            let file = std::fs::File::options().write(true).create_new(true).mode(0o600).open(&routes.token_file);
            file.and_then(|mut file| writeln!(file, "{}", self.token)).err().map(|error| error.to_string())
        };
        json!({ "path": routes.token_file.display().to_string(), "error": self.written.get_or_init(write) })
    }
}
