//! What packages are built with, and the GitHub action.

use std::collections::BTreeSet;
use std::process::Command;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World};
use serde_json::Value;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

fn cargo(arguments: &str) -> String {
    let mut cargo = Command::new(env!("CARGO"));
    let ended = Process::start(cargo.args(arguments.split(' ')).current_dir(ROOT)).end(WITHIN);
    ended.expect(0);
    ended.stdout
}

#[test]
fn the_feature_full_has_every_feature_of_the_programs_crates() {
    let workspace = cargo("metadata --no-deps --format-version=1");
    let workspace: Value = serde_json::from_str(&workspace).unwrap();
    let tree = cargo("tree --locked -p hyperscale -F full -e normal --prefix=none -f {f}|{p}");
    let mut checked = 0;

    for (features, package) in tree.lines().filter_map(|line| line.split_once('|')) {
        let name = package.split(' ').next().unwrap();
        let mut members = workspace["packages"].as_array().unwrap().iter();
        let Some(member) = members.find(|member| member["name"] == name) else { continue };
        let enabled: BTreeSet<&str> = features.split(',').collect();
        for feature in member["features"].as_object().unwrap().keys() {
            let is_for_users = !["slow-tests", "schemas"].contains(&feature.as_str());
            assert_eq!(
                enabled.contains(feature.as_str()),
                is_for_users,
                "`{feature}` of {name} in `full`"
            );
            checked += 1;
        }
    }

    assert!(checked >= 10, "{tree}");
}

/// On macOS, a stripped macro cannot be loaded. Cargo's rules for inheriting `strip` are surprising,
/// so this test asks Cargo for the result.
#[test]
fn no_profile_strips_a_procedural_macro() {
    for profile in ["dev", "release", "dist", "sweeps", "profiling"] {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["build", "--offline", "--all-targets", "--profile", profile]).current_dir(ROOT);
        // The option is unstable, and only prints what Cargo would build.
        cargo.args(["-Zunstable-options", "--unit-graph"]).env("RUSTC_BOOTSTRAP", "1");

        let ended = Process::start(&mut cargo).end(WITHIN);

        let graph: Value = serde_json::from_str(&ended.stdout).expect(&ended.stderr);
        let mut macros = graph["units"].as_array().unwrap().clone();
        macros.retain(|unit| unit["target"]["kind"][0] == "proc-macro" && unit["mode"] == "build");
        assert!(macros.len() >= 10, "{} macros", macros.len());
        for unit in macros {
            let name = &unit["target"]["name"];
            assert_eq!(unit["profile"]["strip"]["resolved"], "None", "{name} in {profile}");
        }
    }
}

#[test]
fn the_profiles_have_at_most_40_settings_for_single_crates() {
    let manifest = include_str!("../../../../Cargo.toml");

    let settings = manifest.lines().filter(|line| {
        let is_setting = line.contains("{ opt-level") || line.contains("{ debug-assertions");
        is_setting && !line.starts_with("\"*\"")
    });

    assert!((1..=40).contains(&settings.count()));
}

#[cfg(target_os = "linux")]
#[needs("objdump")]
#[test]
fn the_program_imports_no_needlessly_new_function_of_glibc() {
    let mut objdump = Command::new("objdump");

    let table = Process::start(objdump.args(["--dynamic-syms", crate::HYPERSCALE])).end(WITHIN);

    let imports: BTreeSet<&str> =
        table.stdout.lines().filter_map(|line| line.split_whitespace().next_back()).collect();
    assert!(imports.contains("malloc"), "{table}");
    for function in ["cosh", "fmod", "hypot", "hypotf", "sinh"] {
        assert!(!imports.contains(function), "take `{function}` from the crate `libm`");
    }
}

#[test]
fn all_packages_are_built_with_the_feature_full() {
    let recipes = ["build", "Dockerfile"]
        .map(|name| std::fs::read_to_string(format!("{ROOT}/packaging/{name}")).unwrap());
    let lines = recipes.iter().flat_map(|recipe| recipe.lines());
    let lines = lines.filter(|line| !line.contains("cargo clean"));
    let builds: Vec<&str> = lines.filter(|line| line.contains("--profile dist")).collect();

    assert_eq!(builds.len(), 2, "{builds:?}");
    assert!(builds.iter().all(|build| build.contains(" --features full ")), "{builds:?}");
}

#[needs("python3")]
#[test]
fn the_notices_cover_crates_and_their_c_code_but_not_tools_of_tests() {
    let world = World::new();

    let ended = Process::start(&mut world.of(format!("{ROOT}/packaging/notices.py"))).end(WITHIN);

    assert!(ended.status.success(), "{}", ended.stderr);
    for part in
        ["\ntokio 1.", "\nmysql_common ", "Fabrice Bellard", "The author disclaims copyright"]
    {
        assert!(ended.stdout.contains(part), "no {part:?} in the notices");
    }
    assert!(!ended.stdout.contains("\nproptest "));
}

#[test]
fn the_action_installs_the_release_that_it_belongs_to() {
    let action = include_str!("../../../../packaging/action/action.yml");

    assert!(action.contains(concat!("    default: v", env!("CARGO_PKG_VERSION"), "\n")));
}

#[test]
fn the_action_runs_a_test_and_keeps_its_inputs_text() {
    let world = World::new();
    let target = world.target();
    let name = "-$(touch run)\n```.yaml";
    let test = format!(
        "target: {}\nthresholds: [ requests > 3 ]\n\
         workflows: {{ main: {{ load: {{ vus: 1, iterations: 1 }}, steps: [ get: / ] }} }}\n",
        target.url("")
    );
    world.write(name, test);
    world.write("name=expanded", "");
    std::os::unix::fs::symlink(crate::HYPERSCALE, world.path("hyperscale")).unwrap();
    let path = format!("{}:{}", world.path("").display(), std::env::var("PATH").unwrap());
    let run = |arguments: &str| {
        let mut action = world.of(format!("{ROOT}/packaging/action/run"));
        action.envs([("PATH", path.as_str()), ("TEST", name), ("ARGUMENTS", arguments)]);
        action.env("RUNNER_TEMP", world.path("")).env("GITHUB_STEP_SUMMARY", world.path("job.md"));
        Process::start(&mut action).end(WITHIN)
    };

    run("--set name=first").expect(99);
    let second = run("--iterations 5\n--set name=e*");

    second.expect(0);
    assert!(second.stdout.starts_with("::stop-commands::"), "{second}");
    assert!(!world.path("run").exists() && world.path("hyperscale.html").exists());
    let junit = std::fs::read_to_string(world.path("hyperscale.xml")).unwrap();
    assert!(junit.contains("<testsuite name=\"e*\""), "{junit}");
    let summary = std::fs::read_to_string(world.path("job.md")).unwrap();
    assert!(summary.contains("FAILED") && summary.contains("PASSED"), "{summary}");
    let is_markup = |line: &&str| !line.is_empty() && !line.starts_with("    ");
    assert_eq!(summary.lines().filter(is_markup).collect::<Vec<_>>(), ["### Load test"; 2]);
}

#[needs("curl", "python3")]
#[test]
fn the_installer_installs_only_an_archive_with_the_right_checksum() {
    let world = World::new();
    let (version, arch) = (env!("CARGO_PKG_VERSION"), std::env::consts::ARCH);
    let system = if cfg!(target_os = "macos") { "apple-darwin" } else { "unknown-linux-gnu" };
    let name = format!("hyperscale-{version}-{arch}-{system}");
    let run = |script: &str| {
        let mut shell = world.of("sh");
        Process::start(shell.args(["-ec", script, ROOT, &name])).end(WITHIN)
    };
    let pack = |program: &str| {
        let script = r#"mkdir -p release "$1"; install program "$1/hyperscale"; tar -czf "release/$1.tar.gz" "$1""#;
        world.write("program", program);
        run(script).expect(0);
    };
    pack("echo released");
    run(r#""$0/packaging/build" installer release "file://$PWD/release/""#).expect(0);

    run("sh release/install.sh 'my bin'").expect(0);
    pack("echo changed");
    run("sh release/install.sh 'my bin'").refuses(1, &["checksum"]);

    assert_eq!(run("'my bin/hyperscale'").stdout, "released");
    let [sums, formula] = ["SHA256SUMS", "hyperscale-load.rb"]
        .map(|file| std::fs::read_to_string(world.path("release").join(file)).unwrap());
    let sum = &sums.lines().find(|line| line.ends_with(".tar.gz")).unwrap()[..64];
    assert!(
        formula.contains(&format!("/release/{name}.tar.gz\"\n      sha256 \"{sum}\"")),
        "{formula}"
    );
}
