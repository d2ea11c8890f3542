//! Stops a build for another system than Linux. A build script runs before the long compilations, and prints one message.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");

    let system = std::env::var("CARGO_CFG_TARGET_OS").unwrap_or_default();
    if system != "linux" {
        println!(
            "cargo::error=Ringlog runs only on Linux, and this build is for {system}. Run its container image with \
             Docker or Podman instead: see docs/deployment.md"
        );
    }
}
