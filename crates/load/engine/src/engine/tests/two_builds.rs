//! Attempts whose job has an old build.

use hyperscale_plan::{ComparisonTerms, Secrets};

use super::*;
use crate::old_build::Stagger;

/// Runs a case whose iterations take `old_ms` for the old build.
fn run_against(case: Case, old_ms: u64, change: impl FnOnce(&mut Work)) -> Observed {
    let mut work = case.work();
    let mut new = Plan::clone(&work.plan);
    let mut old = new.clone();
    old.workflows[0].steps = pause(millis(old_ms));
    new.pair_with(&mut work.secrets, (old, Secrets::default()), ComparisonTerms::default())
        .unwrap();

    work.plan = Arc::new(new);
    change(&mut work);
    case.run_work(work)
}

/// The iterations of the new and of the old build.
fn iterations(observed: &Observed) -> (u64, u64) {
    let stats = || observed.windows.iter().map(|window| &window.stats);
    let old = stats().filter_map(|stats| stats.old_build.as_deref());
    (stats().map(|stats| stats.iterations).sum(), old.map(|old| old.stats.iterations).sum())
}

#[test]
fn each_build_gets_the_whole_load_but_it_is_counted_once() {
    let observed = run_against(Case::new(rate(50.0, 4, 50), 100), 300, |_| {});

    assert_eq!(iterations(&observed), (200, 200));
    let due = observed.windows.iter().map(|window| window.load.as_ref().unwrap().due);
    assert_eq!((due.sum::<u64>(), &observed.end), (200, &RunEnd::Finished));
    assert_eq!(observed.windows.iter().filter(|window| window.is_last).count(), 1);
}

#[test]
fn the_slower_build_does_all_leased_iterations_too() {
    let load = Load::SharedIterations { vus: 2, total: 40, max_duration: HOUR };
    let case =
        Case { grant: Some((millis(10), Event::MoreIterations(10))), ..Case::new(load, 100) };

    let observed = run_against(case, 250, |work| work.rows.until = 10);

    assert_eq!(iterations(&observed), (40, 40));
    assert!(observed.took >= 5 * SECOND, "{:?}", observed.took);
}

#[test]
fn a_stop_ends_both_builds() {
    let load = Load::ConstantVus { vus: 4, duration: HOUR };
    let case =
        Case { event: Some((millis(2_950), Event::Stop(Stop::Graceful))), ..Case::new(load, 100) };

    let observed = run_against(case, 200, |_| {});

    assert_eq!((iterations(&observed), &observed.end), ((120, 60), &RunEnd::Stopped));
    assert_eq!(observed.windows[1].vus, 4, "the VUs of the old build are not counted");
}

#[test]
fn the_builds_start_half_a_gap_apart_and_each_goes_first_about_as_often() {
    let load = rate(10.0, 600, 1);
    let mut new = Plan::clone(&Case::new(load.clone(), 1).work().plan);
    let old = (new.clone(), Secrets::default());
    new.pair_with(&mut Secrets::default(), old, ComparisonTerms::default()).unwrap();
    let staggers =
        [&new, &new.pairing().unwrap().plan].map(|plan| Stagger::of(plan, &load).unwrap());

    let delays =
        (0..6_000).map(|start| staggers.map(|stagger| stagger.delay_at(millis(100 * start))));
    let (new_first, old_first): (Vec<_>, Vec<_>) = delays.partition(|[new, old]| new < old);

    assert!(new_first.iter().all(|delays| *delays == [Duration::ZERO, millis(50)]));
    assert!(old_first.iter().all(|delays| *delays == [millis(50), Duration::ZERO]));
    assert!((2_700..3_300).contains(&new_first.len()), "{}", new_first.len());
}
