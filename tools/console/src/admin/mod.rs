//! `admin.listener`: serves the page, and authenticates and routes API requests. The routes are in `api`, `changes` and
//! `messages`.
//!
//! A caller has a bearer token, never a cookie, so a cross-site page cannot act on their behalf. With authentication
//! the token identifies one of the `sessions`. Without it, anyone on loopback can read, and changes need the process's
//! token. With `admin.token`, reading needs that token too, and works from any address.
//!
//! Cross-origin requests are rejected. Without logins or `admin.token`, so is any host name other than `localhost`.

mod access;
mod api;
mod changes;
mod decoding;
mod filter;
mod group_records;
mod messages;
mod paging;
mod produce;
mod records;
mod regions;
mod sessions;
mod storage;
mod subject_changes;
mod subject_list;
mod subjects;
mod topics;
mod traffic;
mod traffic_history;

pub(crate) use sessions::Sessions;
pub(crate) use traffic_history::{TrafficHistory, sample as sample_traffic};

use crate::Console;
use crate::http::{File, JSON, Request, Response};
use client::exit::Exit;
use client::failure::Failure;
use client::{Client, Settings};
use security::acl::{Groups, Operation};
use serde_json::{Value, json};
use sessions::Logins;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

/// The Content-Security-Policy: no external resources, no inline or generated scripts, and no framing.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// The security headers of every response.
const SECURITY_HEADERS: [(&str, &str); 3] = [
    ("content-security-policy", CONTENT_SECURITY_POLICY),
    ("cache-control", "no-store"),
    ("referrer-policy", "no-referrer"),
];

macro_rules! files {
    ($($kind:literal: $($name:literal)+,)+) => { &[$($(($name, $kind, include_str!(concat!("../../page/", $name)))),+),+] };
}

/// The page's static files: name, content type and content.
const FILES: &[(&str, &str, &str)] = files! {
    "text/html; charset=utf-8": "index.html",
    "text/css; charset=utf-8": "style.css",
    "image/svg+xml": "icon.svg",
    "text/javascript; charset=utf-8": "main.js" "api.js" "parts.js" "chart.js" "cluster.js" "topics.js" "messages.js" "groups.js" "configs.js" "regions.js"
        "table.js" "stale.js" "brokers.js" "reassignments.js" "security.js" "payload.js" "record.js" "export.js" "produce.js" "schemas.js"
        "diff.js" "traffic.js" "subjects.js" "subject-actions.js" "schema-editor.js" "contract.js" "highlight.js",
};

/// The sender of a request, with the client settings that carry their identity.
#[derive(Clone)]
struct Caller {
    /// The authenticated user; `None` if the console has no authentication.
    user: Option<String>,
    /// The groups in their OAuth token.
    groups: Groups,
    may_change: bool,
    /// The node connects on their behalf.
    is_proxied: bool,
    settings: Settings,
}

impl Caller {
    fn connect(&self) -> Result<Client, Failure> {
        Ok(Client::connect(self.settings.clone())?)
    }

    fn registry(&self, console: &Console, request: &Request) -> Option<registry_client::Client> {
        console.node.schema_registry_with_groups(self.user.as_deref(), &self.groups, request.peer)
    }

    /// Requires a permission on the cluster. This protects data that the node serves itself, which no broker would
    /// authorize.
    fn require_permission(&self, operation: Operation) -> Result<(), Failure> {
        if client::admin::cluster::allows(&mut self.connect()?, operation)? {
            return Ok(());
        }
        Err(Failure::new(Exit::Denied, format!("this needs the {operation} permission on the cluster")))
    }
}

fn bearer(request: &Request) -> &str {
    request.header("authorization").and_then(|it| it.strip_prefix("Bearer ")).unwrap_or_default().trim()
}

pub(crate) fn respond(console: &Arc<Console>, request: &Request) -> Response {
    let mut response = authenticate_and_route(console, request).unwrap_or_else(|failure| {
        let status = match failure.exit {
            Exit::Usage => 400,
            Exit::Denied => 403,
            Exit::NotFound => 404,
            Exit::Failed | Exit::Done => 422,
            Exit::Unreachable | Exit::TimedOut => 503,
        };
        Response::new(status, JSON, error(&failure).to_string())
    });
    response.headers.extend(SECURITY_HEADERS);
    response
}

pub(crate) fn file(path: &str) -> Option<File> {
    let name = Some(path.trim_start_matches('/')).filter(|it| !it.is_empty()).unwrap_or("index.html");
    let (_, kind, content) = FILES.iter().find(|(own, ..)| *own == name)?;
    Some(([("content-type", *kind)].into_iter().chain(SECURITY_HEADERS).collect(), content))
}

/// The error document. It omits hints about command-line options.
fn error(failure: &Failure) -> Value {
    json!({ "error": failure.message, "hints": Vec::from_iter(failure.hints.iter().filter(|it| !it.contains("--"))) })
}

fn document(document: Value) -> Response {
    Response::new(200, JSON, document.to_string())
}

fn authenticate_and_route(console: &Arc<Console>, request: &Request) -> Result<Response, Failure> {
    let name = request.path.trim_start_matches('/');
    let denied = |why: &str| Failure::new(Exit::Denied, why);
    // Browsers that do not send Sec-Fetch-Site are checked by their Origin header.
    let is_cross_origin = |origin: &str| origin.split_once("://").map(|(_, host)| host) != request.header("host");
    match request.header("sec-fetch-site") {
        Some("same-origin" | "none") => {}
        None if !request.header("origin").is_some_and(is_cross_origin) => {}
        _ => return Err(denied("cross-origin requests are not allowed")),
    }
    let routes = console.node.ways().ok_or_else(|| Failure::new(Exit::Unreachable, "the broker is starting"))?;
    let logins = Logins { routes: &routes, authenticator: console.node.authenticator() };
    if let (Err(why), None) = (&routes.guests, logins.authenticator) {
        return Err(denied(why));
    }
    let (sessions, has_logins) = (&console.sessions, logins.anonymous().is_none());
    let needs_token = sessions.is_configured && !has_logins;
    if !(has_logins || needs_token || request.is_for_localhost() && request.peer.to_canonical().is_loopback()) {
        return Err(denied("without authentication the console is served as localhost or 127.0.0.1 only"));
    }
    let caller = sessions.caller(&logins, request);
    match (request.is_reading(), name) {
        (true, "api/session") => {
            let build = protocol::build::Build::current();
            return Ok(document(json!({
                "version": build.version, "commit": build.commit,
                "node": routes.node_id, "has_logins": has_logins, "logins": logins.methods(), "needs_token": needs_token,
                "user": caller.as_ref().and_then(|it| it.user.as_ref()), "may_change": caller.as_ref().is_some_and(|it| it.may_change),
            })));
        }
        (true, "api/token-file") if !has_logins && !needs_token => return Ok(document(sessions.token_file(&routes))),
        (false, "api/login") => return sessions.log_in(&logins, request).map(document),
        (false, "api/logout") => {
            sessions.log_out(request);
            return Ok(document(json!({})));
        }
        _ => {}
    }
    let Some(mut caller) = caller.filter(|it| it.may_change || request.is_reading()) else {
        let why = if has_logins {
            "log in first".to_owned()
        } else if needs_token {
            "this console needs the token that is set as admin.token".to_owned()
        } else {
            format!("a change needs the token in {}", sessions.token_file(&routes)["path"])
        };
        return Ok(Response::new(401, JSON, json!({ "error": why }).to_string()));
    };
    let is_local =
        [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()].contains(&request.peer.to_canonical());
    let user = caller.user.as_deref().unwrap_or("ANONYMOUS");
    if !is_local && !caller.is_proxied && console.node.has_rule_by_host(user) {
        // On the user's own connection the brokers would apply host-specific ACLs to this node's address. So that
        // connection only verifies that the password is still valid.
        caller.connect()?;
        caller.settings = logins.on_behalf_of(user, &caller.groups, request.peer);
    }
    let response = match name.strip_prefix("api/") {
        Some("messages") if request.is_reading() => messages::search(console, &caller, request),
        Some("records") if request.is_reading() => records::stream(console, &caller, request),
        Some(route) if request.is_reading() => api::read(console, &caller, route, request).map(document),
        Some(route) => changes::apply(console, &caller, route, request).map(document),
        None if request.is_reading() => {
            caller.require_permission(Operation::Describe).map(|()| crate::public::read(console, request))
        }
        None => caller
            .require_permission(if request.method == "DELETE" { Operation::Alter } else { Operation::AlterConfigs })
            .map(|()| crate::burrow::respond(console, request)),
    };
    if !request.is_reading() && !matches!(name, "api/plan-reset" | "api/check-schema") {
        let (who, outcome) = (
            caller.user.as_deref().unwrap_or("token holder"),
            if response.as_ref().is_ok_and(|it| it.status == 200) { "done" } else { "refused" },
        );
        let what = security::printable(&format!("{} {} {}", request.method, request.path, changes::subject(request)));
        tracing::info!(peer = %request.peer, "console: {}: {what}: {outcome}", security::printable(who));
    }
    response
}
