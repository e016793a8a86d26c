//! Matches the datacenters of a temporary cluster with those of its test.

use hyperscale_plan::{Datacenters, RunSettings, Split};

/// The flags and the test have different datacenters.
#[derive(Debug, thiserror::Error)]
pub(super) enum DatacenterMismatch {
    #[error(
        "the test runs in {}, but the datacenters are {}",
        .required.join(", "),
        .available.join(", ")
    )]
    Names { required: Vec<String>, available: Vec<String> },
    #[error("the test runs in {count} datacenters, but these are {}", .available.join(", "))]
    Count { count: usize, available: Vec<String> },
}

/// Makes a test use all available datacenters, so that no worker stays idle. Fails if the test has
/// chosen others.
pub(super) fn use_all_datacenters(
    mut available: Vec<String>,
    run: &mut RunSettings,
) -> Result<(), DatacenterMismatch> {
    available.sort_unstable();
    let required = required_datacenters(run);
    if !required.is_empty() && required != available {
        return Err(DatacenterMismatch::Names { required, available });
    }

    match run.datacenters {
        // One datacenter is the default of a test, which the flags override.
        Datacenters::Choose(1) if available.len() > 1 => run.datacenters = Datacenters::All,
        Datacenters::Choose(count) if usize::from(count) != available.len() => {
            return Err(DatacenterMismatch::Count { count: count.into(), available });
        }
        Datacenters::Choose(_) | Datacenters::All | Datacenters::Named(_) => {}
    }
    Ok(())
}

/// Returns the datacenters that the test names, sorted.
pub(super) fn required_datacenters(run: &RunSettings) -> Vec<String> {
    let mut names = match (&run.datacenters, &run.split) {
        (Datacenters::Named(names), _) => names.clone(),
        (_, Split::Shares(shares)) => shares.keys().cloned().collect(),
        _ => Vec::new(),
    };
    names.sort_unstable();
    names
}
