//! `admin.listener`: the page, and who may ask what of it. What is asked is in `api`, `changes` and `messages`.
//!
//! A person has a bearer token, never a cookie, so a foreign page cannot act in their name. With logins the token stands for a user's
//! password, with which every request goes to the brokers. Without, reading is free on loopback, and changes need the token of the process.
//! With `admin.token`, reading needs that token too, and works from any address.

mod access;
mod api;
mod changes;
mod messages;
mod regions;
mod storage;

use crate::http::{File, JSON, Request, Response};
use crate::{Console, Guests, Ways, lock};
use client::exit::Exit;
use client::failure::Failure;
use client::{Client, Settings};
use security::acl::Operation;
use security::sasl::client::Credentials;
use serde_json::{Value, json};
use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::unix::fs::OpenOptionsExt;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

/// A login ends after so long.
const SESSION: Duration = Duration::from_secs(12 * 3600);
const LOGIN_BYTES_MAX: usize = 4096;
/// The oldest of more ends.
const SESSIONS_MAX: usize = 256;
/// Nothing is loaded from elsewhere, no text becomes code, and no other page frames this one.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// Of every answer.
const GUARDS: [(&str, &str); 3] =
    [("content-security-policy", POLICY), ("cache-control", "no-store"), ("referrer-policy", "no-referrer")];

macro_rules! files {
    ($($kind:literal: $($name:literal)+,)+) => { &[$($(($name, $kind, include_str!(concat!("../../page/", $name)))),+),+] };
}

/// Name, type and content.
const FILES: &[(&str, &str, &str)] = files! {
    "text/html; charset=utf-8": "index.html",
    "text/css; charset=utf-8": "style.css",
    "image/svg+xml": "icon.svg",
    "text/javascript; charset=utf-8": "main.js" "api.js" "parts.js" "chart.js" "cluster.js" "topics.js" "messages.js" "groups.js" "configs.js" "regions.js"
        "table.js" "stale.js" "brokers.js" "reassignments.js" "security.js" "payload.js",
};

pub(crate) struct Sessions {
    pub(crate) token: String,
    /// The token is `admin.token`.
    is_configured: bool,
    /// Why the token is not in its file, once that was tried.
    written: OnceLock<Option<String>>,
    /// Oldest first, by their tokens.
    open: Mutex<Vec<(String, Instant, Person)>>,
}

/// Who asks.
#[derive(Clone)]
struct Person {
    /// Where there are logins.
    user: Option<String>,
    may_change: bool,
    settings: Settings,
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

    fn person(&self, guests: &Guests, request: &Request) -> Option<Person> {
        let is_shown = |token: &str| security::is_same(bearer(request).as_bytes(), token.as_bytes());
        if guests.mechanisms.is_empty() {
            let person = Person { user: None, may_change: is_shown(&self.token), settings: guests.settings.clone() };
            return (person.may_change || !self.is_configured).then_some(person);
        }
        lock(&self.open)
            .iter()
            .find(|(token, since, _)| is_shown(token) && since.elapsed() < SESSION)
            .map(|(.., it)| it.clone())
    }

    /// Whether the login with this token still holds.
    fn is_open(&self, token: &str) -> bool {
        lock(&self.open).iter().any(|(own, since, _)| own == token && since.elapsed() < SESSION)
    }

    /// The brokers judge the password.
    fn log_in(&self, guests: &Guests, request: &Request) -> Result<Value, Failure> {
        if request.body.len() > LOGIN_BYTES_MAX {
            return Err(Failure::usage(format!("credentials are limited to {LOGIN_BYTES_MAX} bytes")));
        }
        let body = request.document().map_err(Failure::usage)?;
        let [user, password] = ["user", "password"].map(|key| body[key].as_str().unwrap_or_default());
        for mechanism in &guests.mechanisms {
            let Ok(credentials) = Credentials::of_user(*mechanism, user, password) else { continue };
            let mut settings = guests.settings.clone();
            settings.way.get_or_insert_default().protection.login = Some(Arc::new(credentials));
            // Who guesses is answered late.
            match Client::connect(Settings { connect_timeout: Duration::from_secs(15), ..settings.clone() })
                .map_err(Failure::from)
            {
                Err(failure) if failure.exit == Exit::Denied => continue,
                connected => drop(connected?),
            }
            tracing::info!(peer = %request.peer, "console: User:{} authenticated", security::printable(user));
            let (token, mut open) = (new_token(), lock(&self.open));
            let ended = (open.len() + 1).saturating_sub(SESSIONS_MAX);
            open.drain(..ended);
            open.push((
                token.clone(),
                Instant::now(),
                Person { user: Some(user.to_owned()), may_change: true, settings },
            ));
            return Ok(json!({ "token": token }));
        }
        tracing::warn!(peer = %request.peer, "console: authentication failed for {}", security::printable(user));
        Err(Failure::new(Exit::Denied, "invalid user name or password"))
    }

    /// Puts the token where only the broker's user can read it, the first time that a page needs it.
    fn token_file(&self, ways: &Ways) -> Value {
        let write = || {
            let _ = std::fs::remove_file(&ways.token_file);
            let file = std::fs::File::options().write(true).create_new(true).mode(0o600).open(&ways.token_file);
            file.and_then(|mut file| writeln!(file, "{}", self.token)).err().map(|error| error.to_string())
        };
        json!({ "path": ways.token_file.display().to_string(), "error": self.written.get_or_init(write) })
    }
}

impl Person {
    fn connect(&self) -> Result<Client, Failure> {
        Ok(Client::connect(self.settings.clone())?)
    }

    /// For what the node tells by itself, and no broker would refuse.
    fn needs(&self, operation: Operation) -> Result<(), Failure> {
        if client::admin::cluster::allows(&mut self.connect()?, operation)? {
            return Ok(());
        }
        Err(Failure::new(Exit::Denied, format!("this needs the {operation} permission on the cluster")))
    }
}

fn bearer(request: &Request) -> &str {
    request.header("authorization").and_then(|it| it.strip_prefix("Bearer ")).unwrap_or_default().trim()
}

pub(crate) fn answer(console: &Arc<Console>, request: &Request) -> Response {
    let mut response = guarded(console, request).unwrap_or_else(|failure| {
        let status = match failure.exit {
            Exit::Usage => 400,
            Exit::Denied => 403,
            Exit::NotFound => 404,
            Exit::Failed | Exit::Done => 422,
            Exit::Unreachable | Exit::TimedOut => 503,
        };
        Response::new(status, JSON, error(&failure).to_string())
    });
    response.headers.extend(GUARDS);
    response
}

pub(crate) fn file(path: &str) -> Option<File> {
    let name = Some(path.trim_start_matches('/')).filter(|it| !it.is_empty()).unwrap_or("index.html");
    let (_, kind, content) = FILES.iter().find(|(own, ..)| *own == name)?;
    Some(([("content-type", *kind)].into_iter().chain(GUARDS).collect(), content))
}

/// Without the hints that are about a command line's options.
fn error(failure: &Failure) -> Value {
    json!({ "error": failure.message, "hints": Vec::from_iter(failure.hints.iter().filter(|it| !it.contains("--"))) })
}

fn document(document: Value) -> Response {
    Response::new(200, JSON, document.to_string())
}

fn guarded(console: &Arc<Console>, request: &Request) -> Result<Response, Failure> {
    let name = request.path.trim_start_matches('/');
    let denied = |why: &str| Failure::new(Exit::Denied, why);
    let is_foreign = |origin: &str| origin.split_once("://").map(|(_, host)| host) != request.header("host");
    match request.header("sec-fetch-site") {
        Some("same-origin" | "none") => {}
        None if !request.header("origin").is_some_and(is_foreign) => {}
        _ => return Err(denied("cross-origin requests are not allowed")),
    }
    let ways = console.node.ways().ok_or_else(|| Failure::new(Exit::Unreachable, "the broker is starting"))?;
    let guests = ways.guests.as_ref().map_err(|why| denied(why))?;
    let (sessions, has_logins) = (&console.sessions, !guests.mechanisms.is_empty());
    let needs_token = sessions.is_configured && !has_logins;
    if !(has_logins || needs_token || request.is_for_localhost() && request.peer.to_canonical().is_loopback()) {
        return Err(denied("without authentication the console is served as localhost or 127.0.0.1 only"));
    }
    let person = sessions.person(guests, request);
    match (request.is_reading(), name) {
        (true, "api/session") => {
            let build = protocol::build::Build::current();
            return Ok(document(json!({
                "version": build.version, "commit": build.commit,
                "node": ways.node_id, "has_logins": has_logins, "needs_token": needs_token,
                "user": person.as_ref().and_then(|it| it.user.as_ref()), "may_change": person.as_ref().is_some_and(|it| it.may_change),
            })));
        }
        (true, "api/token-file") if !has_logins && !needs_token => return Ok(document(sessions.token_file(&ways))),
        (false, "api/login") => return sessions.log_in(guests, request).map(document),
        (false, "api/logout") => {
            lock(&sessions.open).retain(|(token, ..)| !security::is_same(token.as_bytes(), bearer(request).as_bytes()));
            return Ok(document(json!({})));
        }
        _ => {}
    }
    let Some(person) = person.filter(|it| it.may_change || request.is_reading()) else {
        let why = if has_logins {
            "log in first".to_owned()
        } else if needs_token {
            "this console needs the token that is set as admin.token".to_owned()
        } else {
            format!("a change needs the token in {}", sessions.token_file(&ways)["path"])
        };
        return Ok(Response::new(401, JSON, json!({ "error": why }).to_string()));
    };
    let is_here =
        [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()].contains(&request.peer.to_canonical());
    if !is_here && console.node.has_rule_by_host(person.user.as_deref().unwrap_or("ANONYMOUS")) {
        return Err(denied(
            "an ACL for this user names a host, but brokers see the console's address; open the console on the broker's machine",
        ));
    }
    let response = match name.strip_prefix("api/") {
        Some("messages") if request.is_reading() => messages::search(console, &person, request),
        Some(route) if request.is_reading() => api::read(console, &person, route, request).map(document),
        Some(route) => changes::apply(&person, route, request).map(document),
        None if request.is_reading() => {
            person.needs(Operation::Describe).map(|()| crate::public::read(console, request))
        }
        None => person
            .needs(if request.method == "DELETE" { Operation::Alter } else { Operation::AlterConfigs })
            .map(|()| crate::burrow::answer(console, request)),
    };
    if !request.is_reading() && name != "api/plan-reset" {
        let (who, outcome) = (
            person.user.as_deref().unwrap_or("token holder"),
            if response.as_ref().is_ok_and(|it| it.status == 200) { "done" } else { "refused" },
        );
        let what = security::printable(&format!("{} {} {}", request.method, request.path, changes::subject(request)));
        tracing::info!(peer = %request.peer, "console: {}: {what}: {outcome}", security::printable(who));
    }
    response
}
