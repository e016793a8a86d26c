//! VUs with a fixed number of iterations that must wait for each lease.

use super::*;

const VUS: u32 = 2;
/// The time that the iterations would take without waits.
const LOAD_TIME: Duration = Duration::from_secs(40);

/// Runs a load whose leases each last for 800 ms. Returns how long each VU really waited, and how
/// much of that the engine reported.
fn waited_and_reported(grant_delay: Duration) -> (Duration, Duration) {
    let load = Load::PerVuIterations { vus: VUS, iterations: 400, max_duration: HOUR };
    let grant = Some((grant_delay, Event::MoreIterations(16)));
    let case = Case { grant, ..Case::new(load, 100) };
    let mut work = case.work();
    work.rows.until = 16;

    let observed = case.run_work(work);

    assert_eq!(observed.totals(), [800, 0, 0]);
    let counts = observed.windows.iter().map(|window| window.load.as_ref().unwrap());
    let vu_micros: u64 = counts
        .flat_map(|counts| &counts.paused_vu_time)
        .filter(|(cause, _)| *cause == LoadCause::RowsLate)
        .map(|(_, vu_micros)| vu_micros)
        .sum();
    (observed.took - LOAD_TIME, Duration::from_micros(vu_micros) / VUS)
}

#[test]
fn repeated_waits_are_reported_however_short_each_one_is() {
    for delay_ms in [250, 450, 950, 1_350, 3_000] {
        let (waited, reported) = waited_and_reported(millis(delay_ms));

        // The first second is tolerated, and a short wait is noticed only once it has added up.
        let expected = waited.mul_f64(0.85)..=waited;
        assert!(expected.contains(&reported), "{delay_ms} ms: {reported:?} of {waited:?}");
    }
}

#[test]
fn waits_for_a_quick_leader_are_not_reported() {
    assert_eq!(waited_and_reported(millis(20)), (49 * millis(20), Duration::ZERO));
}
