//! The cost of reading responses and of sending large bodies, against nginx.

use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;

use anyhow::Context as _;

use crate::duel::{Side, duel};
use crate::process::{Running, is_installed, peak_kib};
use crate::protocols::{k6, ours};
use crate::{Effort, nginx};

const VUS: u32 = 64;
pub(crate) const JSON_CAPTURE: &str = ", capture: { token: { json: $.token } }";

const CSS_SCRIPT: &str = "
import http from 'k6/http';
export default function () {
  const token = http.get(__ENV.ADDRESS).html().find(__ENV.SELECTOR).attr('value');
  if (token !== 'k+9/Q=') throw new Error(token);
}";

/// 18 KB: 200 small objects, and the token after them.
fn json() -> String {
    let item = |n| {
        format!(
            r#"{{"id":{n},"name":"Product number {n}","price":{n}.95,"tags":["new","sale"],"stock":true}}"#
        )
    };
    let items: Vec<String> = (1_000..1_200).map(item).collect();
    format!(r#"{{"items":[{}],"token":"0123456789abcdef"}}"#, items.join(","))
}

/// 30 KB: a list of products, and the form after them.
fn page() -> String {
    let mut page = "<!doctype html><html><head><title>Shop</title></head><body><ul>".to_owned();
    for n in 1_000..1_200 {
        let item = format!(
            r#"<li class="item"><a href="/products/{n}?from=list&amp;page=1">Product number {n}</a>"#
        );
        writeln!(
            page,
            r#"{item} <span class="price">{n}.95</span> <em>new</em> and in stock</li>"#
        )
        .unwrap_or_default();
    }
    page + r#"</ul><form action="/pay"><input name="csrf" value="k&#43;9/Q="></form></body></html>"#
}

/// Starts nginx and returns it with its URL; `None` if it is not installed.
pub(crate) fn serve(directory: &Path) -> anyhow::Result<Option<(Running, String)>> {
    if !is_installed("nginx") {
        println!("# nginx is not installed");
        return Ok(None);
    }
    std::fs::write(directory.join("items.json"), json()).context("writing the JSON")?;
    std::fs::write(directory.join("page.html"), page()).context("writing the page")?;
    nginx::with_files(directory).map(Some)
}

/// A test of one step, which each VU runs `each` times.
pub(crate) fn step(directory: &Path, step: &str, each: u32) -> anyhow::Result<Side> {
    let load = format!("{{ vus: {VUS}, iterations: {each} }}");
    ours(
        directory,
        &format!("workflows: {{ main: {{ load: {load}, steps: [ {{ {step} }} ] }} }}"),
        VUS * each,
    )
}

fn compare_with_wrk(
    name: &str,
    effort: Effort,
    (path, more): (&str, &str),
    each: u32,
) -> anyhow::Result<()> {
    let directory = tempfile::tempdir().context("a directory for tests")?;
    let Some((_nginx, url)) = serve(directory.path())? else { return Ok(()) };
    let url = format!("{url}{path}");
    let mut command = Command::new("wrk");
    command.args(["-t1", &format!("-c{VUS}"), &format!("-d{}", effort.choose(1, 3)), &url]);
    let ours = step(directory.path(), &format!("get: '{url}'{more}"), effort.choose(5, each))?;
    duel(name, effort, ours, Side { command, count: None })
}

/// Tiny responses.
pub(crate) fn plain(effort: Effort) -> anyhow::Result<()> {
    compare_with_wrk("nginx", effort, ("", ""), 6_000)
}

/// Tiny responses, beside a client that makes only the system calls: it reads no response and
/// times nothing.
pub(crate) fn floor(effort: Effort) -> anyhow::Result<()> {
    let directory = tempfile::tempdir().context("a directory for tests")?;
    let (path, each) = (directory.path(), effort.choose(5, 2_000));
    let Some((_nginx, url)) = serve(path)? else { return Ok(()) };
    let port = url.trim_end_matches('/').rsplit(':').next().context("the port of nginx")?;
    let source = format!(
        "enum {{ PORT = {port}, CONNECTIONS = {VUS}, REQUESTS = {} }};\n{}",
        VUS * each,
        include_str!("floor.c")
    );
    let theirs = crate::stack::loop_of(path, "c", &source, VUS * each)?;
    duel("floor", effort, step(path, &format!("get: '{url}'"), each)?, theirs)
}

/// One capture from 18 KB of JSON; wrk only fetches it.
pub(crate) fn json_capture(effort: Effort) -> anyhow::Result<()> {
    compare_with_wrk("json", effort, ("items.json", JSON_CAPTURE), 2_000)
}

/// One capture from the end of a page of 30 KB. k6 has no XPath, so it uses a selector for that too.
pub(crate) fn css_capture(effort: Effort) -> anyhow::Result<()> {
    const SIMPLE: &str = "input[name=csrf]";
    const COMBINED: &str = "ul + form > input[name=csrf]";
    let directory = tempfile::tempdir().context("a directory for tests")?;
    let Some((_nginx, url)) = serve(directory.path())? else { return Ok(()) };
    let (url, each) = (format!("{url}page.html"), effort.choose(1, 300));
    for (name, key, pattern, selector) in [
        ("css", "css", SIMPLE, SIMPLE),
        ("css_tree", "css", COMBINED, COMBINED),
        ("xpath", "xpath", "//input[@name='csrf']/@value", SIMPLE),
    ] {
        let capture = format!("get: '{url}', capture: {{ token: {{ {key}: \"{pattern}\" }} }}");
        // k6 takes about as long for a twentieth of the requests.
        let count = (VUS * each / 20).max(VUS);
        let mut command = k6(directory.path(), CSS_SCRIPT, &url)?;
        command.args(["--vus", &VUS.to_string(), "--iterations", &count.to_string()]);
        command.args(["-e", &format!("SELECTOR={selector}")]);
        duel(
            name,
            effort,
            step(directory.path(), &capture, each)?,
            Side { command, count: Some(count) },
        )?;
    }
    Ok(())
}

/// The memory of 100 VUs that upload one file of 5 MB, each to its own URL.
pub(crate) fn upload(effort: Effort) -> anyhow::Result<()> {
    let directory = tempfile::tempdir().context("a directory for tests")?;
    let target = crate::process::Target::start(false)?;
    std::fs::write(directory.path().join("upload.bin"), vec![7; 5_000_000]).context("the file")?;
    let (vus, each) = (effort.choose(10, 100), effort.choose(1, 3));
    for (name, body) in [
        ("file", "file: upload.bin"),
        ("multipart", "multipart: { vu: '${vu.id}', it: { file: upload.bin } }"),
    ] {
        let test = format!(
            "workflows: {{ main: {{ load: {{ vus: {vus}, iterations: {each} }}, \
             steps: [ {{ post: '{}/?vu=${{vu.id}}', {body}, timeout: 60s }} ] }} }}",
            target.url
        );
        let peak = peak_kib(&mut ours(directory.path(), &test, vus * each)?.command)?;
        println!("figure upload.{name}.peak {} MB", peak * 1_024 / 1_000_000);
    }
    Ok(())
}
