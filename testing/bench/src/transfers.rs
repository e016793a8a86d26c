//! CPU time of DNS compared with dnsperf, of SMTP and FTP with curl, and of SFTP and SCP with
//! OpenSSH.

use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Context as _;

use crate::duel::{Side, duel};
use crate::process::{Core, Running, is_installed, run, spawn};
use crate::protocols::ours;
use crate::{Effort, clock};

/// A temporary directory that contains `file` (10 KB), and a free port.
struct Fixture {
    directory: tempfile::TempDir,
    port: u16,
}

impl Fixture {
    /// `None` if a program or a Python module is missing.
    fn new(programs: &[&str], module: Option<&str>) -> anyhow::Result<Option<Self>> {
        let lacks = |name: &&str| {
            run(Command::new("python3").args(["-c", &format!("import {name}")]), Core::Any).is_err()
        };
        if let Some(name) =
            programs.iter().copied().find(|name| !is_installed(name)).or(module.filter(lacks))
        {
            println!("# {name} is not installed");
            return Ok(None);
        }
        let directory = tempfile::tempdir().context("a directory for tests")?;
        let port = TcpListener::bind("127.0.0.1:0")
            .and_then(|it| it.local_addr())
            .context("a free port")?
            .port();
        let fixture = Self { directory, port };
        fixture.write("file", &text().replace('\n', "\r\n"))?;
        Ok(Some(fixture))
    }

    fn path(&self) -> &Path {
        self.directory.path()
    }

    fn write(&self, name: &str, text: &str) -> anyhow::Result<()> {
        std::fs::write(self.path().join(name), text).with_context(|| format!("writing {name}"))
    }

    /// Builds a command by splitting `line` at whitespace.
    fn command(&self, line: &str) -> Command {
        let mut words = line.split_whitespace();
        let mut command = Command::new(words.next().unwrap_or_default());
        command.args(words).current_dir(self.path());
        command
    }

    fn serve(&self, script: &str) -> anyhow::Result<Running> {
        let mut command = self.command("sh -c");
        command.arg(format!("exec {script}")).stdout(Stdio::null()).stderr(Stdio::null());
        let server = Running(spawn(&mut command, Core::First)?);
        let listens = || Ok(TcpStream::connect(("127.0.0.1", self.port)).is_ok());
        clock::until("the server listens", Duration::from_secs(20), listens)?;
        Ok(server)
    }

    /// Both sides perform `count` operations; Hyperscale does so with one step.
    fn duel(
        &self,
        name: &str,
        effort: Effort,
        (vus, count): (u32, u32),
        step: &str,
        theirs: &str,
    ) -> anyhow::Result<()> {
        let test = format!(
            "workflows: {{ main: {{ load: {{ vus: {vus}, iterations: {} }}, steps: [ {step} ] }} }}",
            count / vus
        );
        let theirs = Side { command: self.command(theirs), count: Some(count) };
        duel(name, effort, ours(self.path(), &test, count)?, theirs)
    }
}

fn text() -> String {
    format!("{}\n", "a".repeat(62)).repeat(156)
}

/// 64 concurrent queries against dnsmasq.
pub(crate) fn dns(effort: Effort) -> anyhow::Result<()> {
    let Some(fixture) = Fixture::new(&["dnsmasq"], None)? else { return Ok(()) };
    let (port, count) = (fixture.port, 64 * effort.choose(20, 4_000));
    let _server = fixture.serve(&format!(
        "dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --bind-interfaces \
         --listen-address=127.0.0.1 --port={port} --host-record=shop.test,127.0.0.7"
    ))?;
    fixture.write("questions", "shop.test A\n")?;
    let step = format!("dns: {{ url: 'dns://127.0.0.1:{port}', name: shop.test }}");
    let theirs = format!("dnsperf -s 127.0.0.1 -p {port} -d questions -e -q 64 -n {count}");
    fixture.duel("dns", effort, (64, count), &step, &theirs)
}

/// Mails of 10 KB over one connection, against aiosmtpd. Only Hyperscale composes them.
pub(crate) fn smtp(effort: Effort) -> anyhow::Result<()> {
    let Some(fixture) = Fixture::new(&[], Some("aiosmtpd"))? else { return Ok(()) };
    let (port, count) = (fixture.port, effort.choose(20, 3_000));
    let _server = fixture
        .serve(&format!("python3 -m aiosmtpd -n -l 127.0.0.1:{port} -c aiosmtpd.handlers.Sink"))?;
    let url = format!("smtp://127.0.0.1:{port}");
    fixture.write(
        "mails",
        &format!("url = {url}/localhost\nupload-file = file\n").repeat(count as usize),
    )?;
    let step =
        format!("smtp: {{ url: '{url}', from: a@b.test, to: c@b.test, text: {:?} }}", text());
    let theirs =
        "curl -q -sS --fail-early --noproxy * --mail-from a@b.test --mail-rcpt c@b.test -K mails";
    fixture.duel("smtp", effort, (1, count), &step, theirs)
}

/// Downloads of 10 KB with one login, against pyftpdlib.
pub(crate) fn ftp(effort: Effort) -> anyhow::Result<()> {
    let Some(fixture) = Fixture::new(&[], Some("pyftpdlib"))? else { return Ok(()) };
    let (port, count) = (fixture.port, effort.choose(20, 2_000));
    let _server = fixture.serve(&format!("python3 -m pyftpdlib -i 127.0.0.1 -p {port}"))?;
    let url = format!("ftp://127.0.0.1:{port}");
    fixture.write("urls", &format!("url = {url}/file\n").repeat(count as usize))?;
    let step = format!("ftp: {{ url: '{url}', get: file }}");
    fixture.duel("ftp", effort, (1, count), &step, "curl -q -sS --fail-early --noproxy * -K urls")
}

/// Transfers of 10 KB against OpenSSH: downloads with one login for SFTP, and uploads for SCP.
/// OpenSSH's `scp` sends all files to one server process, while each of our uploads starts a new
/// one.
pub(crate) fn ssh(effort: Effort) -> anyhow::Result<()> {
    let Some(fixture) = Fixture::new(&["sshd", "ssh-keygen"], None)? else { return Ok(()) };
    let (port, here) = (fixture.port, fixture.path().display());
    run(fixture.command("ssh-keygen -q -t ed25519 -f key -N").arg(""), Core::Any)?;
    let user = run(&mut fixture.command("id -un"), Core::Any)?.0.trim().to_owned();
    if user == "root" {
        std::fs::create_dir_all("/run/sshd").context("the directory that sshd needs")?;
    }
    let config = format!(
        "ListenAddress 127.0.0.1:{port}\nHostKey {here}/key\nAuthorizedKeysFile {here}/key.pub\nPidFile none\n\
         StrictModes no\nAuthenticationMethods publickey\nSetEnv HOME={here}\nSubsystem sftp internal-sftp\n"
    );
    fixture.write("sshd.conf", &config)?;
    let _server = fixture.serve("\"$(command -v sshd)\" -D -f sshd.conf")?;
    let key = std::fs::read_to_string(fixture.path().join("key")).context("reading the key")?;
    let step = |scheme: &str, more: &str| {
        format!(
            "{scheme}: {{ url: '{scheme}://{user}@127.0.0.1:{port}', key: {key:?}, host_key: any, {more} }}"
        )
    };
    let options = format!(
        "-q -F none -i key -P {port} -o StrictHostKeyChecking=no -o UserKnownHostsFile=known"
    );

    let count = effort.choose(20, 5_000);
    fixture.write("batch", &format!("@get {here}/file /dev/null\n").repeat(count as usize))?;
    let theirs = format!("sftp {options} -b batch 127.0.0.1");
    fixture.duel(
        "sftp",
        effort,
        (1, count),
        &step("sftp", &format!("get: {here}/file")),
        &theirs,
    )?;

    let count = effort.choose(20, 1_000);
    std::fs::create_dir(fixture.path().join("in")).context("a directory for uploads")?;
    let theirs = format!("scp -O {options} {} 127.0.0.1:{here}/in", "file ".repeat(count as usize));
    fixture.duel(
        "scp",
        effort,
        (1, count),
        &step("scp", &format!("put: {here}/in/file, file: file")),
        &theirs,
    )
}
