//! Reads the sentences of findings, and checks each claim against the model and its request log.
//!
//! A check returns `None` if its sentence is false or cannot be read. Times are seconds.

use std::ops::Range;

use crate::run::{Log, Request, TIMEOUT};
use crate::target::{Mechanism, REFUSED, Target, Trouble};

/// What really happened in a run.
pub(crate) struct Truth {
    pub(crate) target: Target,
    pub(crate) log: Log,
    /// Iterations per second at the start and at the end.
    pub(crate) rates: (f64, f64),
    pub(crate) duration: f64,
}

impl Truth {
    /// Splits a text into sentences, and says for each whether it is true.
    pub(crate) fn evaluate<'t>(&self, text: &'t str) -> Vec<(&'t str, bool)> {
        let mut reader = Reader { truth: self, step: 0, time: 0.0..f64::INFINITY };
        let sentences = text.trim_end_matches('.').split_terminator(". ");
        sentences.map(|sentence| (sentence, reader.check(sentence).is_some())).collect()
    }

    /// The steps in a list such as "`w0/cart` and `w0/pay`".
    fn steps(&self, names: &str) -> Option<Vec<usize>> {
        let is_all = names == "all steps together";
        let steps: Vec<_> = (0..self.target.steps.len())
            .filter(|step| is_all || names.contains(&self.target.step_name(*step)))
            .collect();
        (!steps.is_empty()).then_some(steps)
    }

    fn trouble(&self, step: usize) -> Option<&Trouble> {
        self.target.troubles.iter().find(|trouble| trouble.step.is_none_or(|own| own == step))
    }

    /// The time in which the target served no request of a step.
    fn outage(&self, step: usize) -> Option<Range<f64>> {
        let trouble = self.trouble(step)?;
        let seconds = match trouble.mechanism {
            Mechanism::Pause { seconds } => seconds,
            Mechanism::Errors { status, fraction, seconds } if status != 429 && fraction >= 1.0 => {
                seconds
            }
            _ => return None,
        };
        Some(trouble.from..trouble.from + seconds)
    }

    fn requests(&self, step: usize, time: &Range<f64>) -> Vec<&Request> {
        let requests = self.log.requests.iter();
        requests.filter(|request| request.step == step && time.contains(&request.start)).collect()
    }

    fn successes(&self, step: usize, time: &Range<f64>) -> Vec<&Request> {
        self.requests(step, time).into_iter().filter(|request| !request.has_failed()).collect()
    }

    /// The error allowed in a time that can only be known after this many requests of a step.
    fn slack(&self, step: usize, requests: f64) -> f64 {
        2.0 + requests / (self.rates.0 * self.target.share_of(step))
    }
}

/// Reads sentences in order, because most refer to the step and the time of an earlier one.
struct Reader<'a> {
    truth: &'a Truth,
    step: usize,
    time: Range<f64>,
}

impl Reader<'_> {
    fn check(&mut self, sentence: &str) -> Option<()> {
        if let Some((headline, clue)) = sentence.split_once("; in ") {
            self.check(headline)?;
            return self.clue(clue);
        }

        self.outage(sentence)
            .or_else(|| self.recovery(sentence))
            .or_else(|| self.latency_rise(sentence))
            .or_else(|| self.error_rise(sentence))
            .or_else(|| self.failures_while_slow(sentence))
            .or_else(|| self.other_steps(sentence))
            .or_else(|| self.added_time(sentence))
            .or_else(|| self.plateau(sentence))
            .or_else(|| self.cold_start(sentence))
            .or_else(|| self.steady_timing(sentence))
            .or_else(|| self.generator(sentence))
            .or_else(|| self.later_clue(sentence))
    }

    /// Checks that a time is the start of the topic.
    fn is_topic_time(&self, at: &str) -> Option<()> {
        require((job_time(at)? - self.time.start).abs() < 0.5)
    }

    /// Checks that the step of the topic is among `names`.
    fn is_topic_step(&self, names: &str) -> Option<()> {
        require(self.truth.steps(names)?.contains(&self.step))
    }

    fn later_clue(&self, sentence: &str) -> Option<()> {
        let [at, clue] = fields::<2>(sentence, "At about {}, in {}")?;
        self.is_topic_time(at)?;
        self.clue(clue)
    }

    fn outage(&mut self, sentence: &str) -> Option<()> {
        let [kind, at, event] = fields::<3>(sentence, "{} at {}: {}")?;
        let at = job_time(at)?;
        let [names, how] = match kind {
            "Outage" => match event.strip_prefix("the target stopped responding to ") {
                Some(names) => [names, ""],
                None => fields::<2>(event, "requests of {} failed, {}")?,
            },
            "Overload" => {
                let [names] = fields::<1>(event, "requests of {} no longer finished in time")?;
                [names, "mostly with timeouts"]
            }
            _ => return None,
        };

        // The first step comes last, so that it is the topic of the next sentence.
        for step in self.truth.steps(names)?.into_iter().rev() {
            self.step = step;
            let slack = self.truth.slack(step, 3.0);
            let mechanism = &self.truth.trouble(step)?.mechanism;
            if kind == "Overload" {
                self.time = at..at + slack;
                require(matches!(mechanism, Mechanism::Pool { .. }))?;
            } else {
                self.time = self.truth.outage(step)?;
                require((at - self.time.start).abs() <= slack)?;
            }

            if how.is_empty() {
                require(matches!(mechanism, Mechanism::Pause { .. }))?;
            } else {
                self.failure_kind(how)?;
            }
        }
        Some(())
    }

    fn recovery(&self, sentence: &str) -> Option<()> {
        let slack = self.truth.slack(self.step, 3.0);
        let later = self.truth.successes(self.step, &(self.time.start + slack..f64::INFINITY));

        if let Some(at) = sentence.strip_prefix("The target recovered at ") {
            return require((job_time(at)? - self.truth.outage(self.step)?.end).abs() <= slack);
        }
        if let Some(at) = sentence.strip_prefix("Requests succeeded again at ") {
            let at = job_time(at)?;
            let successes = self.truth.successes(self.step, &(self.time.start..at));
            let mut ends = successes.iter().map(|request| request.start + request.seconds());
            return require(ends.any(|end| (end - at).abs() <= slack));
        }

        let denials = [
            "The target did not recover before the test ended",
            "None of these requests succeeded afterwards",
        ];
        require(denials.contains(&sentence) && later.is_empty())
    }

    /// Makes a rise the topic, and checks the load that it cites. Returns its two levels.
    fn begin_rise<'t>(&mut self, at: &str, place: &str, change: &'t str) -> Option<[&'t str; 2]> {
        let (levels, end) = match change.split_once(" until ") {
            Some((levels, end)) => (levels, job_time(end)? + 0.5),
            None => (change, f64::INFINITY),
        };
        let (names, loads) = place.split_once(", at ").unwrap_or((place, ""));
        self.step = *self.truth.steps(names)?.first()?;
        self.time = job_time(at)?..end;

        if !loads.is_empty() {
            let [first, last] = fields::<2>(loads, "loads from {} to {}")
                .or_else(|| Some([loads.strip_prefix("a load of ")?; 2]))?;
            require(is_near(number(first)?, self.planned_rate(self.time.start), 1.3))?;
            require(is_near(number(last)?, self.planned_rate(self.time.end), 1.3))?;
        }
        fields::<2>(levels, "{} to {}")
    }

    /// The planned rate of the topic's workflow.
    fn planned_rate(&self, at: f64) -> f64 {
        let Truth { target, rates: (first, last), duration, .. } = self.truth;
        let total = first + (last - first) * at.min(*duration) / duration;
        total * target.workflows[target.steps[self.step].workflow]
    }

    fn latency_rise(&mut self, sentence: &str) -> Option<()> {
        let template = "Latency {} at {} in {}: p{} of successful requests went from {}";
        let [_, at, place, percent, change] = fields::<5>(sentence, template)?;
        let [from, to] = self.begin_rise(at, place, change)?;
        let percent = number(percent)?;

        let before = self.truth.successes(self.step, &(0.0..self.time.start));
        let during = self.truth.successes(self.step, &self.time);
        require(is_near(seconds(from)?, percentile(&before, percent)?, 1.5))?;
        require(is_near(seconds(to)?, percentile(&during, percent)?, 1.5))?;
        self.was_delayed(self.step)
    }

    /// Checks that the model delayed successful requests of a step soon after the topic began.
    fn was_delayed(&self, step: usize) -> Option<()> {
        let onset = self.time.start..self.time.start + self.truth.slack(step, 60.0);
        let successes = self.truth.successes(step, &onset);
        require(successes.iter().any(|request| delay(request) > 0.002))
    }

    fn error_rise(&mut self, sentence: &str) -> Option<()> {
        let template = "Errors {} at {} in {}: the error rate went from {}, {}";
        let [_, at, place, change, how] = fields::<5>(sentence, template)?;
        let [from, to] = self.begin_rise(at, place, change)?;

        let before = self.error_percent(self.step, &(0.0..self.time.start));
        require((number(from)? - before).abs() <= 3.0)?;
        self.raised_error_rate(to, how)
    }

    fn failures_while_slow(&self, sentence: &str) -> Option<()> {
        let template = "While {} was slow from {}, {} of its requests failed, {}";
        let [names, at, rate, how] = fields::<4>(sentence, template)?;
        self.is_topic_step(names)?;
        self.is_topic_time(at)?;
        self.raised_error_rate(rate, how)
    }

    /// Checks the error rate during the topic, and the kind of its failures.
    fn raised_error_rate(&self, stated: &str, how: &str) -> Option<()> {
        self.truth.trouble(self.step)?;

        // Times are cut to whole seconds, which matters for the error rate of a short spike.
        let tolerance = 5.0 + 100.0 / (self.time.end.min(self.truth.duration) - self.time.start);
        let before = self.error_percent(self.step, &(0.0..self.time.start));
        let during = self.error_percent(self.step, &self.time);
        require(during > before && (number(stated)? - during).abs() <= tolerance)?;
        self.failure_kind(how)
    }

    fn error_percent(&self, step: usize, time: &Range<f64>) -> f64 {
        let requests = self.truth.requests(step, time);
        mean(&requests, |request| if request.has_failed() { 100.0 } else { 0.0 })
    }

    /// Checks a clause such as "all with status 503".
    fn failure_kind(&self, clause: &str) -> Option<()> {
        let [extent, kind] = fields::<2>(clause, "{} with {}")?;
        let mut failures = self.truth.requests(self.step, &self.time);
        failures.retain(|request| request.has_failed());

        let fraction = mean(&failures, |request| {
            let actual = match request.response.status {
                _ if request.response.seconds > TIMEOUT => "timeouts".to_owned(),
                REFUSED => "connection errors".to_owned(),
                status => format!("status {status}"),
            };
            if actual == kind { 1.0 } else { 0.0 }
        });
        require(fraction >= if extent == "all" { 0.98 } else { 0.5 })
    }

    fn other_steps(&self, sentence: &str) -> Option<()> {
        let (claim, at) = sentence.split_once(" during the rise at ").unwrap_or((sentence, ""));
        if !at.is_empty() {
            self.is_topic_time(at)?;
        }

        let [metric, names] = fields::<2>(claim, "{} also rose in {}")
            .or_else(|| fields::<2>(sentence, "{} also affected {}"))
            .or_else(|| fields::<2>(sentence, "{} was also slow for {}"))?;

        for step in self.truth.steps(names)? {
            let is_slower = self.was_delayed(step).is_some();
            let fails_more = self.error_percent(step, &self.time) > 3.0;
            require(match metric {
                "Latency" | "It" => is_slower,
                "The error rate" => fails_more,
                "The spike" | "The rise" => is_slower || fails_more,
                _ => false,
            })?;
        }
        Some(())
    }

    fn added_time(&self, sentence: &str) -> Option<()> {
        let during = self.truth.successes(self.step, &self.time);
        let added = mean(&during, delay);
        let lag_percent = 100.0 * mean(&during, |request| request.response.lag) / added;
        if sentence == "No part of `Server-Timing` explains it" {
            return require(lag_percent > 80.0);
        }

        let [names, time, phases] =
            fields::<3>(sentence, "Requests of {} took {} longer on average; of that, {}")?;
        self.is_topic_step(names)?;
        for phase in phases.split(", and ") {
            let actual = match phase.split_once(" % ")? {
                (_, "was the wait for the response") => 100.0 - lag_percent,
                (_, "was generator lag or earlier attempts") => lag_percent,
                _ => return None,
            };
            require((number(phase)? - actual).abs() <= 10.0)?;
        }
        require(is_near(seconds(time)?, added, 1.5))
    }

    /// Checks that a clause names only timings and metrics that belong to the step's trouble.
    fn clue(&self, clause: &str) -> Option<()> {
        let (source, changes) = clause.split_once(", ")?;
        let (timing, gauge) = self.truth.trouble(self.step)?.names;

        for change in changes.split(", and ") {
            let [name, _, _] = fields::<3>(change, "`{}` went from {} to {}")?;
            require(match source {
                "`Server-Timing`" => [timing, "app", "total"].contains(&name),
                "the target's metrics" => name == gauge,
                _ => false,
            })?;
        }
        Some(())
    }

    fn plateau(&self, sentence: &str) -> Option<()> {
        let template = "The throughput of {} leveled off at {} while the load grew";
        let [names, throughput] = fields::<2>(sentence, template)?;
        let steps = self.truth.steps(names)?;
        let &[step] = steps.as_slice() else { return None };

        let mechanism = &self.truth.trouble(step)?.mechanism;
        require(matches!(mechanism, Mechanism::Pool { .. }))?;
        require(is_near(number(throughput)?, mechanism.rate(), 1.15))
    }

    fn cold_start(&mut self, sentence: &str) -> Option<()> {
        if let Some([warmup]) = fields::<1>(sentence, "Set `warmup: {}s` to exclude that time") {
            return require((self.time.end - 0.1..self.time.end + 1.1).contains(&number(warmup)?));
        }

        let template = "The start was slow for {}: p{} was {} for {}, and then {}";
        let [names, percent, high, length, normal] = fields::<5>(sentence, template)?;
        self.step = *self.truth.steps(names)?.first()?;
        self.time = 0.0..seconds(length)?;

        let cold = self.truth.successes(self.step, &self.time);
        let warm = self.truth.successes(self.step, &(self.time.end..f64::INFINITY));
        require(matches!(self.truth.trouble(self.step)?.mechanism, Mechanism::Cold { .. }))?;
        require(is_near(seconds(high)?, percentile(&cold, number(percent)?)?, 1.5))?;
        require(is_near(seconds(normal)?, percentile(&warm, number(percent)?)?, 1.5))
    }

    fn steady_timing(&self, sentence: &str) -> Option<()> {
        let template = "A request of {} took {} on average; `Server-Timing` reports {}";
        let [names, time, parts] = fields::<3>(sentence, template)?;
        let step = *self.truth.steps(names)?.first()?;
        let successes = self.truth.successes(step, &(0.0..f64::INFINITY));

        for part in parts.split(", ") {
            let [stated, name] = fields::<2>(part, "{} for `{}`")?;
            let actual = mean(&successes, |request| {
                let timings = self.truth.target.timings(&request.response);
                timings.into_iter().find(|(own, _)| *own == name).map_or(0.0, |(_, time)| time)
            });
            require(is_near(seconds(stated)?, actual, 1.05))?;
        }
        require(is_near(seconds(time)?, mean(&successes, Request::seconds), 1.05))
    }

    /// Checks that the generator's lag was at least a tenth of the median latency.
    fn generator(&self, sentence: &str) -> Option<()> {
        let (claim, cause) = sentence.split_once(": ")?;
        let requests = match claim {
            "The load generator was a bottleneck"
            | "Latencies include delays of the load generator" => {
                self.truth.log.requests.iter().collect()
            }
            _ => {
                let template = "The latencies of {} include delays of the load generator";
                let [names] = fields::<1>(claim, template)?;
                self.is_topic_step(names)?;
                self.truth.successes(self.step, &self.time)
            }
        };

        let lag = self.truth.target.generator_lag?.seconds;
        // The sentence itself is under test, so its wording is what must be checked.
        require(cause.contains("started late") && lag * 10.0 >= percentile(&requests, 50.0)?)
    }
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

fn is_near(stated: f64, actual: f64, factor: f64) -> bool {
    (actual / factor..=actual * factor).contains(&stated)
}

/// The time that troubles and the generator added to a request.
fn delay(request: &Request) -> f64 {
    request.response.delays.iter().sum::<f64>() + request.response.lag
}

fn mean(requests: &[&Request], value: impl Fn(&Request) -> f64) -> f64 {
    requests.iter().copied().map(value).sum::<f64>() / requests.len().max(1) as f64
}

fn percentile(requests: &[&Request], percent: f64) -> Option<f64> {
    let mut latencies: Vec<f64> = requests.iter().map(|request| request.seconds()).collect();
    latencies.sort_by(f64::total_cmp);
    latencies.get((latencies.len() as f64 * percent / 100.0) as usize).copied()
}

/// The text in place of each `{}`, if the whole text matches the template.
fn fields<'t, const COUNT: usize>(text: &'t str, template: &str) -> Option<[&'t str; COUNT]> {
    let mut literals = template.split("{}");
    let mut rest = text.strip_prefix(literals.next()?)?;

    let mut values = Vec::new();
    for literal in literals {
        let (value, after) =
            if literal.is_empty() { (rest, "") } else { rest.split_once(literal)? };
        values.push(value);
        rest = after;
    }

    require(rest.is_empty())?;
    values.try_into().ok()
}

/// The number with which a text such as `40.0/s` or `<0.1 %` begins.
fn number(text: &str) -> Option<f64> {
    text.trim_start_matches(['<', '>']).split([' ', '/']).next()?.replace(',', "").parse().ok()
}

fn seconds(text: &str) -> Option<f64> {
    let unit = match text.split_once(' ')? {
        (_, "s") => 1.0,
        (_, "ms") => 1e-3,
        (_, "µs") => 1e-6,
        _ => return None,
    };
    Some(number(text)? * unit)
}

fn job_time(text: &str) -> Option<f64> {
    let [minutes, seconds] = fields::<2>(text, "+{}:{}")?;
    Some(60.0 * number(minutes)? + number(seconds)?)
}
