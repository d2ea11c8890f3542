//! `cargo xtask test`: every test there is, in parts that run beside each other. What a part builds is in the folder and the profile
//! of all others (`cargo.rs`).

use crate::cargo::{CI, binaries};
use crate::check::run;
use crate::parts::{self, Part, Spare, Work};
use crate::{check, clients, fuzz, models, packages, programs, rigs, sanitize, simulate, validate_schema};
use std::path::Path;
use std::time::Duration;

/// In the order in which they begin. The broker comes before all else that computes, because the clients, which mostly wait, take
/// longest.
const PARTS: &[Part] = &[
    Part { name: "install clients", needs: &[], work: Work::Waits, run: clients::install },
    Part { name: "text", needs: &[], work: Work::Waits, run: check::text },
    Part { name: "ruff", needs: &["install clients"], work: Work::Waits, run: clients::lint },
    Part { name: "page", needs: &["install clients"], work: Work::Waits, run: clients::lint_page },
    Part { name: "build broker", needs: &[], work: Work::Computes, run: programs::build_broker },
    Part { name: "clients", needs: &["install clients", "build broker"], work: Work::Serves, run: clients::all },
    Part {
        name: "clients over QUIC",
        needs: &["install clients", "build tests"],
        work: Work::Serves,
        run: clients::over_quic,
    },
    Part {
        name: "schema",
        needs: &["install clients"],
        work: Work::Waits,
        run: |root| validate_schema::run(root, None),
    },
    Part { name: "build tests", needs: &[], work: Work::Computes, run: programs::build },
    Part { name: "tests", needs: &["build tests"], work: Work::Tests, run: programs::run_all },
    Part { name: "rigs", needs: &["build tests"], work: Work::Tests, run: rigs::faults },
    Part {
        name: "rigs' controls",
        needs: &["build tests", "build planted bugs"],
        work: Work::Tests,
        run: rigs::controls,
    },
    Part { name: "fuzz", needs: &["build tests"], work: Work::Fills, run: fuzz::short },
    Part { name: "simulator", needs: &["build tests"], work: Work::Fills, run: simulate::brief },
    Part { name: "clippy", needs: &[], work: Work::Computes, run: |root| check::clippy(root, CI) },
    Part { name: "examples", needs: &[], work: Work::Computes, run: examples },
    Part { name: "loom", needs: &[], work: Work::Computes, run: models::loom },
    Part { name: "shuttle", needs: &[], work: Work::Computes, run: |root| models::shuttle(root, Some("500")) },
    Part { name: "address sanitizer", needs: &[], work: Work::Computes, run: sanitize::address },
    Part { name: "build planted bugs", needs: &[], work: Work::Computes, run: rigs::build_planted },
    Part { name: "packages", needs: &["build tests"], work: Work::Computes, run: packages::install_and_use },
];

/// The whole run is to end within half an hour. Each of these builds our crates once more, for minutes, to check what seldom changes.
const SPARE: Spare = Spare {
    names: &["shuttle", "address sanitizer", "build planted bugs", "packages"],
    after: Duration::from_secs(26 * 60),
};

/// Runs the named parts and what they need, however long that takes; or all.
pub(crate) fn test(root: &Path, names: &[&str]) -> Result<(), String> {
    if let Some(name) = names.iter().find(|name| find(name).is_none()) {
        let known: Vec<_> = PARTS.iter().map(|part| part.name).collect();
        return Err(format!("there is no part `{name}`; there are {}", known.join(", ")));
    }
    let chosen: Vec<&Part> = PARTS.iter().filter(|part| names.is_empty() || is_wanted(part, names)).collect();
    parts::run(root, &chosen, if names.is_empty() { &SPARE } else { &Spare { names: &[], ..SPARE } })
}

/// Whether a part was asked for, or one that was asked for needs it.
fn is_wanted(part: &Part, names: &[&str]) -> bool {
    names.contains(&part.name) || names.iter().filter_map(|name| find(name)).any(|asked| is_wanted(part, asked.needs))
}

fn find(name: &str) -> Option<&'static Part> {
    PARTS.iter().find(|part| part.name == name)
}

/// One part by itself, without what it needs.
pub(crate) fn part(root: &Path, name: &str) -> Result<(), String> {
    find(name).map_or_else(|| Err(format!("there is no part `{name}`")), |part| (part.run)(root))
}

/// The examples in the documentation.
fn examples(root: &Path) -> Result<(), String> {
    run(root, "cargo", &["test", "--quiet", "--workspace", "--profile", CI, "--doc"], &[])
}

/// The programs that "build tests" made.
pub(crate) fn program(root: &Path, name: &str) -> String {
    binaries(root, None, CI).join(name).display().to_string()
}
