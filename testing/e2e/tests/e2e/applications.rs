//! Web applications that tests run against.

use std::path::Path;
use std::time::Duration;

use hyperscale_testkit::{Process, World, get_json};
use serde_json::Value;

pub(crate) const PASSWORD: &str = "pa ss+w%rd:9Zq";
/// Redmine migrates a new database before it listens, which takes minutes beside other tests.
const START_TIMEOUT: Duration = Duration::from_secs(300);

/// An application of `tests/servers`.
pub(crate) struct Application {
    pub(crate) process: Process,
    pub(crate) address: String,
}

impl Application {
    pub(crate) fn start(world: &World, file: &str, more: &[&str]) -> Self {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/servers").join(file);
        let process =
            Process::start(world.of("python3").arg("-B").arg(file).arg(PASSWORD).args(more));
        let port = process.announced_within("listening on", START_TIMEOUT);
        let address = format!("127.0.0.1:{port}");
        Self { process, address }
    }

    pub(crate) fn django(world: &World) -> Self {
        Self::start(world, "django_admin.py", &[])
    }

    pub(crate) fn notes(world: &World, token_seconds: &str) -> Self {
        Self::start(world, "fastapi_notes.py", &[token_seconds])
    }

    pub(crate) fn roundup(world: &World) -> Self {
        Self::start(world, "roundup_tracker.py", &[])
    }

    pub(crate) fn pool(world: &World, size: &str, millis: &str) -> Self {
        Self::start(world, "pool.py", &[size, millis])
    }

    pub(crate) fn get(&self, path: &str) -> Value {
        get_json(&self.address, path).unwrap()
    }
}
