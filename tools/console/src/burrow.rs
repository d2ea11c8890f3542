//! Version 3 of Burrow's HTTP API, byte for byte: the same field order, Go's JSON escaping, and the same status codes.
//!
//! Deviations: lists are sorted; `observedAt` is the commit's timestamp truncated to seconds; if several partitions
//! have the maximum lag, the first is reported.

use crate::Console;
use crate::http::{JSON, Request, Response, TEXT, decoded};
use crate::watch::{Group, Row, View, Watch};
use client::lag::Commit;
use client::lag::rules::Status;
use http_server::Method;
use std::sync::Arc;

/// Burrow's default expiry of an inactive group, in seconds. It equals Kafka's default offset retention.
const EXPIRE_GROUP_S: u32 = 604_800;

/// Responds to a request. The caller has already authorized any change.
pub(crate) fn respond(console: &Console, request: &Request) -> Response {
    let (segments, envelope) = (request.segments(), ResponseEnvelope(request));
    let path = Vec::from_iter(segments.iter().map(String::as_str));
    let watch = |name: &str| console.watches.iter().find(|it| it.name == name);
    let clusters = || json_strings(console.watches.iter().map(|it| &it.name));
    match path[..] {
        ["v3", "kafka", cluster, "consumer", group, ref topic @ ..]
            if request.method == Method::DELETE && matches!(topic, [] | ["topic", _]) =>
        {
            watch(cluster).inspect(|it| it.forget(group.to_owned(), topic.last().map(|it| (*it).to_owned())));
            envelope.with(200, "consumer group removed", "")
        }
        ["v3", "admin", "loglevel"] if request.method == Method::POST => set_level(console, envelope),
        _ if !request.is_reading() => Response::new(405, TEXT, "Method Not Allowed\n"),
        ["v3", "admin", "loglevel"] => envelope.with(
            200,
            "log level returned",
            &format!(r#""level":{},"#, json_string(&console.node.log_level(None))),
        ),
        ["v3", "kafka"] => envelope.with(200, "cluster list returned", &format!(r#""clusters":{},"#, clusters())),
        ["v3", "kafka", name] | ["v3", "config", "cluster", name] => match watch(name) {
            Some(watch) => {
                let fields = format!(
                    r#""class-name":"kafka","servers":{},{PROFILE},"topic-refresh":10,"offset-refresh":10"#,
                    servers(watch)
                );
                envelope.module("cluster", &fields)
            }
            None => envelope.error(404, "cluster module not found"),
        },
        ["v3", "kafka", cluster, ref rest @ ..] => match watch(cluster).map(|it| (it, it.view())) {
            // Burrow would return an empty list of groups, which a monitoring check would mistake for a healthy
            // cluster.
            Some((watch, None)) => {
                envelope.error(503, &watch.failure().unwrap_or("the cluster is still being read".to_owned()))
            }
            known => cluster_route(console, envelope, cluster, known.and_then(|(_, view)| view).as_deref(), rest),
        },
        ["v3", "config"] => {
            let (level, address) =
                (json_string(&console.node.log_level(None)), json_string(&request.local.to_string()));
            let general = r#""general":{"pidfile":"","stdout-logfile":"","access-control-allow-origin":""}"#;
            let logging = r#""filename":"","max-size":0,"max-backups":0,"max-age":0,"use-local-time":false,"use-compression":false"#;
            let zookeeper = r#""zookeeper":{"servers":null,"timeout":0,"root-path":""}"#;
            let server = format!(r#""httpserver":{{"default":{{"address":{address},"tls":"","timeout":20}}}}"#);
            envelope.after(
                "main config returned",
                &format!(r#"{general},"logging":{{{logging},"level":{level}}},{zookeeper},{server}"#),
            )
        }
        ["v3", "config", kind @ ("cluster" | "consumer" | "storage" | "evaluator" | "notifier")] => {
            let modules = match kind {
                "cluster" | "consumer" => clusters(),
                _ => json_strings((kind != "notifier" || console.settings.webhook.is_some()).then_some("default")),
            };
            envelope.after("module list returned", &format!(r#""coordinator":"{kind}","modules":{modules}"#))
        }
        ["v3", "config", kind @ ("consumer" | "storage" | "evaluator" | "notifier"), name] => {
            match module(console, kind, name) {
                Some(fields) => envelope.module(kind, &fields),
                None => envelope.error(404, &format!("{kind} module not found")),
            }
        }
        _ => unknown(),
    }
}

fn unknown() -> Response {
    Response::new(404, TEXT, "{\"error\":true,\"message\":\"invalid request type\",\"result\":{}}\n")
}

const PROFILE: &str =
    r#""client-profile":{"name":"","client-id":"ringlog-watcher","kafka-version":"","tls":null,"sasl":null}"#;

fn servers(watch: &Arc<Watch>) -> String {
    match &watch.client {
        Some(client) => json_strings(client.bootstrap.iter().map(ToString::to_string)),
        None => {
            json_strings(watch.view().iter().flat_map(|view| &view.cluster.brokers).map(|it| it.address.to_string()))
        }
    }
}

fn module(console: &Console, kind: &str, name: &str) -> Option<String> {
    let (judging, all) = (console.settings.judging, r#""group-allowlist":"""#);
    Some(match (kind, name) {
        ("consumer", _) => format!(
            r#""class-name":"kafka","cluster":{},"servers":{},{all},"zookeeper-path":"","zookeeper-timeout":0,{PROFILE},"offsets-topic":"__consumer_offsets","start-latest":false"#,
            json_string(name),
            servers(console.watches.iter().find(|it| it.name == name)?)
        ),
        ("storage", "default") => format!(
            r#""class-name":"inmemory","intervals":{},"min-distance":{},{all},"expire-group":{EXPIRE_GROUP_S}"#,
            judging.intervals,
            judging.min_distance_ms / 1000
        ),
        ("evaluator", "default") => r#""class-name":"caching","expire-cache":1"#.to_owned(),
        // The URL is omitted, because it may contain a secret.
        ("notifier", "default") if console.settings.webhook.is_some() => format!(
            r#""class-name":"http",{all},"interval":1,"threshold":2,"timeout":10,"keepalive":0,"url-open":"","url-close":"","method-open":"POST","method-close":"POST","template-open":"","template-close":"","extra":{{}},"send-close":true"#
        ),
        _ => return None,
    })
}

fn set_level(console: &Console, envelope: ResponseEnvelope<'_>) -> Response {
    let Ok(document) = envelope.0.document() else {
        return envelope.error(400, "could not decode message body");
    };
    let level = match document["level"].as_str().unwrap_or_default().to_ascii_lowercase().as_str() {
        "debug" | "trace" => "debug",
        "info" => "info",
        "warn" | "warning" => "warn",
        "error" => "error",
        "fatal" => "fatal",
        _ => return envelope.error(404, "unknown log level"),
    };
    console.node.log_level(Some(level));
    envelope.with(200, "set log level", "")
}

fn cluster_route(
    console: &Console,
    envelope: ResponseEnvelope<'_>,
    cluster: &str,
    view: Option<&View>,
    path: &[&str],
) -> Response {
    let group = |name: &str| view?.groups.get(name);
    let respond = |message: &str, key: &str, value: Option<String>, missing: &str| match value {
        Some(value) => envelope.with(200, message, &format!(r#""{key}":{value},"#)),
        None => envelope.error(404, &format!("{missing} not found")),
    };
    match *path {
        ["topic"] => {
            let topics = view.map(|it| json_strings(it.cluster.topics.iter().map(|it| &it.name)));
            respond("topic list returned", "topics", topics, "cluster")
        }
        ["topic", name] => {
            let ends = |all: &[Option<(i64, i64)>]| json_array(all.iter().flatten().map(|(_, end)| end.to_string()));
            let offsets = view.and_then(|it| it.offsets_of(name)).map(ends);
            respond("topic offsets returned", "offsets", offsets, "cluster or topic")
        }
        ["topic", name, "consumers"] => {
            let readers = |view: &View| {
                json_strings(
                    view.groups.iter().filter(|(_, it)| it.rows.iter().any(|row| *row.topic == *name)).map(|it| it.0),
                )
            };
            respond("consumers of topic returned", "consumers", view.map(readers), "cluster")
        }
        ["consumer"] => {
            respond("consumer list returned", "consumers", view.map(|it| json_strings(it.groups.keys())), "cluster")
        }
        ["consumer", name] => {
            let topics = view.zip(group(name)).map(|(view, it)| detail(view, it, console.settings.judging.intervals));
            respond("consumer detail returned", "topics", topics, "cluster or consumer")
        }
        ["consumer", name, which @ ("status" | "lag")] => {
            let status = status(cluster, name, view.zip(group(name)), which == "lag");
            let code = if group(name).is_some() { 200 } else { 404 };
            envelope.with(code, "consumer status returned", &format!(r#""status":{status},"#))
        }
        _ => unknown(),
    }
}

/// Every partition of the topic of `rows`, with its row if the group has committed an offset for it.
fn topic_partitions<'a>(view: &'a View, rows: &'a [Row]) -> impl Iterator<Item = (i32, Option<&'a Row>)> {
    let count = view.offsets_of(&rows[0].topic).map_or(0, <[_]>::len) as i32;
    (0..count).map(|at| (at, rows.binary_search_by_key(&at, |row| row.partition).ok().map(|found| &rows[found])))
}

fn detail(view: &View, group: &Group, slots: usize) -> String {
    let partition = |(_, row): (i32, Option<&Row>)| {
        let commits = row.map_or(&[][..], |row| row.window.commits());
        let unused = std::iter::repeat_n(None, if row.is_some() { slots - commits.len() } else { 0 });
        let offsets = json_array(unused.chain(commits.iter().map(Some)).map(commit));
        format!(r#"{{"offsets":{offsets},{},"current-lag":{}}}"#, owner(row), row.map_or(0, |row| row.lag))
    };
    let topics = group.by_topic().map(|rows| {
        format!("{}:{}", json_string(&rows[0].topic), json_array(topic_partitions(view, rows).map(partition)))
    });
    format!("{{{}}}", Vec::from_iter(topics).join(","))
}

fn status(cluster: &str, name: &str, found: Option<(&View, &Group)>, shows_all: bool) -> String {
    let head = format!(r#""cluster":{},"group":{}"#, json_string(cluster), json_string(name));
    let Some((view, group)) = found else {
        return format!(
            r#"{{{head},"status":"NOTFOUND","complete":1,"partitions":[],"partition_count":0,"maxlag":null,"totallag":0}}"#
        );
    };
    let all = Vec::from_iter(
        group.by_topic().flat_map(|rows| topic_partitions(view, rows).map(|(at, row)| (&*rows[0].topic, at, row))),
    );
    let status_of = |row: Option<&Row>| row.map_or(Status::Ok, |row| row.verdict.status);
    let partition = |&(topic, at, row): &(&str, i32, Option<&Row>)| {
        let commits = row.map_or(&[][..], |row| row.window.commits());
        let (lag, complete) = row.map_or((0, 0.0), |row| (row.lag, row.verdict.complete));
        let (topic, owner, status, start, end) =
            (json_string(topic), owner(row), status_of(row), commit(commits.first()), commit(commits.last()));
        format!(
            r#"{{"topic":{topic},"partition":{at},{owner},"status":"{status}","start":{start},"end":{end},"current_lag":{lag},"complete":{complete}}}"#
        )
    };
    let partitions = json_array(all.iter().filter(|it| shows_all || status_of(it.2) > Status::Ok).map(partition));
    let max_lag = all.iter().rev().max_by_key(|it| it.2.map_or(0, |row| row.lag)).map_or("null".to_owned(), partition);
    let complete = group.rows.iter().filter(|row| row.is_complete()).count() as f32 / all.len().max(1) as f32;
    let (status, count, lag) = (group.status, all.len(), group.lag());
    format!(
        r#"{{{head},"status":"{status}","complete":{complete},"partitions":{partitions},"partition_count":{count},"maxlag":{max_lag},"totallag":{lag}}}"#
    )
}

fn commit(commit: Option<&Commit>) -> String {
    let Some(Commit { offset, timestamp_ms, lag }) = commit else { return "null".to_owned() };
    let (second, lag) = (timestamp_ms / 1000 * 1000, lag.map_or("null".to_owned(), |it| it.to_string()));
    format!(r#"{{"offset":{offset},"timestamp":{timestamp_ms},"observedAt":{second},"lag":{lag}}}"#)
}

fn owner(row: Option<&Row>) -> String {
    let (host, client) = row.and_then(|row| row.owner.as_deref()).map_or(("", ""), |(host, client)| (host, client));
    format!(r#""owner":{},"client_id":{}"#, json_string(host), json_string(client))
}

fn json_string(text: &str) -> String {
    let escaped = |c: char| {
        if matches!(c, '<' | '>' | '&' | '\u{2028}' | '\u{2029}') { format!("\\u{:04x}", c as u32) } else { c.into() }
    };
    serde_json::Value::from(text).to_string().chars().map(escaped).collect()
}

fn json_strings(all: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    json_array(all.into_iter().map(|it| json_string(it.as_ref())))
}

fn json_array(items: impl Iterator<Item = String>) -> String {
    format!("[{}]", Vec::from_iter(items).join(","))
}

/// The JSON envelope of every response.
#[derive(Clone, Copy)]
struct ResponseEnvelope<'a>(&'a Request);

impl ResponseEnvelope<'_> {
    fn request(self) -> String {
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        format!(r#""request":{{"url":{},"host":{}}}"#, json_string(&decoded(&self.0.path)), json_string(host.trim()))
    }

    /// Puts `fields`, which must end with a comma, before the `request` object.
    fn with(self, status: u16, message: &str, fields: &str) -> Response {
        Response::new(status, JSON, format!(r#"{{"error":false,"message":"{message}",{fields}{}}}"#, self.request()))
    }

    fn after(self, message: &str, fields: &str) -> Response {
        Response::new(200, JSON, format!(r#"{{"error":false,"message":"{message}",{},{fields}}}"#, self.request()))
    }

    fn module(self, kind: &str, fields: &str) -> Response {
        self.with(200, &format!("{kind} module detail returned"), &format!(r#""module":{{{fields}}},"#))
    }

    fn error(self, status: u16, message: &str) -> Response {
        Response::new(
            status,
            JSON,
            format!(r#"{{"error":true,"message":{},{}}}"#, json_string(message), self.request()),
        )
    }
}
