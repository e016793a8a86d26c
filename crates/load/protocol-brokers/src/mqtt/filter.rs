//! Topic filters. `+` matches one level of a topic, and `#` matches any remaining levels.

/// Whether the filter has the form `$share/GROUP/FILTER`, whose consumers divide the messages.
pub(super) fn is_shared(filter: &str) -> bool {
    without_share_prefix(filter) != filter
}

pub(super) fn matches(filter: &str, topic: &str) -> bool {
    let mut levels = topic.split('/');
    for wanted in without_share_prefix(filter).split('/') {
        if wanted == "#" {
            return true;
        }
        if !levels.next().is_some_and(|level| wanted == "+" || wanted == level) {
            return false;
        }
    }
    levels.next().is_none()
}

/// Whether a topic can match both filters.
pub(super) fn overlap(one: &str, other: &str) -> bool {
    let mut one = without_share_prefix(one).split('/');
    let mut other = without_share_prefix(other).split('/');
    loop {
        match (one.next(), other.next()) {
            (Some("#"), _) | (_, Some("#")) | (None, None) => return true,
            (Some(a), Some(b)) if a == b || a == "+" || b == "+" => {}
            _ => return false,
        }
    }
}

fn without_share_prefix(filter: &str) -> &str {
    let shared = filter.strip_prefix("$share/").and_then(|rest| rest.split_once('/'));
    shared.map_or(filter, |(_, filter)| filter)
}
