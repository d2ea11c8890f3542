//! The project's own commands: `cargo xtask <command>`.
//!
//! Only the table of commands is here; each command has a file of its own.

mod advisories;
mod agreement;
mod api_compat;
mod arm64;
mod bench;
mod cargo;
mod check;
mod clients;
mod codegen;
mod codegen_frozen;
mod codegen_keys;
mod codegen_model;
mod codegen_parse;
mod codegen_responses;
mod codegen_rust;
mod codegen_samples;
mod codegen_shapes;
mod containers;
mod fuzz;
mod hostile;
mod kafka_tests;
mod layering;
mod models;
#[cfg(test)]
mod other_systems;
mod packages;
mod programs;
mod release;
mod rigs;
mod sanitize;
mod simulate;
mod test;
mod tidy;
mod validate_schema;
mod validate_schema_jar;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

const USAGE: &str = "usage: cargo xtask <command>
  check                         format, text rules, layers, generated code, clippy, Rust tests, loom models, shuttle; changes nothing
  quick                         check for the edit loop: of the tests only the unit tests of the crates that are being edited
  fix                           write what check would complain about: generated code, the tables of settings in docs/, format
  test [PART…]                  the quick tier, as in CI, or the named parts; installs real clients into .cache/ first
  test --after-cargo-test       the quick tier without what `cargo test --workspace` has run; .ci/run calls both
  test --full [--resume]        the full tier, on the installed binary; --resume leaves out parts that passed; --list names the parts
  kafka-tests [CLASS…]          Apache Kafka's own integration tests against Ringlog; see testing/kafka-tests/README.md
  clients [PYTEST ARGS]         only the client suite, e.g. `clients -k groups`, `clients --against kafka`
  containers BINARY [docker|kubernetes] [PYTEST ARGS]  an image of this binary on real engines, in a virtual machine; needs root
  deb                           build the Debian package into target/debian
  release [OPTIONS]             build the tarball, Debian package, image and chart into target/release-artifacts; --help lists the options
  install                       install the clients and Kafka into .cache/
  install-peers                 build NATS JetStream's server into .cache/bin, for the comparison; needs Go
  bench-regress [--save] [PERCENT]  criterion's benches of the hot path: save them as the baseline, or fail if one is more than PERCENT slower (15)
  loom                          only the models of the lock-free parts
  shuttle [RUNS]                whole shards under random schedules, RUNS per test
  sanitize [address|thread]     buffers, mailboxes and drivers under the address and the thread sanitizer
  miri                          buffers and mailboxes under miri; needs a nightly toolchain with it
  fuzz SECONDS                  every fuzz target for that long
  agreement SEEDS [FIRST]       power cuts after every operation on the simulated disk and on real ones; needs root
  sim MINUTES                   simulated clusters on all cores for MINUTES
  planted [NAME] [ARGS]         plants each known bug in turn and shows that the simulator catches it
  rigs short|long               kill -9 and power cuts on real file systems, negative controls included; cuts need root
  hostile                       10,000 hostile connections, floods, bombs, readers that read nothing: the long tests and their figures
  fuzz-long INPUTS [--seed N]   every fuzz target in equal time slices, for INPUTS inputs in total
  codegen [--check]             write kafka/protocol/src/messages from kafka/protocol/schema; --check: only say whether it is stale
  validate-schema [--jar PATH]  compare kafka/protocol/schema with the definitions inside Kafka's own jars";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let result = match args.as_slice() {
        ["check"] => check::check(&root()),
        ["fix"] => check::fix(&root()).and_then(|()| check::write_settings_page(&root())),
        ["quick"] => check::quick(&root()),
        ["test", parts @ ..] => test::test(&root(), parts),
        // What `test` starts for each part.
        ["part", name] => test::part(&root(), name),
        ["clients", rest @ ..] => clients::clients(&root(), rest),
        ["kafka-tests", rest @ ..] => clients::kafka_tests(&root(), rest),
        ["containers", binary, rest @ ..] => containers::check_binary(&root(), Path::new(binary), rest),
        ["install"] => clients::install(&root()),
        ["deb"] => packages::deb(&root()),
        ["release", options @ ..] => release::release(&root(), options),
        ["loom"] => models::loom(&root()),
        ["shuttle"] => models::shuttle(&root(), None),
        ["shuttle", runs] => models::shuttle(&root(), Some(runs)),
        ["sanitize"] => sanitize::sanitize(&root(), None),
        ["sanitize", only] => sanitize::sanitize(&root(), Some(only)),
        ["miri"] => sanitize::miri(&root()),
        ["install-peers"] => bench::install_peers(&root()),
        ["bench-regress", "--save"] => bench::regress(&root(), true, 0.0),
        ["bench-regress"] => bench::regress(&root(), false, 15.0),
        ["bench-regress", percent] => percent
            .parse()
            .map_err(|error| format!("{percent}: {error}"))
            .and_then(|p| bench::regress(&root(), false, p)),
        ["agreement", seeds] => agreement::run(&root(), seeds, "0"),
        ["agreement", seeds, first] => agreement::run(&root(), seeds, first),
        ["sim", minutes] => simulate::campaign(&root(), minutes),
        ["planted"] => simulate::planted(&root(), "", &[]),
        ["planted", name, rest @ ..] => simulate::planted(&root(), name, rest),
        ["rigs", "short"] => rigs::short(&root()),
        ["rigs", "long"] => rigs::long(&root()),
        ["hostile"] => hostile::run(&root()),
        ["fuzz", seconds] => fuzz::brief(&root(), seconds),
        ["fuzz-long", executions, rest @ ..] => fuzz::long(&root(), executions, rest),
        ["codegen"] => codegen::write(&root()),
        ["codegen", "--check"] => codegen::check(&root()),
        ["validate-schema"] => validate_schema::run(&root(), None),
        ["validate-schema", "--jar", jar] => validate_schema::run(&root(), Some(Path::new(jar))),
        _ => Err(USAGE.to_owned()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("{reason}");
            ExitCode::FAILURE
        }
    }
}

/// The workspace's root directory.
fn root() -> PathBuf {
    // Checkouts that share a target directory share this binary, so the path compiled into it may be that of another one.
    let from_cargo = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from).filter(|path| path.ends_with("xtask"));
    from_cargo
        .unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into())
        .parent()
        .map_or_else(PathBuf::new, Path::to_path_buf)
}
