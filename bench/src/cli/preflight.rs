//! Checks the host before anything is measured, so that a bad option is not reported minutes later as a broker's
//! failure.

use bench::measure::Context;
use std::path::Path;
use std::process::Command;

pub(super) fn check_host(context: &Context) -> Result<(), String> {
    check_directory(&context.dir)?;
    check_program("taskset", "--version", "util-linux")?;
    context.cpus.broker.iter().try_for_each(|cpu| check_cpu("--broker-cpu", cpu))?;
    context.cpus.load.iter().try_for_each(|cpu| check_cpu("--load-cpu", cpu))
}

pub(super) fn check_program(program: &str, option: &str, package: &str) -> Result<(), String> {
    succeeds(program, &[option]).ok_or_else(|| format!("cannot run {program}: install {package}"))
}

fn check_directory(dir: &Path) -> Result<(), String> {
    let failed = |error| format!("--dir {}: {error}; name a writable directory on the disk to measure", dir.display());
    tempfile::tempfile_in(dir).map(drop).map_err(failed)
}

fn check_cpu(option: &str, cpu: usize) -> Result<(), String> {
    succeeds("taskset", &["-c", &cpu.to_string(), "true"])
        .ok_or_else(|| format!("{option} {cpu}: that CPU is not available; `taskset -cp $$` lists those that are"))
}

fn succeeds(program: &str, arguments: &[&str]) -> Option<()> {
    Command::new(program).args(arguments).output().ok()?.status.success().then_some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_the_option_or_the_package() {
        let parent = tempfile::tempdir().unwrap();
        assert_eq!(check_directory(parent.path()), Ok(()));
        assert!(check_directory(&parent.path().join("typo")).unwrap_err().starts_with("--dir "));
        assert!(check_cpu("--load-cpu", 99_999).unwrap_err().starts_with("--load-cpu 99999"));
        assert!(check_program("no-such-program", "-v", "a JDK").unwrap_err().ends_with("install a JDK"));
    }
}
