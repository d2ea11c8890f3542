//! The routes of `metrics.listener`. They are read-only, and expose no records.

use crate::exposition::Exposition;
use crate::http::{Request, Response, TEXT};
use crate::{Console, Health, burrow, families};
use std::sync::Arc;

/// The valid values of `/metrics?families=`.
const FAMILIES: [&str; 6] = ["ringlog", "jmx", "clients", "groups", "kafka_exporter", "burrow"];

pub(crate) fn respond(console: &Arc<Console>, request: &Request) -> Response {
    let is_browser = request.header("user-agent").is_some_and(|it| it.starts_with("Mozilla/"));
    if request.local.ip().is_loopback() && is_browser && !request.is_for_localhost() {
        return Response::new(403, TEXT, "browsers must address this port as localhost or 127.0.0.1\n");
    } else if !request.is_reading() {
        return Response::new(405, TEXT, "metrics.listener is read-only; use admin.listener\n");
    }
    read(console, request)
}

/// Responds to a GET request.
pub(crate) fn read(console: &Arc<Console>, request: &Request) -> Response {
    let text = |is_healthy, text: &str| Response::new(if is_healthy { 200 } else { 503 }, TEXT, text.to_owned());
    match request.path.as_str() {
        "/livez" | "/readyz" | "/readyz/in-sync" | "/readyz/writable" => match console.node.health() {
            Health::Ready if request.path == "/readyz/in-sync" && !console.node.has_caught_up() => {
                text(false, "catching up: a replica has not joined its ISR yet\n")
            }
            Health::Ready => match console.node.warning().filter(|_| request.path != "/livez") {
                // `/readyz` must pass, or Kubernetes would cut off the consumers, and the operator who has to free
                // space.
                Some(warning) if request.path == "/readyz/writable" => text(false, &format!("{warning}\n")),
                Some(warning) => text(true, &format!("ok\nwarning: {warning}\n")),
                None => text(true, "ok\n"),
            },
            Health::Unready(why) => text(request.path == "/livez", &format!("{why}\n")),
            Health::Stuck => text(false, "a shard does not answer\n"),
        },
        "/burrow/admin" => text(true, "GOOD"),
        "/burrow/admin/ready" if console.node.health() == Health::Ready => text(true, "READY"),
        "/burrow/admin/ready" => text(false, "STARTING"),
        "/metrics" => metrics(console, request),
        "/" => text(true, "Ringlog: /metrics /livez /readyz /v3/kafka\n"),
        _ => burrow::respond(console, request),
    }
}

fn metrics(console: &Arc<Console>, request: &Request) -> Response {
    let requested = request.parameter("families").unwrap_or_else(|| FAMILIES.join(","));
    if let Some(unknown) = requested.split(',').find(|name| !FAMILIES.contains(name)) {
        return Response::new(
            400,
            TEXT,
            format!("unknown metric family `{unknown}`; expected any of {}\n", FAMILIES.join(",")),
        );
    }
    let [ours, jmx, clients, groups, exporter, burrow] = FAMILIES.map(|name| requested.split(',').any(|it| it == name));
    let console = Arc::clone(console);
    Response::written("text/plain; version=0.0.4; charset=utf-8", move |out| {
        let mut out = Exposition::new(out);
        if ours || jmx {
            console.node.expose(ours, jmx, &mut out);
        }
        if clients {
            console.telemetry.expose(&mut out);
        }
        if (groups || exporter || burrow) && console.node.ways().is_some() {
            console.watches.iter().for_each(crate::Watch::begin);
            let views = Vec::from_iter(console.watches.iter().map(|watch| (watch.name.as_str(), watch.view())));
            if groups {
                families::write_ringlog(&views, &mut out);
            }
            if let Some(view) = views[0].1.as_ref().filter(|_| exporter) {
                families::write_kafka_exporter(view, &mut out);
            }
            if burrow {
                families::write_burrow(&views, &mut out);
            }
        }
        out.finish()
    })
}
