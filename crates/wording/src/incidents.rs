//! The story of an incident: what began when and where, what it cost, and how it ended.

use hyperscale_results::{
    Episode, Incident, IncidentEnd, LatencyRise, Symptom, count, length, moment, pluralize, us,
};

use crate::claims::{clue_text, failure_clause};

/// Maximum number of steps that a sentence names.
const STEPS_NAMED_MAX: usize = 3;

pub(crate) fn incident_text(incident: &Incident, load_started_ms: u64) -> String {
    let story = Story { incident, load_started_ms };
    let event = format!("{} in {}: {}.", story.opening(), names(&incident.steps), story.effects());
    let advice = |seconds| format!("If that is expected, set `warmup: {seconds}s` to exclude it.");

    let sentences = [
        Some(event),
        story.ending(),
        incident.clue.as_ref().map(clue_text),
        incident.warmup_s.map(advice),
    ];
    sentences.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

struct Story<'a> {
    incident: &'a Incident,
    load_started_ms: u64,
}

impl Story<'_> {
    fn moment(&self, job_ms: u64) -> String {
        moment(job_ms, self.load_started_ms)
    }

    fn opening(&self) -> String {
        let Incident { symptom, episodes, period_ms, is_at_start, .. } = self.incident;
        let (Some(first), Some(last)) = (episodes.first(), episodes.last()) else {
            return String::new();
        };
        let start = self.moment(first.from_ms);

        if episodes.len() == 1 {
            return match symptom {
                Symptom::Outage => format!("Outage at {start}"),
                Symptom::Stall => format!("Stall at {start}"),
                Symptom::Errors if *is_at_start => "The start had errors".to_owned(),
                Symptom::Errors => format!("Errors rose at {start}"),
                Symptom::Slowdown if *is_at_start => "The start was slow".to_owned(),
                Symptom::Slowdown => format!("Latency rose at {start}"),
            };
        }

        let plural = match symptom {
            Symptom::Outage => "outages",
            Symptom::Stall => "stalls",
            Symptom::Errors => "bursts of errors",
            Symptom::Slowdown => "slowdowns",
        };
        let times = match period_ms {
            Some(period_ms) => format!("every {} from {start} on", about(*period_ms)),
            None => format!("the first at {start} and the last at {}", self.moment(last.from_ms)),
        };
        format!("{} {plural} {}, {times},", episodes.len(), lengths(episodes))
    }

    /// The failed, unanswered, and slow requests. The first clause also has the number of all.
    fn effects(&self) -> String {
        let Incident { requests, slow, failed, unanswered, latency, failure, .. } = self.incident;
        let slow_verb = if *slow == 1 { "was" } else { "were" };
        let effects = [
            failure
                .as_ref()
                .map(|failure| (*failed, format!("failed, {}", failure_clause(failure)))),
            (*unanswered > 0).then(|| (*unanswered, "got no response".to_owned())),
            latency
                .map(|latency| (*slow, format!("{slow_verb} slow ({})", latency_clause(latency)))),
        ];

        let mut clauses = Vec::new();
        for (affected, predicate) in effects.into_iter().flatten() {
            let others = if clauses.is_empty() {
                format!("of {}", pluralize(*requests, "request"))
            } else {
                "more".to_owned()
            };
            clauses.push(format!("{} {others} {predicate}", count(affected)));
        }
        clauses.join(", and ")
    }

    fn ending(&self) -> Option<String> {
        match (self.incident.end, &self.incident.episodes[..]) {
            (IncidentEnd::Recovered, [only]) => Some(format!(
                "The target recovered at {}, after {}.",
                self.moment(only.to_ms),
                about(only.length_ms())
            )),
            (IncidentEnd::Lasted, [_]) => Some("That lasted until the end of the test.".to_owned()),
            (IncidentEnd::Lasted, _) => Some("The test ended during the last one.".to_owned()),
            (IncidentEnd::Recovered | IncidentEnd::Unknown, _) => None,
        }
    }
}

fn latency_clause(LatencyRise { percentile, normal_us, high_us }: LatencyRise) -> String {
    if percentile == 100 {
        format!("up to {}", us(high_us))
    } else {
        format!("p{percentile} {} instead of {}", us(high_us), us(normal_us))
    }
}

/// The lengths of several episodes. The test may have cut the first and the last one short.
fn lengths(episodes: &[Episode]) -> String {
    let whole = if let [_, inner @ .., _] = episodes
        && inner.len() > 1
    {
        inner
    } else {
        episodes
    };
    let shortest = whole.iter().map(|episode| episode.length_ms()).min().unwrap_or(0);
    let longest = episodes.iter().map(|episode| episode.length_ms()).max().unwrap_or(0);

    if longest * 2 <= shortest * 3 {
        format!("of about {}", about(shortest.midpoint(longest)))
    } else {
        format!("of up to {}", about(longest))
    }
}

/// A duration that is known only to about a second.
pub(crate) fn about(millis: u64) -> String {
    let seconds = ((millis + 500) / 1_000).max(1);
    if seconds < 120 { format!("{seconds} s") } else { length(seconds * 1_000) }
}

/// Lists some steps, as in "`a`, `b`, `c` and 2 more steps".
fn names(steps: &[String]) -> String {
    let mut names: Vec<String> =
        steps.iter().take(STEPS_NAMED_MAX).map(|step| format!("`{step}`")).collect();
    if steps.len() > STEPS_NAMED_MAX {
        names.push(pluralize((steps.len() - STEPS_NAMED_MAX) as u64, "more step"));
    }

    match names.split_last() {
        Some((last, first)) if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        Some(_) | None => names.concat(),
    }
}
