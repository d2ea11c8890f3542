//! `ringlog install-links DIR`: creates a symlink to the binary for each Kafka tool. Names with the `.sh` suffix get a
//! wrapper script instead, because users type `sh bin/kafka-topics.sh`. The command writes only to `DIR`, and replaces
//! only files that it created.

use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::{applet, elsewhere};
use clap::Args;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// `ringlog install-links`.
#[derive(Clone, Debug, Args)]
pub struct InstallLinksArgs {
    /// Target directory; created if missing.
    dir: PathBuf,
    /// Links with Kafka's .sh suffix: kafka-topics.sh.
    #[arg(long)]
    sh: bool,
    /// Also link the tools that Ringlog does not include; these only report whether Kafka's own tool works.
    #[arg(long)]
    all: bool,
}

/// Creates the links. `whole` is the definition of the whole command line, which only the binary has.
pub fn run(args: &InstallLinksArgs, whole: &clap::Command, io: &mut Io<'_>) -> Outcome {
    let program =
        std::env::current_exe().map_err(|error| Failure::failed(format!("cannot locate this executable: {error}")))?;
    let suffix = if args.sh { ".sh" } else { "" };
    let served = whole.get_subcommands().map(clap::Command::get_name).filter(|name| applet::is_kafka_tool(name));
    let mut names: Vec<String> = served.map(|name| format!("{name}{suffix}")).collect();
    if args.all {
        names.extend(elsewhere::names().map(|name| format!("{name}{suffix}")));
    }
    install(&program, &args.dir, &names, io)
}

/// The header that identifies a generated script.
const SCRIPT_HEADER: &str = "#!/bin/sh\n# Made by `ringlog install-links`.\n";
/// The environment variable in which a script passes its own path to the binary. `kafka-server-start.sh -daemon` logs
/// beside the script's directory, as in Kafka.
pub const SCRIPT_VARIABLE: &str = "RINGLOG_SCRIPT";
/// The scripts that set [`SCRIPT_VARIABLE`].
const PATH_EXPORTING_SCRIPTS: [&str; 3] = ["kafka-server-start", "zookeeper-server-start", "zkServer"];

/// The wrapper script for a name that ends in `.sh`. Returns `None` for other names, which get a symlink.
fn script(program: &Path, name: &str) -> Option<String> {
    let tool = name.strip_suffix(".sh")?;
    let program = program.display().to_string().replace('\'', r"'\''");
    let export = if PATH_EXPORTING_SCRIPTS.contains(&tool) {
        format!("export {SCRIPT_VARIABLE}=\"$0\"\n")
    } else {
        String::new()
    };
    Some(format!("{SCRIPT_HEADER}{export}exec '{program}' {tool} \"$@\"\n"))
}

fn write(script: &str, path: &Path) -> std::io::Result<()> {
    fs::write(path, script)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o755))
}

fn install(program: &Path, dir: &Path, names: &[String], io: &mut Io<'_>) -> Outcome {
    fs::create_dir_all(dir).map_err(|error| Failure::failed(format!("{}: {error}", dir.display())))?;
    // Check every path before creating any, so that a refusal leaves no partial installation.
    let states: Vec<State> = names.iter().map(|name| state(program, dir, name)).collect();
    let conflicts: Vec<String> = names
        .iter()
        .zip(&states)
        .filter(|(_, state)| **state == State::Foreign)
        .map(|(name, _)| dir.join(name).display().to_string())
        .collect();
    if !conflicts.is_empty() {
        let message = format!("not created by ringlog, so left unchanged: {}", conflicts.join(", "));
        return Err(Failure::failed(message).hint("nothing was linked; choose another directory, or move these away"));
    }
    for (name, state) in names.iter().zip(states) {
        let link = dir.join(name);
        if state == State::Stale {
            fs::remove_file(&link).map_err(|error| Failure::failed(format!("{}: {error}", link.display())))?;
        }
        if state != State::Current {
            let created = match script(program, name) {
                Some(script) => write(&script, &link),
                None => std::os::unix::fs::symlink(program, &link),
            };
            created.map_err(|error| Failure::failed(format!("{}: {error}", link.display())))?;
        }
        writeln!(io.out, "{}", link.display())?;
    }
    Ok(())
}

/// What exists at the path of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Nothing.
    Missing,
    /// Exactly the link or script that would be created.
    Current,
    /// A leftover of an earlier installation: another link to a binary with our file name, or another generated script.
    Stale,
    /// Anything else.
    Foreign,
}

fn state(program: &Path, dir: &Path, name: &str) -> State {
    let (link, script) = (dir.join(name), script(program, name));
    match fs::read_link(&link) {
        Ok(target) if target == program && script.is_none() => State::Current,
        Ok(target) if target.file_name() == program.file_name() => State::Stale,
        Ok(_) => State::Foreign,
        Err(error) if error.kind() == ErrorKind::NotFound => State::Missing,
        Err(_) => match fs::read_to_string(&link) {
            Ok(text) if Some(&text) == script.as_ref() => State::Current,
            Ok(text) if text.starts_with(SCRIPT_HEADER) => State::Stale,
            _ => State::Foreign,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn installed(program: &Path, dir: &Path) -> Result<String, Failure> {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let names = ["kafka-topics".to_owned(), "kafka-configs".to_owned()];
        install(program, dir, &names, &mut Io::unwatched(&mut out, &mut err))?;
        Ok(String::from_utf8(out).unwrap())
    }

    #[test]
    fn installing_is_idempotent_and_follows_a_moved_binary() {
        let temp = tempfile::tempdir().unwrap();
        let (dir, program) = (temp.path().join("bin"), temp.path().join("ringlog"));
        let text = installed(&program, &dir).unwrap();
        assert_eq!(text.lines().count(), 2);
        assert_eq!(fs::read_link(dir.join("kafka-topics")).unwrap(), program);
        assert_eq!(installed(&program, &dir).unwrap(), text);
        let moved = temp.path().join("elsewhere").join("ringlog");
        installed(&moved, &dir).unwrap();
        assert_eq!(fs::read_link(dir.join("kafka-topics")).unwrap(), moved);
    }

    #[test]
    fn names_with_the_sh_suffix_are_scripts() {
        let temp = tempfile::tempdir().unwrap();
        let (dir, names) = (temp.path(), ["kafka-topics.sh".to_owned()]);
        let program = dir.join("it's a program");
        write("#!/bin/sh\necho \"$@\"\n", &program).unwrap();
        let run_install = || install(&program, dir, &names, &mut Io::unwatched(&mut Vec::new(), &mut Vec::new()));
        // The first release created a symlink here.
        std::os::unix::fs::symlink(&program, dir.join(&names[0])).unwrap();
        for _ in 0..2 {
            run_install().unwrap();
            let output =
                std::process::Command::new("sh").arg(dir.join(&names[0])).args(["--topic", "a b"]).output().unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout), "kafka-topics --topic a b\n");
        }
        fs::write(dir.join(&names[0]), "#!/bin/sh\n# Kafka's own\n").unwrap();
        run_install().unwrap_err();
    }

    #[test]
    fn a_foreign_file_is_not_replaced() {
        let temp = tempfile::tempdir().unwrap();
        let (dir, program) = (temp.path(), temp.path().join("ringlog"));
        fs::write(dir.join("kafka-configs"), "Kafka's own").unwrap();
        let failure = installed(&program, dir).unwrap_err();
        assert!(failure.message.contains("kafka-configs"), "{}", failure.message);
        assert_eq!(fs::read_to_string(dir.join("kafka-configs")).unwrap(), "Kafka's own");
        assert!(!dir.join("kafka-topics").exists(), "nothing is linked after a refusal");
    }

    #[test]
    fn a_link_to_another_program_stays() {
        let temp = tempfile::tempdir().unwrap();
        let other = temp.path().join("kafka-run-class.sh");
        std::os::unix::fs::symlink(&other, temp.path().join("kafka-topics")).unwrap();
        installed(&temp.path().join("ringlog"), temp.path()).unwrap_err();
        assert_eq!(fs::read_link(temp.path().join("kafka-topics")).unwrap(), other);
    }
}
