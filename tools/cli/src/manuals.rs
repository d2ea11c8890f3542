//! `ringlog manuals DIR`: generates a man page for the binary and for each command from their help. Packages ship them.

use crate::failure::{Failure, Outcome};
use crate::io::Io;
use clap::{Args, Command};
use std::path::PathBuf;

/// `ringlog manuals`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  ringlog manuals ~/.local/share/man/man1
  man ringlog-topics")]
pub struct ManualsArgs {
    /// Output directory; created if missing.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
}

/// Writes the pages. `program` is the definition of the whole command line, which only the binary has.
pub fn run(args: &ManualsArgs, program: Command, io: &mut Io<'_>) -> Outcome {
    let dir = args.dir.display();
    let written = std::fs::create_dir_all(&args.dir).and_then(|()| clap_mangen::generate_to(program, &args.dir));
    written.map_err(|error| Failure::failed(format!("{dir}: {error}")))?;
    io.notice(format!("man pages are in {dir}"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_a_page() {
        let temp = tempfile::tempdir().unwrap();
        let args = ManualsArgs { dir: temp.path().join("man1") };
        let topics = Command::new("topics").about("List topics").subcommand(Command::new("list"));
        let program = Command::new("ringlog").subcommand(topics);
        run(&args, program, &mut Io::unwatched(&mut Vec::new(), &mut Vec::new())).unwrap();
        let page = |name: &str| std::fs::read_to_string(args.dir.join(name)).unwrap();
        assert!(page("ringlog.1").contains("ringlog\\-topics(1)"));
        assert!(page("ringlog-topics.1").contains("List topics"));
        assert!(page("ringlog-topics-list.1").contains("ringlog topics list"));
    }
}
