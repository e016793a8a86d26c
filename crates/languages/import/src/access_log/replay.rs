//! An access log as a replay: a data source with a row for each line.

use std::collections::BTreeMap;

use hyperscale_plan::limits::DATA_BYTES_MAX;

use super::{Line, OTHERS, shape_of};
use crate::Replay;
use crate::model::{Test, Workflow};
use crate::request::Request;
use crate::step::Step;
use crate::text::Text;
use crate::yaml::Yaml;

const SOURCE: &str = "log";

/// `patterns` are the methods and shapes that have a step. Rows name theirs by its number.
pub(super) fn write(
    mut lines: Vec<Line<'_>>,
    patterns: &[(&str, &str)],
    replay: Replay,
    test: &mut Test<'_>,
) -> Result<(), String> {
    // Servers write a line when its request ends, some with the time at which it began.
    lines.sort_by_key(|line| (line.time, line.millis));
    let has_sessions = replay == Replay::Sessions;
    let mut rows = format!("time,step,{}path\n", if has_sessions { "session," } else { "" });
    let (first, mut sessions) = (lines.first().map_or(0, |line| line.time), BTreeMap::new());
    for second in lines.chunk_by(|a, b| a.time == b.time) {
        for (line, at) in second.iter().zip(0..) {
            // Without fractions, all requests of a second would be sent at its start.
            let millis = line.millis.unwrap_or(at * 1_000 / second.len() as u64);
            let step_of = |shape: &str| patterns.iter().position(|it| *it == (line.method, shape));
            let step = step_of(&shape_of(line.target)).or_else(|| step_of(OTHERS));
            rows += &format!(
                "{},{},",
                (line.time - first) * 1_000 + millis,
                step.map_or(0, |at| at + 1)
            );
            if has_sessions {
                // Numbers keep the addresses of users out of the test.
                let next = sessions.len() + 1;
                rows += &format!("{},", sessions.entry(line.client).or_insert(next));
            }
            rows.extend(["\"", line.target, "\"\n"]);
        }
    }
    if rows.len() > DATA_BYTES_MAX {
        let max = DATA_BYTES_MAX >> 20;
        return Err(format!(
            "the rows of a replay can have up to {max} MiB; import a part of the log"
        ));
    }
    let path = test.add_file(&format!("{SOURCE}.csv"), rows.into_bytes());
    let keys = [("csv", Yaml::path(&path)), ("delimiter", Yaml::fixed(","))];
    test.data.push((test.names.unique(SOURCE, '_'), Yaml::map(keys)));
    let steps = patterns.iter().zip(1..).map(|((method, shape), number)| {
        let mut request = Request::new(shape, method);
        request.name = format!("{method} {shape}");
        request.set_url(&"/".into());
        Step::If(format!("{SOURCE}.step == \"{number}\""), vec![request.into()])
    });
    let mut workflow = Workflow::single("traffic", steps.collect());
    let load = [("replay", SOURCE), ("unit", "ms"), ("speed", "1")].into_iter();
    let load = load.chain(has_sessions.then_some(("session", "session")));
    workflow.load = Yaml::map(load.map(|(key, value)| (key, Yaml::plain(value))));
    test.workflows.push(workflow);
    Ok(())
}

/// Gives each request the path of its row. Before the target is known, a URL that is only a value
/// would be taken for an origin.
pub(crate) fn use_paths_of_rows(test: &mut Test<'_>) {
    test.each_step(|_, step| {
        step.request().into_iter().for_each(|it| it.url = Text::value(format!("{SOURCE}.path")));
    });
}
