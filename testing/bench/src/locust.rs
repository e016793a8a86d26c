//! One locustfile in Hyperscale and in Locust. All processes of a tool share one core.

use std::path::Path;
use std::process::Command;

use anyhow::Context as _;

use crate::Effort;
use crate::duel::median;
use crate::process::{Core, Target, hyperscale, is_installed, run_with_warnings};

/// Users keep a cookie and a token, and read some JSON or post 1 KB of it. From a second after
/// the ramp, the file measures its own process, and its parent if that is Hyperscale.
const FILE: &str = r#"
import os, random, uuid, gevent, psutil
from locust import HttpUser, between, events, task
WAIT, PATH = float(os.environ["BENCH_WAIT"]), os.environ["BENCH_PATH"]
ORDER = {"items": [{"id": id, "name": "x" * 80} for id in range(10)]}
own = psutil.Process()
processes = [own] + [it for it in [own.parent()] if it.name() == "hyperscale"]

class Shopper(HttpUser):
    wait_time = between(0.5 * WAIT, 1.5 * WAIT)
    def on_start(self):
        self.client.cookies.set("session", uuid.uuid4().hex)
        self.token = {"Authorization": "Bearer " + uuid.uuid4().hex}
    @task(3)
    def read(self):
        url = f"{PATH}?id={random.randrange(100000)}"
        with self.client.get(url, name="read", headers=self.token, catch_response=True) as response:
            if not (response.json() if PATH == "/json" else response.content):
                response.failure("empty")
    @task
    def order(self):
        self.client.post(PATH, json=ORDER, headers=self.token)

@events.init.add_listener
def init(environment, **_):
    def now():
        return sum(sum(it.cpu_times()[:2]) for it in processes), environment.stats.total.num_requests
    start = []
    events.spawning_complete.add_listener(lambda **_: gevent.spawn_later(1, lambda: start.extend(now())))
    @events.test_stopping.add_listener
    def report(**_):
        (cpu, requests), memory = now(), sum(it.memory_info().rss for it in processes)
        print(1e6 * (cpu - start[0]) / (requests - start[1]), memory / 1024, environment.stats.total.median_response_time)
"#;

#[derive(Debug, Clone, Copy)]
struct Measured {
    cpu_us: f64,
    memory_kib: f64,
    median_ms: f64,
    names_generator: bool,
}

#[derive(Debug, Clone, Copy)]
struct Setting {
    users: u32,
    wait: &'static str,
    path: &'static str,
}

pub(crate) fn locust(effort: Effort) -> anyhow::Result<()> {
    if !is_installed("locust") {
        println!("# locust is not installed");
        return Ok(());
    }
    let (directory, target) = (tempfile::tempdir().context("a directory")?, Target::start(false)?);
    std::fs::write(directory.path().join("locustfile.py"), FILE).context("writing the file")?;
    let both = |setting| -> anyhow::Result<[Measured; 2]> {
        let of = |command: &mut Command| {
            measure(command, (directory.path(), &target.url), setting, effort)
        };
        Ok([of(hyperscale()?.arg("locust"))?, of(&mut Command::new("locust"))?])
    };
    let full = Setting { users: 50, wait: "0", path: "/json" };
    let waiting = Setting { users: effort.choose(100, 500), wait: "1", ..full };
    for (name, setting) in [("locust.full", full), ("locust.waiting", waiting)] {
        let rounds = (0..effort.rounds()).map(|_| both(setting)).collect::<Result<Vec<_>, _>>()?;
        let cost = |tool: usize| {
            median(rounds.iter().map(|it| it[tool].cpu_us).collect()).unwrap_or(f64::NAN)
        };
        compare(name, ("cpu", "us"), [0, 1].map(cost));
    }
    let sizes = [100, effort.choose(300, 3_100)];
    let [few, many] = sizes.map(|users| both(Setting { users, wait: "2", ..full }));
    let (few, many, more) = (few?, many?, f64::from(sizes[1] - sizes[0]));
    compare(
        "locust.user",
        ("memory", "KiB"),
        [0, 1].map(|it| (many[it].memory_kib - few[it].memory_kib) / more),
    );
    compare("locust.start", ("memory", "MiB"), few.map(|it| it.memory_kib / 1_024.0));
    let saturated = both(Setting { users: 200, path: "/delay/1", ..full })?;
    compare("locust.saturated", ("median", "ms"), saturated.map(|it| it.median_ms));
    println!(
        "figure locust.saturated.hyperscale.names_generator {} of 1",
        u8::from(saturated[0].names_generator)
    );
    Ok(())
}

fn compare(name: &str, (what, unit): (&str, &str), [ours, theirs]: [f64; 2]) {
    println!("figure {name}.hyperscale.{what} {ours:.2} {unit}");
    println!("figure {name}.locust.{what} {theirs:.2} {unit}");
    println!("ratio {name}.{what}_locust {:.2}", theirs / ours);
}

fn measure(
    command: &mut Command,
    (directory, url): (&Path, &str),
    setting: Setting,
    effort: Effort,
) -> anyhow::Result<Measured> {
    let (users, seconds) = (setting.users.to_string(), effort.choose(3, 8).to_string());
    command.args([
        "--headless",
        "--only-summary",
        "-H",
        url,
        "-u",
        &users,
        "-r",
        &users,
        "-t",
        &seconds,
    ]);
    command.current_dir(directory).env("BENCH_WAIT", setting.wait).env("BENCH_PATH", setting.path);
    let (text, summary, _) = run_with_warnings(command, Core::Last)?;
    let figures: Vec<f64> = text.split_whitespace().map_while(|it| it.parse().ok()).collect();
    let [cpu_us, memory_kib, median_ms] = figures[..] else {
        anyhow::bail!("no figures: {text}{summary}")
    };
    Ok(Measured {
        cpu_us,
        memory_kib,
        median_ms,
        names_generator: summary.contains("the load generator was a bottleneck"),
    })
}
