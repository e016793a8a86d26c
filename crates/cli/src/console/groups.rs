//! The list of commands in the help, grouped by task.

use clap::Command;

use crate::console::run_help::group_flags;

/// Every command that is not hidden, exactly once.
const GROUPS: [(&str, &[&str]); 7] = [
    ("Try it", &["demo", "target", "playground"]),
    (
        "Write a test",
        &["new", "import", "record", "validate", "plan", "ping", "reference", "schema"],
    ),
    ("Run a test", &["run", "k6", "locust", "capacity"]),
    ("Read results", &["history", "results", "compare", "baseline", "delete"]),
    ("Use a cluster", &["submit", "jobs", "status", "watch", "cancel"]),
    ("Operate a cluster", &["serve", "gate", "manager", "worker", "cert", "nodes", "cluster"]),
    ("Set up this machine", &["browser", "completions"]),
];

/// Clap has headings for flags but not for commands, so the list goes into the help's template.
pub(crate) fn with_groups(root: Command) -> Command {
    // A style prints its escape code with `{}`, and the code that resets it with `{:#}`.
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();

    let mut lines = vec![format!("{header}Commands:{header:#}")];
    for (title, names) in GROUPS {
        lines.push(format!(" {header}{title}{header:#}"));
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let name = command.get_name();
            let about = command.get_about().cloned().unwrap_or_default();
            lines.push(format!("  {literal}{name:11}{literal:#}  {about}"));
        }
        lines.push(String::new());
    }

    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{}\n{header}Options:{header:#}\n\
         {{options}}{{after-help}}",
        lines.join("\n")
    );
    root.help_template(template).mut_subcommands(group_flags)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::commands::Args;

    #[test]
    fn each_command_is_in_one_group() {
        let root = Args::command();
        let shown = root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut shown: Vec<&str> = shown.map(Command::get_name).collect();
        let mut grouped = GROUPS.map(|(_, names)| names).concat();

        shown.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, shown);
    }
}
