//! `hyperscale completions`: prints the completion script for a shell.

use std::io::Write as _;

use hyperscale_runner::exit::{Exit, Failure};

/// Flags of `completions`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale completions bash > ~/.local/share/bash-completion/completions/hyperscale
  hyperscale completions zsh > ~/.zfunc/_hyperscale
  hyperscale completions fish > ~/.config/fish/completions/hyperscale.fish")]
pub(crate) struct CompletionsArgs {
    /// The shell
    pub(crate) shell: clap_complete::Shell,
}

pub(crate) fn completions(
    args: &CompletionsArgs,
    mut command: clap::Command,
) -> Result<Exit, Failure> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, "hyperscale", &mut script);
    std::io::stdout()
        .write_all(&script)
        .map_err(|error| Failure::caused(Exit::Io, "cannot write", &error))?;
    Ok(Exit::Passed)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use crate::commands::Args;

    #[test]
    fn completions_of_every_shell_include_every_command() {
        use clap::ValueEnum as _;
        for shell in clap_complete::Shell::value_variants() {
            let mut script = Vec::new();
            clap_complete::generate(*shell, &mut Args::command(), "hyperscale", &mut script);
            let script = String::from_utf8(script).unwrap();

            for command in Args::command().get_subcommands() {
                assert!(script.contains(command.get_name()), "{shell}: {}", command.get_name());
            }
        }
    }
}
