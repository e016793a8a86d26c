//! What a run has shown about its target: the answer that fits its load, and the findings.

use hyperscale_results::{
    Capacity, KEY_FINDINGS_MAX, Ramp, RampEnd, RampUnit, Summary, count, plain, rate,
};
use hyperscale_wording::{soak_details, soak_title, spike_details, spike_title};
use serde::Serialize;

/// The result of a capacity search, a ramp, a spike, or a soak.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Answer {
    /// Such as `Limit: 23 users, 40.0 requests/s`.
    pub(crate) title: String,
    /// The sentences that support it.
    pub(crate) details: Vec<String>,
    /// Whether it is a limit above which the target has failed.
    pub(crate) is_reached: bool,
    /// Whether it only says that nothing has drifted, which incidents do not change.
    #[serde(skip)]
    pub(crate) is_uneventful: bool,
}

impl Answer {
    pub(crate) fn of(summary: &Summary, headline: &str) -> Option<Self> {
        let start_ms = summary.load_started_ms;
        if let Some(search) = summary.capacity.as_ref().filter(|capacity| capacity.ended.is_some())
        {
            return Self::of_search(search, headline);
        }
        if let Some(spike) = &summary.spike {
            let details = spike_details(spike, start_ms);
            return Some(Self {
                title: spike_title(spike),
                details,
                is_reached: false,
                is_uneventful: false,
            });
        }

        // A ramp that leads to a long hold without trouble is only the start of a soak.
        let has_no_limit =
            summary.ramp.as_ref().is_none_or(|ramp| ramp.ended == Some(RampEnd::NotReached));
        match summary.soak.as_ref().filter(|_| has_no_limit) {
            Some(soak) => {
                let details = soak_details(soak, start_ms);
                Some(Self {
                    title: soak_title(soak).to_owned(),
                    details,
                    is_reached: false,
                    is_uneventful: !soak.is_worse,
                })
            }
            None => summary.ramp.as_ref().map(Self::of_ramp),
        }
    }

    fn of_search(search: &Capacity, headline: &str) -> Option<Self> {
        let is_reached = search.fails.is_some();
        let load = load_text(search.users, search.requests_per_second, search.holds?);

        let result = Some(&search.text).filter(|text| !headline.contains(*text));
        let bottleneck = search.bottleneck.as_ref().map(|bottleneck| &bottleneck.text);
        let details = result.into_iter().chain(bottleneck).chain(search.broke.first());
        let details = details.map(|text| plain(text));
        Some(Self {
            title: title(is_reached, &load),
            details: details.collect(),
            is_reached,
            is_uneventful: false,
        })
    }

    fn of_ramp(ramp: &Ramp) -> Self {
        let is_reached = ramp.ended.map_or(ramp.fails.is_some(), |end| end == RampEnd::Limit);
        let users = ramp.users.or(ramp.holds.filter(|_| ramp.unit == RampUnit::Vus));
        let title = match ramp.holds.map(|holds| load_text(users, ramp.requests_per_second, holds))
        {
            Some(load) if ramp.upper_bound.is_some() => format!("Limit: at least {load}"),
            Some(load) => title(is_reached, &load),
            None => "Limit: unknown".to_owned(),
        };

        let advice = ramp.search_command.iter().map(|command| {
            format!("The ramp was too steep for a precise limit. To measure it, run `{command}`")
        });
        let details =
            [format!("{}.", ramp.text)].into_iter().chain(advice).map(|text| plain(&text));
        Self { title, details: details.collect(), is_reached, is_uneventful: false }
    }
}

fn title(is_reached: bool, load: &str) -> String {
    if is_reached { format!("Limit: {load}") } else { format!("No limit found up to {load}") }
}

/// Results of earlier releases have only `holds`.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is positive")]
fn load_text(users: Option<f64>, requests_per_second: Option<f64>, holds: f64) -> String {
    // Requests without pauses between them can add up to less than one user.
    let users = users.filter(|users| *users >= 1.0).map(|users| match users.floor() as u64 {
        1 => "1 concurrent user".to_owned(),
        whole => format!("{} concurrent users", count(whole)),
    });
    let requests = requests_per_second.map(|requests| rate(requests).replace("/s", " requests/s"));

    let known: Vec<String> = users.into_iter().chain(requests).collect();
    if known.is_empty() { rate(holds).replace("/s", " iterations/s") } else { known.join(", ") }
}

/// The findings for the first screen, and all others. Neither repeats the answer.
pub(super) fn findings(
    summary: &Summary,
    headline: &str,
    answer: Option<&Answer>,
) -> (Vec<String>, Vec<String>) {
    let mut all = Vec::new();
    let mut of_users = None;
    if let Some(capacity) = &summary.capacity {
        all.extend(Some(&capacity.text).filter(|text| !headline.contains(*text)));
        all.extend(&capacity.broke);
        of_users = hyperscale_wording::users_text(capacity);
    }
    all.extend(&summary.findings);

    let mut key = Vec::new();
    let mut others: Vec<String> = Vec::new();
    for finding in all {
        let text = plain(finding);
        let is_shown = answer
            .iter()
            .flat_map(|answer| &answer.details)
            .chain(&key)
            .chain(&others)
            .any(|shown| *shown == text);
        let is_key = summary.key_findings.is_empty() || summary.key_findings.contains(finding);
        if !is_shown {
            if is_key && key.len() < KEY_FINDINGS_MAX { key.push(text) } else { others.push(text) }
        }
    }
    others.extend(of_users);
    (key, others)
}
