//! Tests that a build for another system than Linux ends with one message, that of `engine/build.rs`.

use serde_json::Value;
use std::process::Command;

/// Crates that do not compile on other systems.
const LINUX_ONLY: [&str; 5] = ["io-uring", "tokio-uring", "glommio", "seccompiler", "fuser"];

fn stdout(command: &mut Command) -> String {
    let output = command.current_dir(crate::root()).output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_build_script_points_to_the_container_image() {
    let directory = tempfile::tempdir().unwrap();
    let script = directory.path().join("build");
    stdout(Command::new("rustc").args(["--edition", "2024", "engine/build.rs", "-o"]).arg(&script));
    let errors = |system: &str| -> Vec<String> {
        let output = stdout(Command::new(&script).env("CARGO_CFG_TARGET_OS", system));
        output.lines().filter_map(|line| line.strip_prefix("cargo::error=")).map(str::to_owned).collect()
    };

    assert_eq!(errors("linux"), [""; 0]);
    for system in ["macos", "windows"] {
        let [error] = &errors(system)[..] else { panic!("not one error for {system}") };
        assert!(error.contains(system) && error.contains("container image"), "{error}");
    }
}

#[test]
fn no_linux_only_crate_is_compiled_elsewhere() {
    let metadata =
        stdout(Command::new(env!("CARGO")).args(["metadata", "--no-deps", "--offline", "--format-version=1"]));
    let metadata: Value = serde_json::from_str(&metadata).unwrap();

    let mut seen = 0;
    for package in metadata["packages"].as_array().unwrap() {
        let dependencies = package["dependencies"].as_array().unwrap();
        for dependency in dependencies.iter().filter(|it| LINUX_ONLY.iter().any(|name| it["name"] == *name)) {
            assert_eq!(
                dependency["target"], r#"cfg(target_os = "linux")"#,
                "{}: {}",
                package["name"], dependency["name"]
            );
            seen += 1;
        }
    }
    assert!(seen >= LINUX_ONLY.len());
}
