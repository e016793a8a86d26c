//! The load of a thread group.

use super::Reader;
use super::tree::Element;
use crate::model::Workflow;
use crate::step::{Step, each_step};
use crate::yaml::Yaml;

/// JMeter lets loops take as long as they need.
const LOOPS_SECONDS_MAX: u64 = 12 * 3_600;

fn seconds(seconds: u64) -> Yaml {
    Yaml::millis(seconds * 1_000)
}

fn ramp(vus: u64, [rise, hold, fall]: [u64; 3]) -> Yaml {
    if rise + fall == 0 {
        return Yaml::map([("vus", Yaml::plain(vus)), ("duration", seconds(hold))]);
    }
    let change = |to: u64, over| Yaml::map([("to", Yaml::plain(to)), ("over", seconds(over))]);
    let hold = (hold > 0).then(|| Yaml::map([("hold", seconds(hold))]));
    let stages = [Some(change(vus, rise)), hold, (fall > 0).then(|| change(0, fall))];
    Yaml::map([("stages", Yaml::List(stages.into_iter().flatten().collect()))])
}

/// JMeter stops a thread when its time is over, even within a loop. By default, our iterations get
/// another 30 s to finish, during which a long loop would send at full load.
pub(super) fn stop_loops_on_time(workflow: &mut Workflow) {
    let mut has_loop = false;
    each_step(&mut workflow.steps, &mut |step| {
        has_loop |= matches!(step, Step::While { .. } | Step::Repeat { .. } | Step::ForEach { .. });
    });
    if !has_loop {
        return;
    }

    workflow.keys.push(("graceful_stop", seconds(0)));
    if let Yaml::Map(load) = &mut workflow.load
        && load.iter().any(|(key, _)| key == "stages")
    {
        load.push(("graceful_ramp_down".to_owned(), seconds(0)));
    }
}

impl Reader<'_, '_, '_> {
    /// The threads and the load of a group of the plug-in "Custom Thread Groups".
    fn custom_load(&mut self, group: &Element, workflow: &mut Workflow) -> Result<u64, String> {
        group.list("ThreadGroup.main_controller").for_each(Element::ignore);
        let rows: Vec<&Element> = group.list("ultimatethreadgroupdata").collect();
        let (threads, delay, times) = match (group.kind(), &rows[..]) {
            ("ConcurrencyThreadGroup", _) => {
                let unit = if group.text("Unit") == "M" { 60 } else { 1 };
                let times =
                    [self.amount(group, "RampUp")? * unit, self.amount(group, "Hold")? * unit, 0];
                (self.amount(group, "TargetLevel")?, 0, times)
            }
            ("UltimateThreadGroup", [row]) => {
                let mut cells = row.items().map(|it| {
                    let text = self.text(it.own_text(), group);
                    self.value_of(&text).map_or(Err("its schedule varies"), |it| {
                        Ok(it.trim().parse::<u32>().unwrap_or(0).into())
                    })
                });
                let mut next = || cells.next().unwrap_or(Ok(0));
                (next()?, next()?, [next()?, next()?, next()?])
            }
            (kind, _) => return Err(format!("the schedule of a {kind} is not translated")),
        };
        if times == [0; 3] {
            return Err("it has no duration".to_owned());
        }
        workflow.keys.extend((delay > 0).then(|| ("start_after", seconds(delay))));
        workflow.load = ramp(threads, times);
        self.group.has_duration = true;
        Ok(threads)
    }

    fn plain_load(&mut self, group: &Element, workflow: &mut Workflow) -> Result<u64, String> {
        let threads = self.amount(group, "ThreadGroup.num_threads")?;
        let rise = self.amount(group, "ThreadGroup.ramp_time")?;
        let [duration, delay] =
            ["duration", "delay"].map(|it| self.amount(group, &format!("ThreadGroup.{it}")));
        let (duration, delay) =
            if group.is("ThreadGroup.scheduler") { (duration?, delay?) } else { (0, 0) };
        let controller =
            group.property("ThreadGroup.main_controller").ok_or("it has no loop count")?;
        let loops = self.number(controller, "LoopController.loops")?;
        workflow.keys.extend((delay > 0).then(|| ("start_after", seconds(delay))));
        self.group.has_duration = duration > 0 || loops < 0;
        if loops < 0 {
            if duration == 0 {
                self.note(
                    group,
                    "a thread group that never ends runs for 10 minutes; set its `load`",
                );
            }
            let duration = if duration == 0 { 600 + rise } else { duration };
            let rise = if threads > 1 { rise.min(duration) } else { 0 };
            workflow.load = ramp(threads, [rise, duration - rise, 0]);
            return Ok(threads);
        }
        if rise > 0 && threads > 1 {
            workflow.setup.push(Step::PauseFor {
                millis: format!("(vu.id - 1) * {} / {threads}", rise * 1_000),
            });
        }
        self.group.iterations =
            Some(loops.unsigned_abs()).filter(|it| duration == 0 && *it < 1 << 24);
        let most = if duration == 0 {
            Yaml::plain(format!("{}h", LOOPS_SECONDS_MAX / 3_600))
        } else {
            seconds(duration)
        };
        workflow.load = Yaml::map([
            ("vus", Yaml::plain(threads)),
            ("iterations", Yaml::plain(loops)),
            ("max_duration", most),
        ]);
        Ok(if loops == 0 { 0 } else { threads })
    }

    /// Sets the load of a workflow. Fails if it depends on values that JMeter has only at run time.
    pub(super) fn load(&mut self, group: &Element, workflow: &mut Workflow) -> Result<(), String> {
        let threads = match group.kind() {
            "ThreadGroup" | "SetupThreadGroup" | "PostThreadGroup" => {
                self.plain_load(group, workflow)
            }
            _ => self.custom_load(group, workflow),
        };
        self.before.clear();
        self.group.threads = *threads.as_ref().unwrap_or(&1);
        threads
            .map(drop)
            .map_err(|why| format!("a thread group runs once, because {why}; set its `load`"))
    }
}
