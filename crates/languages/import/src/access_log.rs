//! Access logs in the common or combined format: their mix of paths at their average rate, or each
//! line at its time.

mod replay;

use std::collections::BTreeMap;

use hyperscale_model::SplitMix;
use hyperscale_model::calendar::parse_instant;

use crate::model::{Test, Workflow};
use crate::names::{identifier, is_id_segment, is_jwt, is_secret, subject};
use crate::request::Request;
use crate::step::Step;
use crate::text::Text;
use crate::yaml::Yaml;
pub(crate) use replay::use_paths_of_rows;

/// Maximum number of path patterns with a step of their own. All others share one step.
const STEPS_MAX: usize = 30;
/// Maximum number of distinct path patterns tracked while the log is read.
const PATTERNS_MAX: usize = 2_000;
/// Maximum number of URLs sampled per pattern. Duplicates preserve their frequencies.
const SAMPLE_MAX: usize = 1_000;
const OTHERS: &str = "other paths";
const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

struct Line<'a> {
    /// In seconds.
    time: u64,
    /// The fraction of the second, if the log has one.
    millis: Option<u64>,
    /// The address and the user, and the user agent.
    client: (&'a str, &'a str),
    method: &'a str,
    target: &'a str,
    status: u16,
}

/// `HOST - USER [10/Oct/2026:13:55:36 -0700] "GET /a HTTP/1.1" 200 …`
fn parse(line: &str) -> Option<Line<'_>> {
    let (address, rest) = line.split_once('[')?;
    let (time, rest) = rest.split_once("] \"")?;
    let time = time.rsplit('[').next()?;
    let (request, rest) = rest.split_once("\" ")?;
    let month = MONTHS.iter().position(|name| time.get(3..6) == Some(name))? + 1;
    let (day, year, clock) = (time.get(..2)?, time.get(7..11)?, time.get(12..20)?);
    let fraction = time.get(20..)?.split(' ').next()?.strip_prefix(['.', ',']);
    let millis = fraction.and_then(|digits| format!("{digits:0<3}").get(..3)?.parse().ok());
    let client = (address, rest.split('"').nth(3).unwrap_or_default());
    let zone = time.rsplit(' ').next()?.split_at_checked(3)?;
    let time =
        parse_instant(&format!("{year}-{month:02}-{day}T{clock}{}:{}", zone.0, zone.1))? / 1_000;
    let mut words = request.split(' ');
    let (method, target) = (words.next()?, words.next()?);
    Some(Line {
        time,
        millis,
        client,
        method,
        target,
        status: rest.split(' ').next()?.trim().parse().ok()?,
    })
}

pub(crate) fn is_line(line: &str) -> bool {
    parse(line).is_some()
}

#[derive(Default)]
struct PathPattern<'a> {
    count: usize,
    sample: Vec<&'a str>,
}

impl<'a> PathPattern<'a> {
    /// Each URL has the same chance to be in the sample (Vitter's algorithm R).
    fn add(&mut self, target: &'a str, random: &mut SplitMix) {
        self.count += 1;
        let at = usize::try_from(random.below(self.count as u64)).unwrap_or(usize::MAX);
        match self.sample.len() < SAMPLE_MAX {
            true => self.sample.push(target),
            false => self.sample.get_mut(at).into_iter().for_each(|kept| *kept = target),
        }
    }
}

/// The path of a target, with `:id` for the segments that look like IDs.
fn shape_of(target: &str) -> String {
    let segments = target.split('?').next().unwrap_or_default().split('/');
    segments.map(|it| if is_id_segment(it) { ":id" } else { it }).collect::<Vec<_>>().join("/")
}

fn skip_reason(line: &Line<'_>) -> Option<String> {
    let query = line.target.split_once('?').map_or("", |(_, query)| query);
    let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let is_path = line.target.starts_with('/')
        && !line.target.starts_with("//")
        && !line.target.contains(['\\', '"', '#']);
    Some(
        match () {
            () if !["GET", "HEAD"].contains(&line.method) => {
                "other methods than GET and HEAD, whose bodies no log has"
            }
            () if line.status >= 400 || line.status < 200 => {
                "requests that failed, or opened a WebSocket"
            }
            () if !is_path
                || line.target.contains("/..")
                || line.target.contains(char::is_control) =>
            {
                "a target that is not a usual path"
            }
            () if pairs.any(|(name, value)| is_secret(name) || is_jwt(value)) => {
                "URLs with a token or a password"
            }
            () => return None,
        }
        .to_owned(),
    )
}

fn step(test: &mut Test<'_>, (method, shape): (&str, &str), kind: &PathPattern<'_>) -> Step {
    let mut request = Request::new(shape, method);
    request.name = format!("{method} {shape}");
    match kind.sample.split_first().filter(|(first, rest)| rest.iter().all(|it| it == *first)) {
        Some((only, _)) => request.set_url(&(*only).into()),
        None => {
            let name = test.names.unique(&identifier(&subject(shape)), '_');
            let rows: String =
                kind.sample.iter().map(|url| format!("\"{}\"\n", &url[1..])).collect();
            let path = test.add_file(
                &format!("{name}.csv"),
                format!("path\n{}", rows.replace("\"\"\n", "?\n")).into_bytes(),
            );
            request.url = Text::from("/").and(Text::value(format!("{name}.path")));
            test.data.push((
                name,
                Yaml::map([
                    ("csv", Yaml::path(&path)),
                    ("delimiter", Yaml::fixed(",")),
                    ("pick", Yaml::plain("random")),
                ]),
            ));
        }
    }
    request.into()
}

pub(crate) fn read(text: &str, test: &mut Test<'_>) -> Result<(), String> {
    let (mut kinds, mut random) =
        (BTreeMap::<(&str, String), PathPattern<'_>>::new(), SplitMix::new(0));
    let (mut first, mut last) = (u64::MAX, 0);
    let mut kept = Vec::new();
    // Servers log other bytes than ASCII as `\xC3`, which a URL has as `%C3`.
    let encoded = text.contains("\\x").then(|| text.replace("\\x", "%"));
    let text = encoded.as_deref().unwrap_or(text);
    for (line, number) in text.lines().zip(1u64..).filter(|(line, _)| !line.trim().is_empty()) {
        let Some(line) = parse(line) else {
            test.report.leave_out(
                &format!("line {number}"),
                "lines that are not in the common or combined format",
            );
            continue;
        };
        (first, last) = (first.min(line.time), last.max(line.time));
        if let Some(why) = skip_reason(&line) {
            test.report.leave_out(&format!("line {number}"), &why);
            continue;
        }
        test.report.requests.add(true);
        let key = Some((line.method, shape_of(line.target)))
            .filter(|key| kinds.len() < PATTERNS_MAX || kinds.contains_key(key));
        kinds
            .entry(key.unwrap_or((line.method, OTHERS.to_owned())))
            .or_default()
            .add(line.target, &mut random);
        kept.extend(test.options.replay.map(|_| line));
    }
    let mut kinds: Vec<_> = kinds.into_iter().collect();
    kinds.sort_by_key(|((_, shape), kind)| (shape == OTHERS, std::cmp::Reverse(kind.count)));
    let named = kinds.iter().take(STEPS_MAX).filter(|((_, shape), _)| shape != OTHERS).count();
    let mut others = BTreeMap::<&str, PathPattern<'_>>::new();
    for ((method, _), kind) in kinds.split_off(named) {
        let all = others.entry(method).or_default();
        kind.sample.iter().cycle().take(kind.count).for_each(|url| all.add(url, &mut random));
    }
    kinds.extend(others.into_iter().map(|(method, kind)| ((method, OTHERS.to_owned()), kind)));
    // The log has a line for each request that a redirect led to.
    test.http.push(("redirects", Yaml::plain(0)));
    if let Some(replay) = test.options.replay {
        let patterns: Vec<_> =
            kinds.iter().map(|((method, shape), _)| (*method, &**shape)).collect();
        return replay::write(kept, &patterns, replay, test);
    }
    let (count, seconds) = (test.report.requests.translated, last.saturating_sub(first) + 1);
    let per_minute = (count as u64 * 60).div_ceil(seconds);
    let rate = if per_minute >= 6_000 {
        format!("{}/s", per_minute / 60)
    } else {
        format!("{per_minute}/m")
    };
    let unit = count.div_ceil(1_000_000).max(1);
    let choices = kinds.iter().map(|((method, shape), kind)| {
        (kind.count.div_ceil(unit), vec![step(test, (method, shape), kind)])
    });
    let mut workflow = Workflow::single("traffic", vec![Step::Choose(choices.collect())]);
    workflow.load = Yaml::map([
        ("rate", Yaml::plain(rate)),
        ("duration", Yaml::plain("1m")),
        ("distribution", Yaml::plain("poisson")),
    ]);
    test.workflows.push(workflow);
    Ok(())
}
