//! Checks every Cargo.toml against a table of allowed dependencies, which follows the diagram in docs/architecture.md.

mod broker;
mod engine;
mod node;
mod partition;

use std::fs;
use std::path::Path;

/// Each crate with the workspace crates it may name under `[dependencies]`. Test-only dependencies may also use
/// [`TESTS_MAY`].
const ALLOWED: &[(&str, &[&str])] = &[
    ("marks", &[]),
    ("faultfs", &[]),
    ("loopdisk", &[]),
    ("skips", &[]),
    ("records", &[]),
    ("log-types", &["records"]),
    ("balancer", &[]),
    ("tiering", &["records", "marks"]),
    ("text-file", &[]),
    ("bucket", &["tiering", "text-file"]),
    ("protocol", &["records"]),
    ("security", &["protocol", "text-file"]),
    ("client", &["protocol", "security", "balancer", "text-file"]),
    ("schemas", &[]),
    ("http-server", &["security"]),
    ("registry", &["protocol", "security", "client", "schemas", "http-server"]),
    ("registry-client", &["security", "schemas"]),
    ("cli", &["protocol", "security", "client", "zookeeper", "schemas", "registry-client"]),
    ("engine", &["records", "log-types", "marks"]),
    ("broker", &["log-types", "protocol", "security", "raft", "balancer", "tiering", "marks"]),
    ("raft", &["protocol", "marks"]),
    ("transport", &["engine", "security"]),
    ("transport-tcp", &["engine", "transport", "security"]),
    ("transport-quic", &["engine", "transport", "transport-tcp", "protocol", "security", "marks"]),
    ("transport-unix", &["engine", "transport", "node"]),
    ("gateway", &["protocol", "transport-quic"]),
    ("zookeeper", &["protocol"]),
    ("console", &["protocol", "security", "client", "schemas", "registry-client", "http-server"]),
    ("node-storage", &["protocol", "engine", "broker", "raft", "marks"]),
    ("dump", &["node-storage", "protocol", "cli", "engine"]),
    ("migrate", &["engine", "node-storage", "dump", "protocol", "client", "cli", "broker"]),
    (
        "node",
        &[
            "protocol",
            "security",
            "client",
            "cli",
            "engine",
            "broker",
            "raft",
            "tiering",
            "transport",
            "transport-tcp",
            "transport-quic",
            "gateway",
            "zookeeper",
            "console",
            "migrate",
            "dump",
            "node-storage",
            "bucket",
            "schemas",
            "registry",
            "registry-client",
            "http-server",
            "marks",
        ],
    ),
    (
        "sim",
        &[
            "protocol",
            "security",
            "engine",
            "broker",
            "raft",
            "tiering",
            "transport",
            "transport-tcp",
            "transport-quic",
            "node",
            "marks",
            "requests",
        ],
    ),
    ("requests", &["protocol"]),
    ("rigs", &["loopdisk", "protocol", "requests", "skips"]),
    (
        "bench",
        &["protocol", "security", "client", "gateway", "engine", "requests", "rigs", "transport", "transport-quic"],
    ),
    ("loom-tests", &["engine"]),
    (
        "fuzz",
        &[
            "protocol",
            "security",
            "engine",
            "broker",
            "transport",
            "transport-tcp",
            "transport-quic",
            "gateway",
            "zookeeper",
            "console",
            "schemas",
            "registry",
            "node",
            "requests",
            "sim",
        ],
    ),
    ("xtask", &["skips"]),
];

/// The additional crates that a crate's tests and benches may use.
const TESTS_MAY: &[(&str, &[&str])] = &[
    ("node", &["faultfs", "loopdisk", "requests", "rigs", "skips"]),
    ("broker", &["requests"]),
    ("engine", &["faultfs", "loopdisk", "skips"]),
    ("raft", &["skips"]),
    ("security", &["skips"]),
    ("faultfs", &["skips"]),
    ("loopdisk", &["skips"]),
    ("bench", &["skips"]),
    ("transport-unix", &["protocol", "requests"]),
];

/// Names every dependency that points the wrong way and every crate the table does not know.
pub(crate) fn check(root: &Path) -> Result<(), String> {
    let mut problems = broker::check(root)?;
    problems.extend(partition::check(root)?);
    problems.extend(engine::check(root)?);
    problems.extend(node::check(root)?);
    for member in members(root)? {
        let manifest = read(&root.join(&member).join("Cargo.toml"))?;
        // A package is named after the last component of its directory.
        let member = member.rsplit('/').next().map_or_else(|| member.clone(), str::to_owned);
        let Some(allowed) = row(ALLOWED, &member) else {
            problems.push(format!(
                "{member}/: a crate that xtask/src/layering.rs does not know; add it there and say why in docs/architecture.md"
            ));
            continue;
        };
        for (section, name) in dependencies(&manifest) {
            let is_ours = row(ALLOWED, &name).is_some();
            let tests_may =
                section == "dev-dependencies" && row(TESTS_MAY, &member).is_some_and(|t| t.contains(&name.as_str()));
            // A crate may switch on features of its own for its tests.
            if is_ours && name != member && !allowed.contains(&name.as_str()) && !tests_may {
                problems.push(format!(
                    "{member}/Cargo.toml: [{section}] names `{name}`; {member} may only use {allowed:?}"
                ));
            }
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(format!("layering: {}", problems.join("\nlayering: "))) }
}

fn row(table: &'static [(&str, &[&str])], name: &str) -> Option<&'static [&'static str]> {
    table.iter().find(|(member, _)| *member == name).map(|(_, allowed)| *allowed)
}

fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))
}

/// The workspace's members, from the root manifest.
pub(crate) fn members(root: &Path) -> Result<Vec<String>, String> {
    let manifest = read(&root.join("Cargo.toml"))?;
    let list = manifest.split("members = [").nth(1).and_then(|rest| rest.split(']').next()).unwrap_or_default();
    Ok(list.split(',').map(|m| m.trim().trim_matches('"').to_owned()).filter(|m| !m.is_empty()).collect())
}

/// Every `(section, crate)` of a manifest's dependency tables.
fn dependencies(manifest: &str) -> Vec<(String, String)> {
    let mut section = String::new();
    let mut found = Vec::new();
    for line in manifest.lines() {
        if let Some(name) = line.trim().strip_prefix('[') {
            section = name.trim_end_matches(']').to_owned();
        } else if section.ends_with("dependencies") && line.contains('=') {
            let name = line.split(['.', '=', ' ']).next().unwrap_or_default();
            found.push((section.clone(), name.to_owned()));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_checkout_keeps_its_layers() {
        check(&crate::root()).unwrap();
    }

    #[test]
    fn a_dependency_is_found_in_every_kind_of_table() {
        let manifest = "[dependencies]\nengine.workspace = true\n[dev-dependencies]\nbroker = { path = \"x\" }\n";
        let found = dependencies(manifest);
        assert_eq!(found, [("dependencies".into(), "engine".into()), ("dev-dependencies".into(), "broker".into())]);
    }
}
