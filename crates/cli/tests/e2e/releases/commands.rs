//! The commands of a binary, as its help shows them.

use std::path::Path;

use hyperscale_testkit::{Process, WITHIN, World};

const COLUMNS: &str = "100";

/// What a binary prints.
pub(super) fn output(world: &World, binary: &Path, words: &[&str]) -> String {
    output_at_width(world, binary, words, COLUMNS)
}

fn output_at_width(world: &World, binary: &Path, words: &[&str], columns: &str) -> String {
    let ended = Process::start(world.of(binary).env("COLUMNS", columns).args(words)).end(WITHIN);
    ended.expect(0);
    ended.stdout
}

/// Each command, such as `cluster keys add`, with its short help. The first is the program itself.
pub(super) fn all(
    world: &World,
    binary: &Path,
    command: &str,
    columns: &str,
) -> Vec<(String, String)> {
    // `run -h` has only the most common flags.
    let flag = if command == "run" { "--help" } else { "-h" };
    let words: Vec<&str> = command.split_whitespace().chain([flag]).collect();
    let help = output_at_width(world, binary, &words, columns);
    let listed = help.split_once("\nCommands:\n").map_or("", |(_, list)| list);
    let listed = listed.lines().take_while(|line| line.is_empty() || line.starts_with(' '));
    let names = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let below = names.filter(|name| !["", "help"].contains(name));
    let below =
        below.flat_map(|name| all(world, binary, format!("{command} {name}").trim(), columns));
    std::iter::once((command.to_owned(), help.clone())).chain(below).collect()
}
