use std::collections::BTreeMap;
use std::path::PathBuf;

use super::*;

/// A non-default value of each setting: key, TOML value, flag value.
const SAMPLES: &[(&str, &str, &str)] = &[
    ("roles", r#"["gate", "manager"]"#, "gate,manager"),
    ("name", r#""eu-worker-1""#, "eu-worker-1"),
    ("listen", r#""127.0.0.1:7700""#, "127.0.0.1:7700"),
    ("advertise", r#""10.1.0.5:7700""#, "10.1.0.5:7700"),
    ("join", r#"["a:1", "b:2"]"#, "a:1,b:2"),
    ("gates", r#"["e:1", "f:2"]"#, "e:1,f:2"),
    ("peers", r#"["c:1", "d:2"]"#, "c:1,d:2"),
    ("start_as", r#""spare""#, "spare"),
    ("voters", r#""fixed""#, "fixed"),
    ("api", r#""127.0.0.1:7781""#, "127.0.0.1:7781"),
    ("api_certs", r#""api-certs""#, "api-certs"),
    ("api_behind_proxy", "true", "true"),
    ("health", r#""127.0.0.1:7790""#, "127.0.0.1:7790"),
    ("metrics", r#""127.0.0.1:9100""#, "127.0.0.1:9100"),
    ("otlp_endpoint", r#""http://127.0.0.1:4318""#, "http://127.0.0.1:4318"),
    ("out", r#"["statsd=a:8125", "graphite=b"]"#, "statsd=a:8125,graphite=b"),
    (
        "tokens",
        r#"["ann:run:ann-secret", "eve:view:eve-secret"]"#,
        "ann:run:ann-secret,eve:view:eve-secret",
    ),
    ("certs", r#""certs""#, "certs"),
    ("init", "true", "true"),
    ("ca", r#""ca""#, "ca"),
    ("write_join_token", r#""shared/token""#, "shared/token"),
    ("join_token", r#""a-token""#, "a-token"),
    ("join_token_file", r#""token""#, "token"),
    ("data_dir", r#""data""#, "data"),
    ("samples_dir", r#""samples""#, "samples"),
    ("history", r#""90d""#, "90d"),
    ("history_mib", "500", "500"),
    ("cluster", r#""blue""#, "blue"),
    ("environment", r#""staging""#, "staging"),
    ("datacenter", r#""eu""#, "eu"),
    ("cores", "3", "3"),
    ("memory", r#""2GiB""#, "2GiB"),
    ("container", r#""load/worker-0/worker""#, "load/worker-0/worker"),
    ("allow_target", r#"["*.example.com", "10.0.0.0/8:443"]"#, "*.example.com,10.0.0.0/8:443"),
    ("deny_target", r#"["10.1.0.0/16"]"#, "10.1.0.0/16"),
    ("allow_plugin", r#"["all"]"#, "all"),
    ("allow_python", "true", "true"),
    ("window", r#""2s""#, "2s"),
    ("execution_lease", r#""20s""#, "20s"),
    ("renewal", r#""1500ms""#, "1500ms"),
    ("leader_lease", r#""3s""#, "3s"),
    ("election", r#""1200ms""#, "1200ms"),
    ("retention", r#""10m""#, "10m"),
    ("drain", r#""5s""#, "5s"),
    ("stop_limit", r#""20s""#, "20s"),
    ("core_silence", r#""20s""#, "20s"),
    ("job_silence", r#""20s""#, "20s"),
    ("reap_voters_after", r#""1h""#, "1h"),
    ("max_vus", "7", "7"),
    ("max_rate", "7", "7"),
    ("max_duration", r#""1h""#, "1h"),
    ("max_jobs", "7", "7"),
    ("max_data", "7", "7"),
    ("max_cores", r#"["7"]"#, "7"),
    ("max_priority", r#"["high"]"#, "high"),
    ("sizing", r#""all""#, "all"),
    ("api_rate", "7", "7"),
    ("api_burst", "70", "70"),
    ("api_connections", "77", "77"),
    ("gate", r#"["10.0.0.1:7780", "10.0.0.2:7780"]"#, "10.0.0.1:7780,10.0.0.2:7780"),
    ("gate_ca", r#""ca.crt""#, "ca.crt"),
    ("api_token", r#""a-token""#, "a-token"),
    ("log", r#""debug""#, "debug"),
    ("log_format", r#""json""#, "json"),
];

struct TempConfig {
    _directory: tempfile::TempDir,
    path: PathBuf,
}

fn temp_config(text: &str) -> TempConfig {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("hyperscale.toml");
    std::fs::write(&path, text).unwrap();
    TempConfig { _directory: directory, path }
}

fn command_of(key: &str) -> &'static str {
    if matches!(key, "gate" | "gate_ca" | "api_token") { "jobs" } else { "serve" }
}

fn variable_of(key: &str) -> String {
    let root = Args::command();
    let command = root.find_subcommand(command_of(key)).unwrap();
    let arg = command.get_arguments().chain(root.get_arguments()).find(|arg| arg.get_id() == key);
    arg.unwrap().get_env().unwrap().to_string_lossy().into_owned()
}

fn flag_of(key: &str) -> String {
    let long = if key == "tokens" { "token".to_owned() } else { key.replace('_', "-") };
    format!("--{long}")
}

#[track_caller]
fn parsed(line: &[&str], variables: &[(&str, &str)]) -> ParsedArgs {
    match read(line, variables) {
        Ok(parsed) => parsed,
        Err(error) => panic!("{error}"),
    }
}

fn read(line: &[&str], variables: &[(&str, &str)]) -> Result<ParsedArgs, String> {
    let variables: BTreeMap<&str, &str> = variables.iter().copied().collect();
    let line = ["hyperscale"].iter().chain(line).map(OsString::from);
    parse(line, &|name| variables.get(name).map(OsString::from)).map_err(|error| match error {
        ParseError::Usage(error) => error.to_string(),
        ParseError::Setting(failure) => failure.message().to_owned(),
    })
}

#[track_caller]
fn effective_of(parsed: &ParsedArgs, key: &str) -> (String, Origin) {
    let found = parsed.effective.iter().find(|effective| effective.setting.key == key);
    let found = found.unwrap_or_else(|| panic!("`{key}` is no setting of {}", parsed.command));
    (found.values.join(","), found.origin.clone())
}

#[test]
fn cfg_03_each_setting_is_set_by_file_by_variable_and_by_flag() {
    let keys: Vec<&str> = SETTINGS.iter().map(|setting| setting.key).collect();
    let sampled: Vec<&str> = SAMPLES.iter().map(|(key, _, _)| *key).collect();
    assert_eq!(keys, sampled, "each setting has a sample");
    for (key, in_file, text) in SAMPLES {
        let command = command_of(key);
        let file = temp_config(&format!("\n{key} = {in_file}\n"));
        let path = file.path.to_str().unwrap();
        let (variable, flag) = (variable_of(key), flag_of(key));
        let default = effective_of(&parsed(&[command], &[]), key);

        let by_file = effective_of(&parsed(&[command, "--config", path], &[]), key);
        let by_variable = effective_of(&parsed(&[command], &[(&variable, text)]), key);
        let words = if *in_file == "true" { 2 } else { 3 }; // A switch has no value.
        let by_flag = effective_of(&parsed(&[command, &flag, text][..words], &[]), key);

        assert_ne!(&default.0, text, "{key}: the sample is the default");
        assert_eq!(default.1, Origin::Default, "{key}");
        assert_eq!(&by_file.0, text, "{key} by file");
        let place = format!("{path}:2:{}", key.len() + 4);
        assert_eq!(by_file.1.to_string(), place, "{key} by file");
        assert_eq!(&by_variable.0, text, "{key} by variable");
        assert_eq!(by_variable.1, Origin::Variable(variable), "{key} by variable");
        assert_eq!(&by_flag.0, text, "{key} by flag");
        assert_eq!(by_flag.1.to_string(), format!("flag {flag}"), "{key} by flag");
    }
}

#[test]
fn cfg_03_flags_override_variables_which_override_the_file() {
    let file = temp_config("cluster = \"file\"\nwindow = \"3s\"\n");
    let path = file.path.to_str().unwrap();
    let variables = [("HYPERSCALE_CONFIG", path), ("HYPERSCALE_CLUSTER", "variable")];

    let by_variable = parsed(&["serve"], &variables);
    let by_flag = parsed(&["serve", "--cluster", "flag"], &variables);

    assert_eq!(effective_of(&by_variable, "cluster").0, "variable");
    assert_eq!(effective_of(&by_flag, "cluster").0, "flag");
    let (window, origin) = effective_of(&by_flag, "window");
    assert_eq!((window.as_str(), matches!(origin, Origin::File(_))), ("3s", true));
    let crate::commands::Command::Serve(args) = by_flag.args.command else { panic!("not serve") };
    assert_eq!((args.node.cluster.as_str(), args.node.timers.window.as_secs()), ("flag", 3));
}

#[test]
fn cfg_03_every_flag_of_a_node_is_a_setting() {
    let root = Args::command();
    let serve = root.find_subcommand("serve").unwrap();
    for arg in serve.get_arguments().chain(root.get_arguments()) {
        let id = arg.get_id().as_str();
        let is_setting = SETTINGS.iter().any(|setting| setting.key == id);
        let is_about_settings = ["config", "print_config"].contains(&id);
        assert!(is_setting || is_about_settings, "`{id}` cannot be set in a file");
    }
}

#[test]
fn cfg_04_errors_in_the_file_include_their_position() {
    let rows = [
        ("\nwindwo = \"1s\"\n", ":2:1\n   = did you mean `window`?"),
        ("colour = 1\n", ":1:1\n   = expected one of: roles, name, listen"),
        ("cores = \"three\"\n", "`cores`: found a string"),
        ("cluster = 3\n", ":1:11\n   = expected a string in quotes"),
        ("roles = [\"gate\", 1]\n", "`roles`: found a list"),
        ("cluster = \"a\"\ncluster = \"b\"\n", "duplicate key"),
        ("cluster = \n", ":1:"),
        ("window = \"3\"\n", ":1:10\n   = `3` needs a unit"),
        ("cores = -1\n", "invalid value `-1` for `cores`"),
        ("roles = [\"king\"]\n", "expected one of: gate, manager, worker"),
        ("api = \"here\"\n", "invalid value `here` for `api`"),
    ];
    for (text, expected) in rows {
        let file = temp_config(text);

        let error = read(&["serve", "--config", file.path.to_str().unwrap()], &[]).unwrap_err();

        assert!(error.contains(expected), "{text:?} gave: {error}");
        assert!(error.contains("hyperscale.toml:"), "{text:?} gave: {error}");
    }
    let both = temp_config("wndow = \"1s\"\ncluster = 1\n");
    let error = read(&["serve", "--config", both.path.to_str().unwrap()], &[]).unwrap_err();
    assert_eq!(error.matches("error: ").count(), 2, "all are told at once: {error}");
    assert!(
        read(&["serve", "--config", "/no/such/file"], &[]).unwrap_err().contains("cannot read")
    );
}

#[test]
fn cfg_05_printed_settings_hide_secrets_and_can_be_read_back() {
    let file =
        temp_config("window = \"3s\"\ncluster = \"a \\\"b\\\"\"\njoin = [\"a:1\", \"b:2\"]\n");
    let path = file.path.to_str().unwrap();
    let line = ["serve", "--config", path, "--token", "ann:run:s3cret-token", "--cores", "2"];

    let shown = parsed(&line, &[("HYPERSCALE_DATACENTER", "eu")]).settings_as_toml();

    assert!(!shown.contains("s3cret-token"), "{shown}");
    assert!(shown.contains("tokens = [\"ann:run:********\"] # flag --token"), "{shown}");
    assert!(shown.contains("datacenter = \"eu\" # variable HYPERSCALE_DATACENTER"), "{shown}");
    assert!(shown.contains(&format!("window = \"3s\" # {path}:1:10")), "{shown}");
    assert!(shown.contains("election = \"1s\" # default"), "{shown}");
    assert!(shown.contains("# listen is not set"), "{shown}");
    let again = temp_config(&shown);
    let again = parsed(&["serve", "--config", again.path.to_str().unwrap()], &[]);
    for key in ["window", "cluster", "join", "cores", "datacenter", "election"] {
        let first = effective_of(&parsed(&line, &[("HYPERSCALE_DATACENTER", "eu")]), key).0;
        assert_eq!(effective_of(&again, key).0, first, "{key}");
    }
}

#[test]
fn cfg_03_the_command_overrides_the_roles_in_the_file() {
    let file = temp_config("roles = [\"gate\"]\nlog = \"info\"\n");
    let path = file.path.to_str().unwrap();

    let worker = parsed(&["worker", "--config", path], &[("HYPERSCALE_ROLES", "manager")]);

    assert!(worker.effective.iter().all(|effective| effective.setting.key != "roles"));
}

#[test]
fn cfg_06_one_file_serves_every_command() {
    let all: String = SAMPLES.iter().map(|(key, value, _)| format!("{key} = {value}\n")).collect();
    let file = temp_config(&all);
    let path = file.path.to_str().unwrap();
    let lines: [&[&str]; 8] = [
        &["serve"],
        &["worker"],
        &["run", "test.yaml"],
        &["submit", "test.yaml"],
        &["jobs"],
        &["cert", "init", "--out", "ca"],
        &["cert", "node", "--ca", "ca", "--out", "node", "--roles", "worker"],
        &["validate", "test.yaml"],
    ];
    for line in lines {
        let line: Vec<&str> = line.iter().copied().chain(["--config", path]).collect();

        let parsed = parsed(&line, &[]);

        assert_eq!(parsed.args.log.log, "debug", "{line:?}");
    }
}

#[test]
fn cfg_07_the_page_of_settings_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/configuration.md");
    let current = page();
    if std::env::var_os("HYPERSCALE_WRITE_DOCS").is_some() {
        std::fs::write(path, &current).unwrap();
    }

    let committed = std::fs::read_to_string(path).unwrap_or_default();

    assert!(
        committed == current,
        "docs/reference/configuration.md is stale: HYPERSCALE_WRITE_DOCS=1 cargo test -p hyperscale cfg_07"
    );
}

fn page() -> String {
    let mut page = include_str!("page.md").to_owned();
    let root = Args::command();
    for setting in SETTINGS {
        let own = |command: &Command| {
            command.get_arguments().find(|arg| arg.get_id() == setting.key).cloned()
        };
        // These have the settings of the other tool instead.
        let readers = root
            .get_subcommands()
            .filter(|command| !["k6", "locust"].contains(&command.get_name()));
        let readers = readers.filter_map(|command| Some((command, own(command)?)));
        let readers = readers.map(|(command, arg)| (command.get_name(), arg));
        let mut readers: Vec<(&str, Arg)> = readers.collect();
        readers.extend(own(&root).map(|arg| ("all", arg)));
        // Commands with another default or variable have a row of their own.
        while let Some((_, arg)) = readers.first().cloned() {
            let is_same = |(_, other): &mut (&str, Arg)| {
                other.get_env() == arg.get_env()
                    && other.get_default_values() == arg.get_default_values()
            };
            let same: Vec<&str> = readers.extract_if(.., is_same).map(|(name, _)| name).collect();
            let kind = match setting.kind {
                Kind::Text | Kind::Secret => "string",
                Kind::Count => "integer",
                Kind::Switch => "true or false",
                Kind::List | Kind::Outputs | Kind::Tokens => "list of strings",
            };
            let default: Vec<_> =
                arg.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
            let variable = arg.get_env().map(|name| format!("`{}`", name.to_string_lossy()));
            page.push_str(&format!(
                "| `{}` | {kind} | {} | `--{}` | {} | {} | {} |\n",
                setting.key,
                default.join(","),
                arg.get_long().unwrap(),
                variable.unwrap_or_default(),
                same.join(", "),
                arg.get_help().unwrap().to_string().replace('|', "\\|"),
            ));
        }
    }
    page
}

#[test]
fn flags_of_our_own_are_not_among_those_of_scripts() {
    let of_scripts = [
        "like_k6",
        "no_setup",
        "no_teardown",
        "summary_mode",
        "no_summary",
        "summary_export",
        "trend_stats",
        "time_unit",
        "secret_sources",
    ];
    for name in ["run", "submit", "plan"] {
        let root = Args::command();
        let command = root.find_subcommand(name).unwrap();
        let shown = command.get_arguments().filter(|arg| !arg.is_hide_set());
        let shown = shown.filter(|arg| arg.get_help_heading() == Some("k6 scripts"));

        assert_eq!(
            shown.map(|arg| arg.get_id().as_str()).collect::<Vec<_>>(),
            of_scripts,
            "{name}"
        );
    }
}

#[test]
fn a_bare_port_means_loopback() {
    for flag in ["--listen=8081", "--listen=:8081", "--listen=127.0.0.1:8081"] {
        let crate::commands::Command::Target(target) = parsed(&["target", flag], &[]).args.command
        else {
            panic!("no target");
        };
        assert_eq!(target.listen.to_string(), "127.0.0.1:8081", "{flag}");
    }
}

#[test]
fn every_command_shows_examples() {
    for command in Args::command().get_subcommands() {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();

        assert!(help.starts_with("Examples:\n  hyperscale "), "{} has none", command.get_name());
        for line in help.lines().skip(1) {
            assert!(line.contains("hyperscale"), "{line}");
        }
    }
}

#[test]
fn credentials_are_neither_in_the_help_nor_in_the_printed_settings() {
    let variables = |name: &str| match name {
        "HYPERSCALE_OUT" => {
            Some("postgres=postgres://u:s3cret@h/d,influxdb=http://h/write?db=a&p=s3cret".into())
        }
        "HYPERSCALE_TOKENS" => Some("ann:admin:s3cret".into()),
        "HYPERSCALE_TOKEN" | "HYPERSCALE_JOIN_TOKEN" => Some("s3cret".into()),
        _ => None,
    };
    for line in ["hyperscale serve", "hyperscale serve --help", "hyperscale jobs --help"] {
        let shown = match parse(line.split(' ').map(Into::into), &variables) {
            Ok(parsed) => parsed.settings_as_toml(),
            Err(ParseError::Usage(help)) => help.to_string(),
            Err(other) => panic!("{other:?}"),
        };
        assert!(shown.contains("HYPERSCALE_TOKEN") && !shown.contains("s3cret"), "{line}: {shown}");
    }
}

#[test]
fn only_a_command_that_ignores_the_configured_gate_warns() {
    let gate = [("HYPERSCALE_GATE", "127.0.0.1:7780")];
    let cases = [
        ("run test.yaml", true),
        ("capacity test.yaml --max-rate 9 --on kubernetes", true),
        ("capacity test.yaml --max-rate 9", false),
        ("submit first.yaml second.yaml", false),
    ];

    for (line, warns) in cases {
        let words: Vec<&str> = line.split(' ').collect();

        assert_eq!(parsed(&words, &gate).gate_warning.is_some(), warns, "{line}");
        assert_eq!(parsed(&words, &[]).gate_warning, None, "{line}");
    }
}

#[test]
fn run_warns_of_a_gate_in_the_configuration_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("client.toml");
    std::fs::write(&path, "gate = ['127.0.0.1:7780']").unwrap();

    let run = parsed(&["run", "test.yaml", "--config", path.to_str().unwrap()], &[]);

    let warning = run.gate_warning.unwrap();
    assert!(warning.contains("client.toml:1:"), "{warning}");
    assert!(warning.contains("`hyperscale submit --watch`"), "{warning}");
}
