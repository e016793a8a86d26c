//! The boundaries of `docs/internals/architecture.md` that the compiler does not enforce.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use crate::tree::{crate_directories, root, shown};

type Graph = BTreeMap<String, BTreeSet<String>>;

/// The directory of each crate that has a place in the layers, by its name.
fn crates() -> BTreeMap<String, PathBuf> {
    let unlayered = ["e2e", "fuzz", "lab", "shared-features"];
    crate_directories()
        .into_iter()
        .map(|path| (path.file_name().unwrap().to_str().unwrap().to_owned(), path))
        .filter(|(name, _)| !unlayered.contains(&name.as_str()))
        .collect()
}

fn entries(directory: &Path) -> impl Iterator<Item = (String, PathBuf)> {
    fs::read_dir(directory).unwrap().map(|entry| {
        let path = entry.unwrap().path();
        (path.file_stem().unwrap().to_str().unwrap().to_owned(), path)
    })
}

/// Each crate with those of the project that it uses, apart from its tests.
fn dependencies() -> Graph {
    let of_crate = |(name, path): (String, PathBuf)| {
        let manifest = fs::read_to_string(path.join("Cargo.toml")).unwrap();
        let section = manifest.split("[dependencies]").nth(1).unwrap_or_default();
        let lines = section.lines().take_while(|line| !line.starts_with('['));
        let used =
            lines.filter_map(|line| line.strip_prefix("hyperscale-")?.split(['.', ' ']).next());
        (name, used.map(str::to_owned).collect())
    };
    crates().into_iter().map(of_crate).collect()
}

fn reachable<'a>(graph: &'a Graph, from: &str) -> BTreeSet<&'a str> {
    let (mut found, mut left) = (BTreeSet::new(), Vec::from_iter(&graph[from]));
    while let Some(next) = left.pop() {
        if found.insert(next.as_str()) {
            left.extend(&graph[next]);
        }
    }
    found
}

/// Returns the folder in `crates` that contains each product crate.
fn groups() -> BTreeMap<String, String> {
    let mut groups = BTreeMap::new();
    for (name, directory) in crates() {
        if let Some(inside) = shown(&directory).strip_prefix("crates/") {
            groups.insert(name, inside.split('/').next().unwrap().to_owned());
        }
    }
    groups
}

#[test]
fn a_group_uses_only_the_groups_below_it_in_the_picture() {
    let page = fs::read_to_string(root().join("docs/internals/architecture.md")).unwrap();
    let picture = page.split("```").nth(1).unwrap();
    let rows: Vec<(&str, &str)> =
        picture.lines().filter_map(|line| line.trim().split_once("/ ")).collect();
    let groups = groups();
    let row_of = |name: &str| rows.iter().position(|(group, _)| *group == groups[name]).unwrap();
    let graph = dependencies();

    for (name, group) in &groups {
        let (_, members) = rows[row_of(name)];
        let is_listed = name == group || members.trim().split(", ").any(|member| member == name);
        assert!(is_listed, "the picture lacks `{name}`");

        let above = graph[name].iter().find(|used| row_of(used) < row_of(name));
        assert_eq!(above, None, "`{name}` uses a group above its own");
    }
}

#[test]
fn in_the_cluster_only_node_uses_more_than_the_core_and_the_analysis() {
    let groups = groups();
    let graph = dependencies();

    for name in groups.keys().filter(|name| groups[*name] == "cluster" && *name != "node") {
        let is_allowed = |used: &&str| {
            ["cluster", "analysis", "wording", "core"].contains(&groups[*used].as_str())
        };
        let outside = reachable(&graph, name).into_iter().find(|used| !is_allowed(used));

        assert_eq!(outside, None, "`{name}`");
    }
}

#[test]
fn no_chain_of_crates_is_longer_than_ten() {
    let graph = dependencies();

    let mut level: BTreeSet<&String> = graph.keys().collect();
    for _ in 0..10 {
        level = level.iter().flat_map(|name| &graph[*name]).collect();
    }

    assert!(level.is_empty(), "a longer chain builds slowly, and ends in {level:?}");
}

#[test]
fn no_runtime_uses_another() {
    let graph = dependencies();
    let runtimes = Vec::from_iter(graph.keys().filter(|name| name.ends_with("-runtime")));
    assert_eq!(runtimes.len(), 3);

    for name in runtimes {
        let other = reachable(&graph, name).into_iter().find(|used| used.ends_with("-runtime"));

        assert_eq!(other, None, "`{name}`");
    }
}

#[test]
fn crates_do_not_use_what_they_must_not_know() {
    let load = ["document", "engine", "expr", "net", "protocol", "script", "yaml"];
    let roles = ["gate", "manager", "worker", "sim"];
    let rules: [(&[&str], &[&str]); 8] = [
        (&roles, &load),
        (&roles, &["api-server", "node", "report"]),
        (
            &["client", "provision", "playground"],
            &["api-server", "engine", "gate", "ledger", "node"],
        ),
        (&["node", "engine"], &["protocols", "protocol-browser", "report", "script", "yaml"]),
        (&["protocol-http", "protocol-brokers", "protocol-sql", "protocols"], &["engine"]),
        (&["yaml", "k6", "import", "api-server"], &["protocols"]),
        (&["plan", "metrics"], &["wire"]),
        (&["ledger", "resilience"], &["plan", "wire"]),
    ];
    let graph = dependencies();

    for (names, forbidden) in rules {
        for name in names {
            let used = reachable(&graph, name);
            for other in forbidden {
                assert!(graph.contains_key(*other), "there is no crate `{other}`");
                assert!(!used.contains(other), "`{name}` must not depend on `{other}`");
            }
        }
    }
}

#[test]
fn an_edit_to_a_report_or_a_broker_rebuilds_few_crates() {
    let graph = dependencies();

    for edited in ["report", "protocol-brokers"] {
        let users = graph.keys().filter(|name| reachable(&graph, name).contains(edited));
        let users = Vec::from_iter(users);

        assert!((1..7).contains(&users.len()), "`{edited}` is used by {users:?}");
    }
}

/// The code of each module of a crate, without tests and comments, by a path such as `crate::a::b`.
fn modules(name: &str) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut left = vec![("crate".to_owned(), crates()[name].join("src"))];
    while let Some((module, path)) = left.pop() {
        if path.is_dir() {
            let inner = entries(&path).filter(|(name, _)| !name.ends_with("tests"));
            left.extend(inner.map(|(name, path)| (format!("{module}::{name}"), path)));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(path).unwrap();
            let code = text.lines().take_while(|line| *line != "mod tests {");
            let code = code.filter(|line| !line.trim_start().starts_with("//"));
            found.insert(module, code.collect::<Vec<_>>().join("\n"));
        }
    }
    found
}

/// Returns the first of these words with which any word in the code starts.
fn find_word<'a>(code: &str, words: &[&'a str]) -> Option<&'a str> {
    let code = code.to_lowercase();
    words.iter().copied().find(|word| {
        code.split(|c: char| !c.is_alphanumeric()).any(|found| found.starts_with(word))
    })
}

#[test]
fn plans_and_metrics_do_not_know_http() {
    for name in ["plan", "metrics"] {
        // The table of capabilities names the optional features, of which HTTP/3 is one.
        for (module, code) in
            modules(name).iter().filter(|(module, _)| *module != "crate::capabilities")
        {
            assert_eq!(find_word(code, &["http"]), None, "in {module} of `{name}`");
        }
    }
}

#[test]
fn the_engine_knows_no_language_and_only_the_call_path_of_http() {
    let mut imported = BTreeSet::new();

    for (module, code) in modules("engine") {
        for line in code.lines() {
            match line.strip_prefix("use hyperscale_protocol_http::") {
                Some(names) => imported
                    .extend(names.trim_matches(['{', '}', ';']).split(", ").map(str::to_owned)),
                None => assert_eq!(find_word(line, &["http", "k6", "script"]), None, "in {module}"),
            }
        }
    }

    assert_eq!(Vec::from_iter(imported), ["PreparedCall", "Protocols", "Sessions"]);
}

#[test]
fn the_cluster_and_the_reports_read_policies_instead_of_the_runtime() {
    for name in ["gate", "manager", "worker", "results", "report", "terminal", "page"] {
        for (module, code) in modules(name) {
            assert!(!code.contains("RuntimeName"), "in {module} of `{name}`");
        }
    }
}

fn is_within(module: &str, outer: &str) -> bool {
    module.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// Each module with those that it names. A module may use the ones that it is part of.
fn imports(name: &str) -> Graph {
    let modules = modules(name);
    let root = modules.get("crate::lib").map_or("", String::as_str);
    let exports = root.split("pub use ").skip(1).map(|rest| rest.split(';').next().unwrap());
    let exports = Vec::from_iter(exports.map(|it| it.trim_start_matches("crate::")));
    let defining = |path: &String| {
        let name = path.split("::").nth(1).filter(|name| name.starts_with(char::is_uppercase));
        let has = |export: &&&str| {
            export.split([':', '{', '}', ',', ' ', '\n']).any(|it| Some(it) == name)
        };
        exports.iter().find(has).map_or_else(|| path.clone(), |export| format!("crate::{export}"))
    };
    let of_module = |(module, code): (&String, &String)| {
        let parent = module.rsplit_once("::").unwrap().0;
        let code = code.replace("super::", &format!("{parent}::"));
        let mut paths = Vec::new();
        for (at, _) in code.match_indices("crate::") {
            let rest =
                code[at..].trim_start_matches(|c: char| c.is_alphanumeric() || "_:".contains(c));
            let path = &code[at..code.len() - rest.len()];
            let list = rest.strip_prefix('{').filter(|_| path.ends_with(':'));
            let items = list.map_or("", |list| list.split('}').next().unwrap()).split(',');
            paths.extend(items.map(|item| format!("{path}{}", item.trim())));
        }
        let paths = paths.iter().map(defining);
        let named = paths.filter_map(|path| modules.keys().rfind(|it| is_within(&path, it)));
        (module.clone(), named.filter(|it| !is_within(module, it)).cloned().collect())
    };
    modules.iter().map(of_module).collect()
}

#[test]
fn no_import_cycle_has_more_than_three_files() {
    let mut large_cycles = BTreeMap::new();

    for name in groups().into_keys() {
        let imports = imports(&name);
        let reached: BTreeMap<&str, _> =
            imports.keys().map(|module| (module.as_str(), reachable(&imports, module))).collect();
        for (module, others) in &reached {
            let cycle: Vec<&str> =
                others.iter().copied().filter(|other| reached[other].contains(module)).collect();
            if cycle.len() > 3 {
                large_cycles.insert(name.clone(), cycle.join(" "));
            }
        }
    }

    assert_eq!(large_cycles, BTreeMap::new());
}

#[test]
fn the_request_path_and_the_program_have_no_import_cycles() {
    let graph = dependencies();
    let names = ["cli", "client", "document", "engine", "expr", "net", "outputs", "results"];
    let families =
        graph.keys().filter(|name| name.starts_with("protocol") || name.ends_with("runtime"));
    let mut in_cycles = Vec::new();

    for name in families.map(String::as_str).chain(names) {
        let imports = imports(name);
        let found = imports.keys().filter(|it| reachable(&imports, it).contains(it.as_str()));
        in_cycles.extend(found.map(|module| module.replace("crate", name)));
    }

    assert_eq!(in_cycles, [""; 0]);
}

#[test]
fn no_command_uses_another() {
    let command = |module: &str| {
        module.strip_prefix("crate::commands::")?.split("::").next().map(str::to_owned)
    };
    let imports = imports("cli");
    assert!(imports["crate::commands::run"].contains("crate::suite"), "imports are found");

    for (module, used) in imports.iter().filter(|(module, _)| command(module).is_some()) {
        let other =
            used.iter().find(|it| command(it).is_some_and(|it| Some(it) != command(module)));

        assert_eq!(other, None, "{module}");
    }
}

/// Texts that show that code works on only some systems. Windows has `rustix::net` and `Errno`.
const SYSTEM_SPECIFIC: &str = "target_os target_family \"/proc/ \"/sys/ std::os:: libc:: \
    windows_sys io::unix net::unix net::windows signal::unix signal::windows UnixDatagram \
    UnixListener UnixStream rustix::fs rustix::mm rustix::param rustix::pipe rustix::process \
    rustix::pty rustix::stdio rustix::system rustix::termios rustix::thread rustix::time";

/// Removes the attributes of test modules, because a test may be for one system.
fn without_test_attributes(code: &str) -> String {
    let is_for_tests =
        |line: &&str| line.starts_with("#[cfg(test)") || line.starts_with("#[cfg(all(test,");

    let lines: Vec<&str> = code.lines().map(str::trim_start).collect();
    let groups = lines.chunk_by(|line, next| line.starts_with("#[") && next.starts_with("#["));
    let kept = groups.filter(|group| !group.iter().any(is_for_tests));
    Vec::from_iter(kept.flatten().copied()).join("\n")
}

/// Returns an API, a path, or a condition with which the code depends on the operating system.
fn find_system_difference(code: &str) -> Option<&'static str> {
    let code = without_test_attributes(code);

    for opening in ["cfg(", "cfg!(", "cfg_attr("] {
        for rest in code.split(opening).skip(1) {
            let condition = rest.split([']', '{', ';']).next().unwrap();
            if let Some(system) = find_word(condition, &["unix", "windows"]) {
                return Some(system);
            }
        }
    }
    SYSTEM_SPECIFIC.split(' ').find(|text| code.contains(text))
}

#[test]
fn one_crate_knows_how_systems_differ() {
    let exempt = ["system", "bench", "testkit"];
    let mut differences = Vec::new();

    for name in dependencies().keys().filter(|name| !exempt.contains(&name.as_str())) {
        for (module, code) in modules(name) {
            if let Some(difference) = find_system_difference(&code) {
                differences.push(format!("`{difference}` in {module} of `{name}`"));
            }
        }
    }

    assert!(differences.is_empty(), "move these to `system`:\n{}", differences.join("\n"));
}

#[test]
fn system_differences_are_found_except_on_test_modules() {
    let cases = [
        ("#[cfg(unix)]\nfn open() {}", Some("unix")),
        ("if cfg!(all(not(debug_assertions), windows)) {}", Some("windows")),
        ("#[cfg_attr(\n    windows,\n    inline\n)]", Some("windows")),
        ("#[cfg(test)]\nmod tests;\n#[cfg(unix)]\nmod pipe;", Some("unix")),
        ("use std::os::fd::AsFd;", Some("std::os::")),
        ("use tokio::net::{TcpStream, UnixStream};", Some("UnixStream")),
        ("#[cfg(unix)]\n#[cfg(test)]\nmod tests;", None),
        ("#[cfg(all(test, target_os = \"linux\"))]\nmod tests;", None),
        ("#[cfg(fuzzing)]\nmod windows;", None),
        ("use rustix::io::Errno;", None),
    ];

    for (code, expected) in cases {
        assert_eq!(find_system_difference(code), expected, "{code}");
    }
}
