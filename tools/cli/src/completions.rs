//! `ringlog completions SHELL`: prints a completion script for `ringlog` or a Kafka tool. The script gets its
//! candidates from the binary: see [`complete`](crate::complete).

use crate::applet;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use clap::{Args, Command, ValueEnum};

/// `ringlog completions`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  ringlog completions bash > ~/.local/share/bash-completion/completions/ringlog
  ringlog completions zsh > ~/.zfunc/_ringlog
  ringlog completions fish > ~/.config/fish/completions/ringlog.fish
  ringlog completions bash --tool kafka-topics.sh > ~/.local/share/bash-completion/completions/kafka-topics.sh

Names of topics, groups and settings come from the cluster that the line names, or $KAFKA_BOOTSTRAP_SERVERS, or 127.0.0.1:9092.")]
pub struct CompletionsArgs {
    /// The shell.
    #[arg(value_enum)]
    shell: Shell,
    /// Complete a tool with a Kafka name instead of ringlog, also Kafka's own.
    #[arg(long, value_name = "NAME")]
    tool: Option<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

/// The placeholder for the commands that a script completes.
const COMMANDS: &str = "@COMMANDS@";
/// The placeholder for the binary that supplies the candidates.
const PROGRAM: &str = "@PROGRAM@";
/// The placeholder for the name of the shell function, which must differ between scripts.
const FUNCTION: &str = "@FUNCTION@";

/// Bash also splits words at `=` and `:` and replaces only the last part, so the script strips the earlier parts from
/// each candidate. It also strips quotes, which Bash passes as typed.
const BASH: &str = r#"# Completes @COMMANDS@ with what ringlog says; source this file, or put it where bash-completion looks.
@FUNCTION@() {
    local typed="${COMP_LINE:0:COMP_POINT}" line before
    local -a words files
    read -ra words <<< "$typed"
    [[ "$typed" == *[[:space:]] ]] && words+=("")
    words=("${words[@]//[\"\']/}")
    before="${words[${#words[@]}-1]}"
    before="${before%"$2"}"
    COMPREPLY=()
    while IFS= read -r line; do
        if [[ "$line" == :files ]]; then
            compopt -o filenames
            mapfile -t files < <(compgen -f -- "$2")
            COMPREPLY+=("${files[@]}")
        else
            line="${line%%$'\t'*}"
            COMPREPLY+=("${line#"$before"}")
        fi
    done < <(@PROGRAM@ __complete -- "${words[@]}" 2>/dev/null)
    [[ "${COMPREPLY[*]}" == *= ]] && compopt -o nospace
    return 0
} 2>/dev/null
complete -F @FUNCTION@ @COMMANDS@
"#;

const ZSH: &str = r#"#compdef @COMMANDS@
# Completes @COMMANDS@ with what ringlog says; put this file into a directory of $fpath.
@FUNCTION@() {
    local line word
    local -a known settings
    while IFS= read -r line; do
        word="${line%%$'\t'*}"
        case "$line" in
            :files) _files ;;
            *=) settings+=("$word") ;;
            *$'\t'*) known+=("${word//:/\\:}:${line#*$'\t'}") ;;
            *) known+=("${word//:/\\:}") ;;
        esac
    done < <(@PROGRAM@ __complete -- "${(@)words[1,CURRENT]}" 2>/dev/null)
    (( ${#settings} )) && compadd -S '' -a settings
    (( ${#known} )) && _describe -t words ringlog known
    return 0
}
if [[ "${funcstack[1]}" == @FUNCTION@ ]]; then @FUNCTION@ "$@"; else compdef @FUNCTION@ @COMMANDS@; fi
"#;

const FISH: &str = r#"# Completes @COMMANDS@ with what ringlog says; put this file into ~/.config/fish/completions.
function @FUNCTION@
    set -l last (commandline -ct)
    set -l words (commandline -opc) "$last"
    for line in (@PROGRAM@ __complete -- $words 2>/dev/null)
        if test "$line" = :files
            __fish_complete_path "$last"
        else
            echo $line
        end
    end
end
for command in @COMMANDS@
    complete -c $command -f -a '(@FUNCTION@)'
end
"#;

/// Prints the script. `program` is the definition of the whole command line, which only the binary has.
pub fn run(args: &CompletionsArgs, program: &Command, io: &mut Io<'_>) -> Outcome {
    let template = match args.shell {
        Shell::Bash => BASH,
        Shell::Zsh => ZSH,
        Shell::Fish => FISH,
    };
    let (commands, completer) = match (&args.tool, args.shell) {
        (Some(name), _) => {
            let tool = applet::tool(program, name.as_ref()).ok_or_else(|| unknown(name, program))?.get_name();
            // The tool may be Kafka's original, which has no `__complete`.
            (format!("{tool} {tool}.sh"), "ringlog")
        }
        (None, Shell::Bash) => ("ringlog".to_owned(), "\"$1\""),
        (None, Shell::Zsh) => ("ringlog".to_owned(), "\"${(Q)words[1]}\""),
        (None, Shell::Fish) => ("ringlog".to_owned(), "command $words[1]"),
    };
    let function = format!("_{}", commands.split(' ').next().unwrap_or_default().replace('-', "_"));
    let script = template.replace(COMMANDS, &commands).replace(PROGRAM, completer).replace(FUNCTION, &function);
    Ok(io.out.write_all(script.as_bytes())?)
}

fn unknown(tool: &str, program: &Command) -> Failure {
    let names: Vec<&str> =
        program.get_subcommands().map(Command::get_name).filter(|name| applet::is_kafka_tool(name)).collect();
    let failure = Failure::usage(format!("--tool {tool}: expected one of {}", names.join(", ")));
    failure.did_you_mean(tool, names)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script(shell: Shell, tool: Option<&str>) -> Result<String, Failure> {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let mut io = Io::unwatched(&mut out, &mut err);
        let args = CompletionsArgs { shell, tool: tool.map(str::to_owned) };
        run(&args, &Command::new("ringlog").subcommand(Command::new("kafka-topics")), &mut io)?;
        Ok(String::from_utf8(out).unwrap())
    }

    #[test]
    fn every_shell_gets_a_script_for_the_program_and_for_tools_with_both_names() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            for (tool, expect) in [(None, "ringlog"), (Some("kafka-topics.sh"), "kafka-topics kafka-topics.sh")] {
                let script = script(shell, tool).unwrap();
                assert!(script.contains(expect), "{script}");
                assert!(
                    ![COMMANDS, PROGRAM, FUNCTION].iter().any(|placeholder| script.contains(placeholder)),
                    "{script}"
                );
            }
        }
        assert!(script(Shell::Bash, Some("kafka-topic")).unwrap_err().hints[0].contains("kafka-topics"));
    }
}
