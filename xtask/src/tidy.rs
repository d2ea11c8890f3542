//! Rules about the text of our sources that no compiler checks.

mod compat;
mod deviations;

use std::fs;
use std::path::{Path, PathBuf};

/// Checks that every Rust file starts with `//!`, has no markers of unfinished work, and uses unsafe only where
/// allowed.
pub(crate) fn check(root: &Path) -> Result<(), String> {
    let mut problems = deviations::check(root)?;
    for file in sources(root) {
        let text = fs::read_to_string(&file).map_err(|error| format!("{}: {error}", file.display()))?;
        let name = file.strip_prefix(root).unwrap_or(&file).display().to_string();
        if !text.starts_with("//!") && !text.starts_with("// @generated") {
            problems
                .push(format!("{name}: starts without `//!`: say what is here, and what is deliberately elsewhere"));
        }
        problems.extend(compat::violations(&name, &text));
        for (number, line) in text.lines().enumerate() {
            if line.split(|c: char| !c.is_alphanumeric()).any(|word| LATER.contains(&word))
                && !name.starts_with("xtask/")
            {
                problems.push(format!("{name}:{}: leaves something for later; do it, or file an issue", number + 1));
            }
            if name.starts_with("node/src/")
                && !name.starts_with(TRANSPORTS_NAMED_IN)
                && (line.contains("transport_tcp") || line.contains("transport_quic"))
            {
                problems
                    .push(format!("{name}:{}: names a transport's crate outside {TRANSPORTS_NAMED_IN}", number + 1));
            }
            if line.contains(UNSAFE)
                && !line.trim_start().starts_with("//")
                && !UNSAFE_LIVES_IN.iter().any(|p| name.starts_with(p))
            {
                problems.push(format!("{name}:{}: unsafe outside {UNSAFE_LIVES_IN:?}", number + 1));
            }
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(format!("tidy: {}", problems.join("\ntidy: "))) }
}

/// The one place where `node` sets up the built-in transports.
const TRANSPORTS_NAMED_IN: &str = "node/src/transports/";

const LATER: &[&str] = &["TODO", "FIXME", "XXX"];
const UNSAFE: &str = "unsafe {";

/// The drivers, the buffer type, the mailbox; and outside the engine only what has no shard: boot and signals, GSSAPI, the
/// counting allocators of tests, the rigs' power cuts, and the devices of the bench's emulated WAN link.
const UNSAFE_LIVES_IN: &[&str] = &[
    "engine/src/io/",
    "engine/src/mem/",
    "engine/src/mailbox/",
    "engine/src/shard/",
    "engine/tests/",
    "kafka/protocol/tests/",
    "kafka/security/src/kerberos/library.rs",
    "schema-registry/registry/src/tests/counting.rs",
    "testing/skips/src/probes.rs",
    "node/src/sys.rs",
    "node/tests/",
    "testing/loopdisk/src/sys.rs",
    "testing/rigs/src/sys.rs",
    "testing/sim/tests/seeds/counting.rs",
    "bench/src/wan/line.rs",
    "testing/fuzz/",
    "loom-tests/",
    "xtask/",
];

/// All Rust files below `root`, without build output.
pub(crate) fn sources(root: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut dirs = vec![root.to_path_buf()];
    while let Some(dir) = dirs.pop() {
        let Ok(entries) = fs::read_dir(&dir) else { continue };
        for entry in entries.flatten() {
            let path = entry.path();
            let name = entry.file_name();
            let name = name.to_string_lossy();
            if path.is_dir() && !name.starts_with('.') && name != "target" && name != "node_modules" {
                dirs.push(path);
            } else if name.ends_with(".rs") {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}
