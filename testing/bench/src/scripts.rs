//! k6 scripts: their cost compared with k6 itself, and how many third-party scripts run.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Context as _;

use crate::Effort;
use crate::clock::{now, sleep, until};
use crate::duel::{Side, duel};
use crate::process::{Core, Running, Target, hyperscale, is_installed, resident_kib, run, spawn};

const GET: &str = "import http from 'k6/http'; import { check } from 'k6';\n\
    export default function () { const res = http.get(`${__ENV.TARGET}/json`); check(res, { ok: (r) => r.status === 200 }); }\n";
const JOURNEY: &str = "import http from 'k6/http'; import { check, group } from 'k6'; import { Trend } from 'k6/metrics';\n\
    const T = __ENV.TARGET, total = new Trend('total', true);\n\
    const headers = { 'Content-Type': 'application/json' };\n\
    export default function () {\n\
      let spent = 0;\n\
      group('browse', () => { for (const path of ['/', '/json', '/json/7']) { const r = http.get(T + path); spent += r.timings.duration; check(r, { ok: (r) => r.status === 200 }); } });\n\
      group('buy', () => { for (const n of [1, 2, 3]) { const r = http.post(`${T}/echo`, JSON.stringify({ n, items: [{ id: 7, price: 1.5 }] }), { headers }); spent += r.timings.duration; check(r, { echoed: (r) => r.json('n') === n }); } });\n\
      total.add(spent);\n\
    }\n";
/// Typical response processing: a name, the function body, and the number of iterations for k6.
const WORK: [(&str, &str, u32); 5] = [
    (
        "json",
        "const ids = http.get(`${T}items.json`).json().items.filter((item) => item.price > 1100).map((item) => item.id);\n\
         verify(ids.length === 100);",
        1_000,
    ),
    (
        "json_path",
        "verify(http.get(`${T}items.json`).json('token') === '0123456789abcdef');",
        3_000,
    ),
    (
        "regex",
        r#"verify(http.get(`${T}page.html`).body.match(/name="csrf" value="([^"]+)"/)[1] === 'k&#43;9/Q=');"#,
        3_000,
    ),
    (
        "signed",
        "const body = JSON.stringify({ order: __ITER, items: [{ id: 7, price: 1.5 }] }), time = String(Date.now());\n\
         const signed = ['POST', '/', time, crypto.sha256(body, 'hex')].join('\\n');\n\
         const signature = crypto.hmac('sha256', 'secret', signed, 'base64');\n\
         const headers = { 'Content-Type': 'application/json', 'X-Time': time, Authorization: `HMAC key:${signature}` };\n\
         verify(http.post(__ENV.TARGET, body, { headers }).status === 200);",
        5_000,
    ),
    (
        "html",
        "verify(http.get(`${T}page.html`).html().find('input[name=csrf]').attr('value') === 'k+9/Q=');",
        700,
    ),
];
/// The prelude of each `WORK` script. A wrong result fails a threshold, and thereby the benchmark.
const WORK_PRELUDE: &str = "import http from 'k6/http'; import crypto from 'k6/crypto'; import { check } from 'k6';\n\
    export const options = { thresholds: { checks: ['rate==1'], right: ['count>0'] } };\n\
    import { Counter } from 'k6/metrics'; const right = new Counter('right'), T = __ENV.FILES;\n\
    const verify = (isRight) => check(isRight, { right: isRight }) && __ITER === 0 && right.add(1);\n";
const WAIT: &str = "import http from 'k6/http'; import { sleep } from 'k6';\n\
    export default function () { http.get(`${__ENV.TARGET}/json`); sleep(60); }\n";
const START: &str = "import exec from 'k6/execution'; import { sleep } from 'k6'; import { Trend } from 'k6/metrics';\n\
    const late = new Trend('late');\n\
    export default function () { late.add(Date.now() - exec.scenario.startTime); sleep(2); }\n\
    export const handleSummary = (data) => ({ stdout: `latest ${data.metrics.late.values.max}\\n` });\n";

/// Time limit for one third-party script.
const SCRIPT_SECONDS: &str = "20";

/// CPU time per iteration and memory per VU, compared with k6.
pub(crate) fn scripts(effort: Effort) -> anyhow::Result<()> {
    let target = Target::start(false)?;
    let folder = tempfile::tempdir().context("a directory for scripts")?;
    let write = |name: &str, code: &str| -> anyhow::Result<PathBuf> {
        let path = folder.path().join(name);
        std::fs::write(&path, code).context("writing a script")?;
        Ok(path)
    };
    let nginx = crate::reading::serve(folder.path())?;
    let files = nginx.as_ref().map_or("", |(_, url)| url);
    let count = effort.choose(1_000, 15_000);
    let plain = [("get", GET.to_owned(), count), ("journey", JOURNEY.to_owned(), count / 6)];
    let work = WORK.iter().filter(|_| nginx.is_some()).map(|(name, body, count)| {
        let code = format!("{WORK_PRELUDE}export default function () {{\n{body}\n}}\n");
        (*name, code, effort.choose(50, *count))
    });
    for (name, code, count) in plain.into_iter().chain(work) {
        let script = write(&format!("{name}.js"), &code)?;
        let side = |mut command: Command, more, count| {
            // Most scripts read only one of them, and an unread `-e` is refused.
            command.env("TARGET", &target.url).env("FILES", files);
            side(command, &["--vus=50", more], &script, count)
        };
        // Both tools run for about the same time, so that startup has the same weight.
        let ours = side(hyperscale()?, "--cores=1", count * effort.choose(1, 6));
        let theirs = side(Command::new("k6"), "--no-usage-report", count);
        duel(&format!("script_{name}"), effort, ours, theirs)?;
    }
    println!("figure script_1000_vus.started {} ms", start_time(&write("start.js", START)?)?);
    memory(&write("wait.js", WAIT)?, effort)
}

/// The memory of VUs that have a connection, beside that of k6.
fn memory(script: &Path, effort: Effort) -> anyhow::Result<()> {
    let vus = effort.choose(1_000, 10_000);
    for tool in ["hyperscale", "k6"] {
        let command = || -> anyhow::Result<Command> {
            let (mut command, flag) = match tool {
                "k6" => (Command::new(tool), "--no-usage-report"),
                _ => (hyperscale()?, "--cores=1"),
            };
            command.args(["run", flag]);
            Ok(command)
        };
        if tool == "k6" && !is_installed(tool) {
            continue;
        }

        let (few, _) = waiting(command()?, script, 10)?;
        let (many, started) = waiting(command()?, script, vus)?;
        #[expect(clippy::cast_precision_loss, reason = "a few digits are shown")]
        let each = many.saturating_sub(few) as f64 / f64::from(vus - 10);
        println!("figure script_{vus}_vus.{tool}.total {} MiB", many / 1_024);
        println!("figure script_{vus}_vus.{tool}.each {each:.1} KiB");
        println!("figure script_{vus}_vus.{tool}.connected {} ms", started.as_millis());
    }
    Ok(())
}

fn side(mut command: Command, flags: &[&str], script: &Path, count: u32) -> Side {
    command.args(["run", "--quiet"]).args(flags);
    command.args(["--iterations", &count.to_string()]).arg(script);
    Side { command, count: Some(count) }
}

/// Our side of `get` and `check`, to count instructions. It has few VUs, because a request costs
/// more if it ends in a later window, and how many do that depends on the speed of the machine.
pub(crate) fn get(directory: &Path, target: &Target, count: u32) -> anyhow::Result<Side> {
    let script = directory.join("get.js");
    std::fs::write(&script, GET).context("writing a script")?;
    let flags = ["--vus=2", "--cores=1", "-e", &format!("TARGET={}", target.url)];
    Ok(side(hyperscale()?, &flags, &script, count))
}

/// Milliseconds from the start of the load until the last of 1,000 VUs runs its function.
fn start_time(script: &Path) -> anyhow::Result<f64> {
    let mut command = hyperscale()?;
    command.args(["run", "--quiet", "--cores=1", "--vus=1000", "--iterations=1000"]).arg(script);
    let (output, _) = run(&mut command, Core::Last)?;
    let latest = output.lines().find_map(|line| line.strip_prefix("latest ")?.parse().ok());
    latest.with_context(|| format!("no start time in {output}"))
}

/// Resident memory in KiB once all VUs have a connection, and the time from exec until then.
fn waiting(mut command: Command, script: &Path, vus: u32) -> anyhow::Result<(u64, Duration)> {
    let target = Target::start(false)?;
    command.args(["--quiet", "-d", "60s", "--vus", &vus.to_string()]);
    command.args(["-e", &format!("TARGET={}", target.url)]).arg(script);
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let start = now();
    let generator = Running(spawn(&mut command, Core::Last)?);
    until("a request of each VU", Duration::from_secs(50), || {
        Ok(target.stats()?.requests >= u64::from(vus))
    })?;
    let started = start.elapsed();
    sleep(Duration::from_secs(2)); // The first reports take memory, too.
    Ok((resident_kib(generator.0.id())?, started))
}

/// Runs each script once against a server that accepts every request, and groups failures by cause.
pub(crate) fn conformance(paths: &[String]) -> anyhow::Result<()> {
    let (plain, tls) = (Target::start(false)?, Target::start(true)?);
    let address = |url: &str| url.split("://").nth(1).unwrap_or_default().to_owned();
    let proxy = proxy(address(&plain.url), address(&tls.url))?;
    let mut scripts = Vec::new();
    paths.iter().try_for_each(|path| collect(Path::new(path), &mut scripts))?;
    scripts.sort();
    let (mut ran, mut causes) = (0, BTreeMap::<String, Vec<String>>::new());
    for script in &scripts {
        let mut command = Command::new("timeout");
        command.arg(SCRIPT_SECONDS).arg(hyperscale()?.get_program());
        command.args(["run", "--debug", "--force", "--insecure", "--set"]);
        command.arg(format!("defaults.net.proxy=http://{proxy}")).arg(script);
        command.env("HYPERSCALE_LOG", "error").stdin(Stdio::null()).stdout(Stdio::null());
        let output = command.stderr(Stdio::piped()).output().context("running a script")?;
        let text = String::from_utf8_lossy(&output.stderr);
        match cause(&text, output.status.code()) {
            None => ran += 1,
            Some(cause) => {
                causes.entry(cause).or_default().push(script.display().to_string());
            }
        }
    }
    let mut causes: Vec<_> = causes.into_iter().collect();
    causes.sort_by_key(|(_, scripts)| std::cmp::Reverse(scripts.len()));
    println!("{ran} of {} scripts run", scripts.len());
    for (cause, scripts) in causes {
        println!("{:5} {cause}", scripts.len());
        scripts.iter().take(3).for_each(|script| println!("        {script}"));
    }
    Ok(())
}

/// Collects the files that look like runnable k6 scripts.
fn collect(path: &Path, scripts: &mut Vec<PathBuf>) -> anyhow::Result<()> {
    if path.is_dir() {
        let entries = std::fs::read_dir(path).with_context(|| path.display().to_string())?;
        for entry in entries {
            let entry = entry.context("an entry of a folder")?.path();
            if !entry.ends_with("node_modules") {
                collect(&entry, scripts)?;
            }
        }
        return Ok(());
    }
    let kind = path.extension().and_then(|kind| kind.to_str());
    if matches!(kind, Some("js" | "ts" | "mjs" | "cjs")) {
        let text = String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned();
        if text.contains("k6") && (text.contains("export default") || text.contains("scenarios")) {
            scripts.push(path.to_owned());
        }
    }
    Ok(())
}

/// The reason why a script did not run, without script-specific details; `None` if it ran.
fn cause(text: &str, code: Option<i32>) -> Option<String> {
    let line = |part: &str| text.lines().find(|line| line.contains(part)).map(str::to_owned);
    if let Some(line) = line("the script threw") {
        let what = line.split(": ").skip(1).collect::<Vec<_>>().join(": ");
        return Some(format!("threw {}", what.split(" at ").next().unwrap_or_default()));
    }
    match code {
        Some(0 | 99 | 108 | 110) => None,
        Some(124) => Some(format!("still runs after {SCRIPT_SECONDS} s")),
        Some(104 | 107) => {
            let message =
                text.lines().filter(|line| !line.trim().is_empty()).nth(1).unwrap_or(text);
            let at = message.find(": ").map_or(0, |at| at + 2);
            Some(message[at..].chars().take(100).collect())
        }
        other => Some(format!("exit code {other:?}")),
    }
}

/// Starts a proxy that forwards every request to one server, and every tunnel to another.
fn proxy(plain: String, tls: String) -> anyhow::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").context("a port for the proxy")?;
    let address = listener.local_addr().context("the address of the proxy")?.to_string();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let (plain, tls) = (plain.clone(), tls.clone());
            // A broken connection only means that its script has ended.
            std::thread::spawn(move || drop(relay(stream, &plain, &tls)));
        }
    });
    Ok(address)
}

fn relay(mut client: TcpStream, plain: &str, tls: &str) -> std::io::Result<()> {
    let mut first = [0; 8];
    while client.peek(&mut first)? < first.len() {
        std::thread::yield_now();
    }
    let server = if first.starts_with(b"CONNECT ") {
        let mut head = Vec::new();
        let mut byte = [0];
        while !head.ends_with(b"\r\n\r\n") {
            client.read_exact(&mut byte)?;
            head.push(byte[0]);
        }
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        TcpStream::connect(tls)?
    } else {
        TcpStream::connect(plain)?
    };
    let (mut from_client, mut to_server) = (client.try_clone()?, server.try_clone()?);
    let up = std::thread::spawn(move || {
        let copied = std::io::copy(&mut from_client, &mut to_server);
        drop(to_server.shutdown(Shutdown::Write));
        copied
    });
    std::io::copy(&mut &server, &mut client)?;
    client.shutdown(Shutdown::Both)?;
    up.join().map_or(Ok(()), |copied| copied.map(drop))
}
