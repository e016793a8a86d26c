//! Looks for everything in `needs.txt`, and tells Cargo which files would change the result.
//!
//! A requirement that is met is watched as one file. Whole directories are watched only while
//! something is missing, because each change in them recompiles the tests.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;
use std::{env, fs, io};

const REQUIRE_ALL: &str = "HYPERSCALE_REQUIRE_ALL";
const POSTGRESQL: &str = "/usr/lib/postgresql";
const FIND_MODULE: &str =
    "import importlib.util, sys; print(importlib.util.find_spec(sys.argv[1]).origin)";
const LIST_SITES: &str =
    "import site; print(*site.getsitepackages(), site.getusersitepackages(), sep='\\n')";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=needs.txt");
    println!("cargo::rerun-if-env-changed={REQUIRE_ALL}");
    let is_required = env::var_os(REQUIRE_ALL).is_some_and(|all| !all.is_empty() && all != "0");
    let mut machine = Machine {
        root: PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../.."),
        out: env::var("OUT_DIR")?.into(),
        watched: BTreeSet::new(),
    };
    let mut table = String::new();
    let needs = fs::read_to_string("needs.txt")?;
    for need in needs.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let lack = if is_required { None } else { machine.lack(need)? };
        writeln!(table, "{need}\t{}", lack.unwrap_or_default())?;
    }
    fs::write(machine.out.join("needs.tsv"), table)?;
    if !is_required {
        machine.watch()?;
    }
    Ok(())
}

struct Machine {
    root: PathBuf,
    out: PathBuf,
    watched: BTreeSet<PathBuf>,
}

impl Machine {
    /// Describes a need if this machine does not meet it.
    fn lack(&mut self, need: &str) -> io::Result<Option<String>> {
        let (kind, name) = need.split_once(':').unwrap_or(("program", need));
        let (is_met, description) = match kind {
            "program" => (self.has_program(name, Vec::new()), "the program"),
            "postgresql" => (self.has_postgresql(name), "the PostgreSQL program"),
            "mysql" => (self.has_mysql(name), "the MySQL (not MariaDB) program"),
            "python" => (self.has_python_module(name), "the Python module"),
            "npm" => (self.has_npm_package(name), "the npm package"),
            "namespace" => (self.has_namespace(name), "the right to create the namespace"),
            "privilege" => (self.is_privileged(), "the Linux privileges of"),
            "system" => (env::consts::OS == name, "the system"),
            _ => return Err(io::Error::other(format!("needs.txt: unknown kind in `{need}`"))),
        };
        Ok((!is_met).then(|| format!("{description} `{name}`")))
    }

    fn has_program(&mut self, name: &str, mut directories: Vec<PathBuf>) -> bool {
        let path = env::var_os("PATH").unwrap_or_default();
        directories.extend(env::split_paths(&path).filter(|directory| directory.is_absolute()));
        let is_program = |file: &PathBuf| {
            file.metadata().is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
        };
        let found = directories.iter().map(|directory| directory.join(name)).find(is_program);
        self.note(found, directories)
    }

    fn has_postgresql(&mut self, name: &str) -> bool {
        let versions = fs::read_dir(POSTGRESQL).into_iter().flatten().flatten();
        let directories = versions.map(|version| version.path().join("bin"));
        self.has_program(name, directories.chain([POSTGRESQL.into()]).collect())
    }

    fn has_mysql(&mut self, name: &str) -> bool {
        let version = stdout_of(Command::new(name).arg("--version"));
        self.has_program(name, Vec::new()) && version.is_some_and(|text| !text.contains("MariaDB"))
    }

    fn has_python_module(&mut self, name: &str) -> bool {
        let python = |code: &str| stdout_of(Command::new("python3").args(["-c", code, name]));
        let found = python(FIND_MODULE).map(PathBuf::from).filter(|file| file.is_file());
        let sites = if found.is_none() { python(LIST_SITES) } else { None };
        let sites = sites.unwrap_or_default().lines().map(PathBuf::from).collect();
        self.has_program("python3", Vec::new()) && self.note(found, sites)
    }

    fn has_npm_package(&mut self, name: &str) -> bool {
        let package = self.root.join(".ci/node/node_modules").join(name);
        let found = Some(package.join("package.json")).filter(|file| file.is_file());
        self.note(found, vec![package])
    }

    fn has_namespace(&mut self, kind: &str) -> bool {
        let mut unshare = Command::new("unshare");
        unshare.arg("--map-root-user").arg(format!("--{kind}"));
        if kind == "mount" {
            unshare.args(["mount", "-t", "tmpfs", "tmpfs"]).arg(&self.out);
        } else {
            unshare.arg("true");
        }
        self.has_program("unshare", Vec::new()) && stdout_of(&mut unshare).is_some()
    }

    /// The user's ID does not tell, because root lacks these privileges in most containers.
    fn is_privileged(&mut self) -> bool {
        self.has_program("unshare", Vec::new())
            && stdout_of(Command::new("unshare").args(["--net", "--mount", "true"])).is_some()
    }

    /// Watches the file that was found, or else the places where it could appear.
    fn note(&mut self, found: Option<PathBuf>, places: Vec<PathBuf>) -> bool {
        let is_found = found.is_some();
        self.watched.extend(found.map_or(places, |file| vec![file]));
        is_found
    }

    fn watch(&self) -> io::Result<()> {
        for variable in ["PATH", "PYTHONPATH", "USER"] {
            println!("cargo::rerun-if-env-changed={variable}");
        }
        // For Cargo, a missing path has always changed. In a watched directory, however, it skips a
        // dangling link until the link's target appears.
        let links = self.out.join("absent");
        if links.exists() {
            fs::remove_dir_all(&links)?;
        }
        fs::create_dir(&links)?;
        for (number, path) in self.watched.iter().enumerate() {
            if path.exists() {
                rerun_if_changed(path);
            } else {
                symlink(path, links.join(number.to_string()))?;
            }
        }
        fs::File::open(&links)?.set_modified(SystemTime::UNIX_EPOCH)?;
        rerun_if_changed(&links);
        Ok(())
    }
}

fn rerun_if_changed(path: &Path) {
    println!("cargo::rerun-if-changed={}", path.display());
}

/// The output of a command, if it starts and succeeds.
fn stdout_of(command: &mut Command) -> Option<String> {
    let output = command.output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
