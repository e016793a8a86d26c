//! VUs with a fixed number of iterations that must wait for each lease.

use super::*;

const VUS: u32 = 2;
/// The time that the iterations would take without waits.
const LOAD_TIME: Duration = Duration::from_secs(40);

/// The time for which each VU waited.
#[derive(Debug)]
struct Waits {
    actual: Duration,
    reported_as_long: Duration,
    reported_as_brief: Duration,
}

/// Runs a load whose leases each last for 800 ms.
fn waits_with(grant_delay: Duration) -> Waits {
    let load = Load::PerVuIterations { vus: VUS, iterations: 400, max_duration: HOUR };
    let grant = Some((grant_delay, Event::MoreIterations(16)));
    let case = Case { grant, ..Case::new(load, 100) };
    let mut work = case.work();
    work.rows.until = 16;

    let observed = case.run_work(work);

    assert_eq!(observed.totals(), [800, 0, 0]);
    let counts = observed.windows.iter().map(|window| window.load.as_ref().unwrap());
    let brief_vu_micros: u64 = counts.clone().map(|counts| counts.brief_wait_vu_time).sum();
    let long_vu_micros: u64 = counts
        .flat_map(|counts| &counts.paused_vu_time)
        .filter(|(cause, _)| *cause == LoadCause::RowsLate)
        .map(|(_, vu_micros)| vu_micros)
        .sum();

    Waits {
        actual: observed.took - LOAD_TIME,
        reported_as_long: Duration::from_micros(long_vu_micros) / VUS,
        reported_as_brief: Duration::from_micros(brief_vu_micros) / VUS,
    }
}

#[test]
fn all_waiting_time_is_reported_exactly_once() {
    for delay_ms in [20, 70, 110, 250, 450, 950, 1_350, 3_000] {
        let waits = waits_with(millis(delay_ms));

        let reported = waits.reported_as_long + waits.reported_as_brief;
        assert_eq!(reported, waits.actual, "{delay_ms} ms: {waits:?}");
    }
}

#[test]
fn repeated_waits_are_reported_as_long_however_short_each_one_is() {
    for delay_ms in [250, 450, 950, 1_350, 3_000] {
        let waits = waits_with(millis(delay_ms));

        // Waits are brief until they have added up to a second.
        assert!(waits.reported_as_long >= waits.actual.mul_f64(0.85), "{delay_ms} ms: {waits:?}");
    }
}

#[test]
fn waits_for_a_quick_leader_are_not_reported_as_long() {
    let waits = waits_with(millis(20));

    assert_eq!(waits.actual, 49 * millis(20));
    assert_eq!(waits.reported_as_long, Duration::ZERO);
}
