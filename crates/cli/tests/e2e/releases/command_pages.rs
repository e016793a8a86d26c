//! Generates `docs/reference/commands/` from the help of each command.

mod help;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use hyperscale_testkit::World;

use self::help::{Flag, Help};
use super::commands;

/// A page with the commands for one task.
struct Page {
    file: &'static str,
    title: &'static str,
    introduction: &'static str,
    /// Top-level commands. Their subcommands follow them on the page.
    commands: &'static [&'static str],
}

/// A shared flag is described under the first command that has it, so `run` comes first.
const PAGES: [Page; 6] = [
    Page {
        file: "run.md",
        title: "Commands for running tests",
        introduction: "Use these commands to run a test, or to try Hyperscale against a built-in \
            server. For an introduction, see the \
            [guide to the command line](../../running-tests/command-line.md).",
        commands: &["run", "capacity", "demo", "target"],
    },
    Page {
        file: "write.md",
        title: "Commands for writing tests",
        introduction: "Use these commands to create a test, to check the test before you run it, \
            and to set up your machine.",
        commands: &[
            "new",
            "import",
            "record",
            "validate",
            "plan",
            "ping",
            "reference",
            "schema",
            "browser",
            "completions",
        ],
    },
    Page {
        file: "results.md",
        title: "Commands for results",
        introduction: "Use these commands to find, show, and compare earlier runs. Each run has a \
            job ID, which `hyperscale history` lists.",
        commands: &["history", "results", "compare", "baseline", "delete"],
    },
    Page {
        file: "k6-and-locust.md",
        title: "Commands for k6 and Locust",
        introduction: "These commands accept the flags of [k6](../../migrating/k6.md) and \
            [Locust](../../migrating/locust.md), so you can keep your existing command lines.",
        commands: &["k6", "locust"],
    },
    Page {
        file: "jobs.md",
        title: "Commands for jobs",
        introduction: "Use these commands to run tests on a [cluster](../../clusters/overview.md). \
            A job is one run of a test. The commands connect to a gate, which is a node that \
            accepts jobs and collects their results.",
        commands: &["submit", "jobs", "status", "watch", "cancel"],
    },
    Page {
        file: "cluster.md",
        title: "Commands for operators",
        introduction: "Use these commands to start and maintain a \
            [cluster](../../clusters/overview.md). A cluster has three kinds of nodes: gates accept \
            tests, managers assign the load within a datacenter, and workers send the load.",
        commands: &["serve", "gate", "manager", "worker", "nodes", "cluster", "cert", "playground"],
    },
];

const INDEX_FILE: &str = "README.md";

const INDEX_INTRODUCTION: &str = "\
# Commands

These pages describe every command and its flags. To read the same text in your terminal, add `--help` to a command:

```sh flags
hyperscale run --help
```

You can also set many flags in a [configuration file](../configuration.md). The [exit code](../exit-codes.md) tells you
how a command ended, and the [glossary](../../glossary.md) explains terms such as workflow and gate.
";

/// At this terminal width, clap prints each description on one line.
const UNWRAPPED_COLUMNS: &str = "2000";

/// Writes the pages, and remembers where it has described each flag.
#[derive(Default)]
struct Writer {
    /// A Markdown link to each flag's description.
    links: BTreeMap<Flag, String>,
}

impl Writer {
    fn index(&mut self, helps: &[Help]) -> String {
        let mut text = INDEX_INTRODUCTION.to_owned();
        for page in &PAGES {
            text += &format!("\n## {}\n\n| Command | Purpose |\n|---|---|\n", page.title);
            for command in page.commands {
                let help = find_help(helps, command);
                text += &format!("| {} | {} |\n", command_link(page, help), help.purpose);
            }
        }

        text +=
            "\n## Global flags\n\nThese flags apply to all commands except `k6` and `locust`.\n";
        text += &self.flag_tables(find_help(helps, ""), "[Global flags](README.md#global-flags)");

        // `status` has exactly the flags that the clients of a cluster have in common.
        text += "\n## Common flags\n\nMany commands use these flags to connect to a cluster, or to \
                 choose an output format.\n";
        text +=
            &self.flag_tables(find_help(helps, "status"), "[Common flags](README.md#common-flags)");
        text
    }

    fn page(&mut self, page: &Page, helps: &[Help]) -> String {
        let mut text = format!(
            "# {}\n\n{}\n\nThe [glossary](../../glossary.md) explains the terms on this page.\n",
            page.title, page.introduction
        );
        for command in page.commands {
            for help in helps.iter().filter(|help| help.top_level_command() == *command) {
                text += &command_introduction(help);

                let shared_flags = self.shared_flags(help);
                text += &self.flag_tables(help, &command_link(page, help));
                text += &shared_flags;
            }
        }
        text
    }

    /// Describes the flags that have no description yet. Later commands refer to them with `link`.
    fn flag_tables(&mut self, help: &Help, link: &str) -> String {
        let mut text = String::new();
        for group in &help.groups {
            let mut rows = String::new();
            for flag in &group.flags {
                self.links.entry(flag.clone()).or_insert_with(|| {
                    rows += &flag.table_row();
                    link.to_owned()
                });
            }
            if rows.is_empty() {
                continue;
            }

            if group.heading != "Options" {
                text += &format!("\n**{}**\n", group.heading);
            }
            text += &format!("\n| Flag | Description |\n|---|---|\n{rows}");
        }
        text
    }

    /// Lists the flags that already have a description, with links to those descriptions.
    fn shared_flags(&self, help: &Help) -> String {
        let mut names_by_link: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for flag in help.groups.iter().flat_map(|group| &group.flags) {
            if let Some(link) = self.links.get(flag) {
                let name = format!("`{}`", flag.long_name());
                names_by_link.entry(link.as_str()).or_default().push(name);
            }
        }
        if names_by_link.is_empty() {
            return String::new();
        }

        let mut text = "\n| Shared flags | Described under |\n|---|---|\n".to_owned();
        for (link, names) in names_by_link {
            text += &format!("| {} | {link} |\n", names.join(", "));
        }
        text
    }
}

fn find_help<'a>(helps: &'a [Help], command: &str) -> &'a Help {
    helps.iter().find(|help| help.command == command).unwrap()
}

fn command_link(page: &Page, help: &Help) -> String {
    format!("[`{}`]({}#hyperscale-{})", help.command, page.file, help.command.replace(' ', "-"))
}

/// Returns a command's heading, purpose, examples, usage, and arguments.
fn command_introduction(help: &Help) -> String {
    let level = if help.command.contains(' ') { "###" } else { "##" };
    let mut text = format!("\n{level} hyperscale {}\n\n{}\n", help.command, help.purpose);

    if !help.examples.is_empty() {
        // The help lists Locust's own flags only on a machine that can run Locust.
        let option = if help.command == "locust" { "plain" } else { "flags" };
        text += &format!("\n```sh {option}\n{}\n```\n", help.examples.join("\n"));
    }
    for remark in &help.remarks {
        text += &format!("\n{remark}\n");
    }

    text += &format!("\nUsage: `{}`\n", help.usages.join("` or `"));
    if !help.arguments.is_empty() {
        text += "\n| Argument | Description |\n|---|---|\n";
        text.extend(help.arguments.iter().map(Flag::table_row));
    }
    text
}

fn assert_current(file: &str, text: &str) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/commands");
    let path = directory.join(file);
    if std::env::var_os("HYPERSCALE_WRITE_DOCS").is_some() {
        fs::write(&path, text).unwrap();
    }

    let is_current = fs::read_to_string(&path).is_ok_and(|committed| committed == text);
    assert!(
        is_current,
        "{} is outdated; run this test with HYPERSCALE_WRITE_DOCS=1",
        path.display()
    );
}

#[test]
fn the_command_reference_is_current() {
    let binary = Path::new(env!("CARGO_BIN_EXE_hyperscale"));
    let texts = commands::all(&World::new(), binary, "", UNWRAPPED_COLUMNS);
    let helps: Vec<Help> = texts.iter().map(|(command, text)| Help::parse(command, text)).collect();

    let existing: BTreeSet<&str> = helps.iter().skip(1).map(Help::top_level_command).collect();
    let documented: BTreeSet<&str> = PAGES.iter().flat_map(|page| page.commands).copied().collect();
    assert_eq!(documented, existing, "each command needs a place in PAGES");

    let mut writer = Writer::default();
    assert_current(INDEX_FILE, &writer.index(&helps));
    for page in &PAGES {
        assert_current(page.file, &writer.page(page, &helps));
    }
}
