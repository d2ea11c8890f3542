//! The order of the node's top-level modules. A module may only name those before it, so the configuration does not
//! depend on the running node, and the running node does not depend on the commands.

use super::broker::{exports, first_segments, words};
use super::read;
use std::collections::BTreeMap;
use std::path::Path;

const SOURCES: &str = "node/src";

/// From the lowest layer up. Modules that are joined by `+` share a layer: the command line's syntax contains every
/// command, and some commands parse the command lines of other processes.
const ORDER: &str = "sys systemd output logging log_throttle machine version failure help start_args budget driver \
    cache_memory counters lifecycle request_kinds disk_reads journal_dirs store mailboxes zero_copy \
    listen zookeeper format_state kafka_bootstrap initial_users initial_topics config \
    security_checks credential_reload kerberos authenticator reconfig shard_settings \
    transports cluster ensemble schema_registry metrics recover shard remote_storage shards \
    banner boot args+commands+scripts entry internal compat";

/// Modules of `transports` that belong to another layer. They lie there because only that directory may name the TCP
/// and QUIC crates.
const IN_TRANSPORTS: [(&str, &str); 3] = [("listen", "listen"), ("quic_tls", "config"), ("adopted", "shard")];

/// Describes every path that points upward, and every module that has no layer.
pub(super) fn check(root: &Path) -> Result<Vec<String>, String> {
    let sources = root.join(SOURCES);
    let lib = read(&sources.join("lib.rs"))?;
    let exports = exports(&lib);

    let mut problems = Vec::new();
    for path in crate::tidy::sources(&sources) {
        let file = path.strip_prefix(&sources).unwrap_or(&path).to_string_lossy();
        if file != "lib.rs" && file != "main.rs" {
            problems.extend(violations(&file, &read(&path)?, &exports));
        }
    }
    problems.sort();
    problems.dedup();
    Ok(problems)
}

fn layer(module: &str) -> Option<usize> {
    ORDER.split(' ').position(|modules| modules.split('+').any(|it| it == module))
}

fn violations(file: &str, text: &str, exports: &BTreeMap<&str, &str>) -> Vec<String> {
    let placed = IN_TRANSPORTS.into_iter().find(|(name, _)| file == format!("transports/{name}.rs"));
    let module = placed.map(|(_, module)| module).or_else(|| words(file).next()).unwrap_or_default();
    if layer(module).is_none() {
        return vec![format!("{SOURCES}/{module}: give this module a layer in xtask/src/layering/node.rs")];
    }
    // Tests may use any layer.
    if file.contains("/tests/") || file.ends_with("tests.rs") {
        return Vec::new();
    }

    let lines = text.lines().take_while(|line| *line != "mod tests {");
    // A module may re-export its old names, but not use them.
    let is_exempt = |line: &str| line.trim_start().starts_with("//") || line.starts_with("pub use crate::compat::");
    let code = lines.filter(|line| !is_exempt(line)).collect::<Vec<_>>().join("\n");
    let depth = file.trim_end_matches("/mod.rs").split('/').count();
    let mut code = code.replace(&"super::".repeat(depth), "crate::");
    if file.starts_with("transports/") {
        code = code.replace("super::", "crate::transports::");
    }
    for (name, owner) in IN_TRANSPORTS {
        code = code.replace(&format!("crate::transports::{name}"), &format!("crate::{owner}"));
    }

    let upward = code.split("crate::").skip(1).flat_map(first_segments).filter_map(|name| {
        let target = layer(name).or_else(|| layer(exports.get(name)?));
        (name == "*" || target > layer(module)).then(|| {
            format!("{SOURCES}/{file}: `crate::{name}` is in a layer above `{module}`; pass in what is needed, or move it down")
        })
    });
    upward.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_upward_paths_are_violations() {
        let exports = exports("\npub use node_storage::{identity};\npub use transports::{endpoints, listen};");
        for (file, text, count) in [
            ("config/load.rs", "use crate::{identity, listen, start_args::StartArgs};", 0),
            ("config/load.rs", "use crate::{args::StartArgs, endpoints};", 2),
            ("config/mod.rs", "pub use crate::transports::quic_tls as tls;", 0),
            ("config/mod.rs", "use super::cluster;", 1),
            ("config/load.rs", "use super::cluster;", 0),
            ("config/tests/mod.rs", "use crate::boot;", 0),
            ("transports/listen.rs", "use crate::config::Config;", 1),
            ("transports/quic_tls.rs", "use super::quic::Quic;", 1),
            ("transports/adopted.rs", "use crate::shard::Shard;", 0),
            ("transports/quic.rs", "use super::adopted::ControllerQuic;", 1),
            ("scripts/stop.rs", "use crate::args::Cli;", 0),
            ("args.rs", "use crate::scripts::Script;", 0),
            ("sys.rs", "use crate::*;", 1),
            ("sys.rs", "/// [`crate::boot`]\nmod tests {\n    use crate::boot;\n}", 0),
            ("sys.rs", "pub use crate::compat::in_sys::*;\nuse crate::compat::in_root::cold;", 1),
            ("unlisted.rs", "", 1),
        ] {
            assert_eq!(violations(file, text, &exports).len(), count, "{file}: {text}");
        }
    }
}
