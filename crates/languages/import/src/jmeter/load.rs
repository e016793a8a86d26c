//! The load of a thread group: how many VUs run, and for how long. All times are in seconds.

use super::Reader;
use super::constant::PropertyError;
use super::tree::Element;
use crate::model::Workflow;
use crate::step::{Step, each_step};
use crate::yaml::Yaml;

/// The `max_duration` of a group that has only a loop count, for which JMeter has no time limit.
const GENEROUS_TIME_LIMIT: &str = "12h";
/// How long a group that never ends runs after its ramp-up.
const ENDLESS_GROUP_SECONDS: u64 = 600;
/// A loop count from here on is treated as unknown, which keeps the total of all threads in range.
const KNOWN_ITERATIONS_LIMIT: u64 = 1 << 24;

/// The reason why the load of a thread group is not translated.
#[derive(Debug, thiserror::Error)]
enum LoadError {
    #[error(transparent)]
    Property(#[from] PropertyError),
    #[error("it has no loop count")]
    NoLoopCount,
    #[error("it has no duration")]
    NoDuration,
    #[error("its schedule varies")]
    VariableSchedule,
    #[error("the schedule of a {kind} is not translated")]
    UnsupportedSchedule { kind: String },
}

/// A load that rises to a number of threads, stays there, and falls again.
#[derive(Default)]
struct Ramp {
    threads: u64,
    delay: u64,
    ramp_up: u64,
    hold: u64,
    ramp_down: u64,
}

impl Ramp {
    fn to_load(&self) -> Yaml {
        if self.ramp_up == 0 && self.ramp_down == 0 {
            let vus = Yaml::plain(self.threads);
            return Yaml::map([("vus", vus), ("duration", seconds(self.hold))]);
        }

        let change = |to: u64, over| Yaml::map([("to", Yaml::plain(to)), ("over", seconds(over))]);
        let mut stages = vec![change(self.threads, self.ramp_up)];
        if self.hold > 0 {
            stages.push(Yaml::map([("hold", seconds(self.hold))]));
        }
        if self.ramp_down > 0 {
            stages.push(change(0, self.ramp_down));
        }
        Yaml::map([("stages", Yaml::List(stages))])
    }
}

/// The settings of one of JMeter's built-in thread groups.
struct StandardLoad {
    threads: u64,
    delay: u64,
    ramp_up: u64,
    /// The time limit, which includes the ramp-up.
    duration: Option<u64>,
    /// Iterations of each thread, or `None` for "Infinite".
    loops: Option<u64>,
}

impl Reader<'_, '_, '_> {
    /// Sets the load of a workflow, and records it in `self.group`. If the load cannot be
    /// translated, the workflow keeps its single iteration.
    pub(super) fn set_load(&mut self, group: &Element, workflow: &mut Workflow) {
        let result = match group.kind() {
            "ThreadGroup" | "SetupThreadGroup" | "PostThreadGroup" => {
                self.set_standard_load(group, workflow)
            }
            _ => self.set_plugin_load(group, workflow),
        };
        // Functions in the settings may have asked for steps, but nothing runs before the load.
        self.pending_steps.clear();

        match result {
            Ok(()) => self.count_translated(group),
            Err(error) => {
                self.group.threads = 1;
                let message = format!("a thread group runs once, because {error}; set its `load`");
                self.count_untranslated(group, &message);
            }
        }
    }

    /// JMeter stops a thread after its current sampler when its time is over. By default, our
    /// iterations get another 30 s to finish.
    pub(super) fn stop_on_time(&mut self, group: &Element, workflow: &mut Workflow) {
        let Some(limit) = graceful_stop_seconds(workflow) else { return };

        workflow.keys.push(("graceful_stop", seconds(limit)));
        if let Yaml::Map(load) = &mut workflow.load
            && load.iter().any(|(key, _)| key == "stages")
        {
            load.push(("graceful_ramp_down".to_owned(), seconds(limit)));
        }

        let message = "when a group's duration ends, JMeter finishes the current sampler; the test \
                       interrupts the iteration after `graceful_stop`";
        self.remark(group, message);
    }

    fn set_standard_load(
        &mut self,
        group: &Element,
        workflow: &mut Workflow,
    ) -> Result<(), LoadError> {
        let load = self.read_standard_load(group)?;
        match load.loops {
            Some(loops) => self.set_iterations(&load, loops, workflow),
            None => {
                let ramp = self.ramp_of_infinite_loop(group, &load);
                self.set_ramp(&ramp, workflow);
            }
        }
        Ok(())
    }

    fn read_standard_load(&mut self, group: &Element) -> Result<StandardLoad, LoadError> {
        let threads = self.unsigned_property(group, "ThreadGroup.num_threads")?;
        let ramp_up = self.unsigned_property(group, "ThreadGroup.ramp_time")?;

        // These two are read even without the scheduler, so that they are not reported as unread.
        let duration = self.unsigned_property(group, "ThreadGroup.duration");
        let delay = self.unsigned_property(group, "ThreadGroup.delay");
        let has_scheduler = group.is_true("ThreadGroup.scheduler");
        let duration = if has_scheduler { duration? } else { 0 };
        let delay = if has_scheduler { delay? } else { 0 };

        let controller =
            group.property("ThreadGroup.main_controller").ok_or(LoadError::NoLoopCount)?;
        let loops = self.integer_property(controller, "LoopController.loops")?;

        Ok(StandardLoad {
            threads,
            delay,
            ramp_up,
            duration: (duration > 0).then_some(duration),
            // A negative count means "Infinite".
            loops: u64::try_from(loops).ok(),
        })
    }

    fn ramp_of_infinite_loop(&mut self, group: &Element, load: &StandardLoad) -> Ramp {
        if load.duration.is_none() {
            let message = "a thread group that never ends runs for 10 minutes; set its `load`";
            self.note_difference(group, message);
        }
        let duration = load.duration.unwrap_or(ENDLESS_GROUP_SECONDS + load.ramp_up);

        // JMeter starts the first thread at once, so a single thread has no ramp-up.
        let ramp_up = if load.threads > 1 { load.ramp_up.min(duration) } else { 0 };
        let hold = duration - ramp_up;
        Ramp { threads: load.threads, delay: load.delay, ramp_up, hold, ramp_down: 0 }
    }

    /// Sets a load in which each VU runs a number of iterations.
    fn set_iterations(&mut self, load: &StandardLoad, loops: u64, workflow: &mut Workflow) {
        set_start_delay(workflow, load.delay);
        if load.ramp_up > 0 && load.threads > 1 {
            // Such a load starts all VUs together, so each VU waits for its turn in the ramp-up.
            let millis = format!("(vu.id - 1) * {} / {}", load.ramp_up * 1_000, load.threads);
            workflow.setup.push(Step::PauseFor { millis });
        }
        workflow.load = Yaml::map([
            ("vus", Yaml::plain(load.threads)),
            ("iterations", Yaml::plain(loops)),
            ("max_duration", load.duration.map_or(Yaml::plain(GENEROUS_TIME_LIMIT), seconds)),
        ]);

        // A group without iterations is left out like a group without threads.
        self.group.threads = if loops == 0 { 0 } else { load.threads };
        self.group.has_duration = load.duration.is_some();
        if load.duration.is_none() && loops < KNOWN_ITERATIONS_LIMIT {
            self.group.iterations = Some(loops);
        }
    }

    fn set_ramp(&mut self, ramp: &Ramp, workflow: &mut Workflow) {
        set_start_delay(workflow, ramp.delay);
        workflow.load = ramp.to_load();
        self.group.threads = ramp.threads;
        self.group.has_duration = true;
    }

    /// Sets the load of a group from the plugin "Custom Thread Groups".
    fn set_plugin_load(
        &mut self,
        group: &Element,
        workflow: &mut Workflow,
    ) -> Result<(), LoadError> {
        // The schedule alone decides how long such a group loops.
        group.list("ThreadGroup.main_controller").for_each(Element::mark_subtree_read);

        let rows: Vec<&Element> = group.list("ultimatethreadgroupdata").collect();
        let ramp = match (group.kind(), &rows[..]) {
            ("ConcurrencyThreadGroup", _) => self.read_concurrency_ramp(group)?,
            ("UltimateThreadGroup", [row]) => self.read_ultimate_ramp(group, row)?,
            (kind, _) => return Err(LoadError::UnsupportedSchedule { kind: kind.to_owned() }),
        };
        if ramp.ramp_up + ramp.hold + ramp.ramp_down == 0 {
            return Err(LoadError::NoDuration);
        }

        self.set_ramp(&ramp, workflow);
        Ok(())
    }

    fn read_concurrency_ramp(&mut self, group: &Element) -> Result<Ramp, LoadError> {
        let seconds_per_unit = if group.text("Unit") == "M" { 60 } else { 1 };
        Ok(Ramp {
            ramp_up: self.unsigned_property(group, "RampUp")? * seconds_per_unit,
            hold: self.unsigned_property(group, "Hold")? * seconds_per_unit,
            threads: self.unsigned_property(group, "TargetLevel")?,
            ..Ramp::default()
        })
    }

    /// Reads a row of an Ultimate Thread Group's table. A cell without a number counts as 0.
    fn read_ultimate_ramp(&mut self, group: &Element, row: &Element) -> Result<Ramp, LoadError> {
        let mut numbers = [0_u32; 5];
        for (number, cell) in numbers.iter_mut().zip(row.items()) {
            let text = self.template(cell.own_text(), group);
            let value = self.constant_value(&text).ok_or(LoadError::VariableSchedule)?;
            *number = value.trim().parse().unwrap_or(0);
        }

        let [threads, delay, ramp_up, hold, ramp_down] = numbers.map(u64::from);
        Ok(Ramp { threads, delay, ramp_up, hold, ramp_down })
    }
}

/// Returns how long an iteration may continue after the group's end, or `None` for the default.
fn graceful_stop_seconds(workflow: &mut Workflow) -> Option<u64> {
    let mut has_loop = false;
    let mut waiting_steps = 0_usize;
    each_step(&mut workflow.steps, &mut |step| match step {
        Step::While { .. } | Step::Repeat { .. } | Step::ForEach { .. } => has_loop = true,
        Step::Request(_)
        | Step::Sql { .. }
        | Step::PauseFor { .. }
        | Step::Plain { action: "pause", .. } => waiting_steps += 1,
        _ => {}
    });

    // A loop would use any extra time to send at full load. A single sampler finishes as it does
    // in JMeter. For the rest, a second lets short iterations end without an interrupted request.
    if has_loop { Some(0) } else { (waiting_steps > 1).then_some(1) }
}

fn set_start_delay(workflow: &mut Workflow, delay: u64) {
    if delay > 0 {
        workflow.keys.push(("start_after", seconds(delay)));
    }
}

fn seconds(seconds: u64) -> Yaml {
    Yaml::millis(seconds * 1_000)
}
