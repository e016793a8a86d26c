use proptest::prelude::*;

use super::*;
use crate::{Distribution, Rounding, Stage};

const SECOND: Duration = Duration::from_secs(1);
const TEN_VUS: Load = Load::ConstantVus { vus: 10, duration: Duration::from_secs(60) };

fn scaled(level: ScaleLevel) -> LoadLevel {
    Some(level).into()
}

fn paused(from: u32, to: u32) -> Cow<'static, Pauses> {
    let mut pauses = Pauses::default();
    pauses.pause(from * SECOND);
    pauses.resume(to * SECOND);
    Cow::Owned(pauses)
}

fn in_vu_seconds(demand: Demand) -> [u64; 3] {
    [demand.scheduled, demand.wanted, demand.omitted].map(|micros| micros / MILLION)
}

#[test]
fn scaling_leaves_load_in_the_plan_and_a_director_replaces_it() {
    let mut planned = PlannedLoad::new(&TEN_VUS, 5 * SECOND);

    planned.change_level(15 * SECOND, scaled(ScaleLevel::Users(4)));
    planned.change_level(25 * SECOND, scaled(ScaleLevel::Directed(2)));

    assert_eq!(in_vu_seconds(planned.demand(Duration::ZERO..10 * SECOND)), [100, 100, 0]);
    assert_eq!(in_vu_seconds(planned.demand(10 * SECOND..20 * SECOND)), [100, 40, 60]);
    assert_eq!(in_vu_seconds(planned.demand(20 * SECOND..Duration::MAX)), [400, 80, 0]);
}

#[test]
fn only_the_last_command_of_a_pause_has_an_effect() {
    let mut planned = PlannedLoad::new(&TEN_VUS, Duration::ZERO).with_pauses(paused(10, 40));

    planned.change_level(20 * SECOND, scaled(ScaleLevel::Users(0)));
    planned.change_level(30 * SECOND, scaled(ScaleLevel::Users(5)));

    assert_eq!(in_vu_seconds(planned.demand(Duration::ZERO..Duration::MAX)), [600, 350, 250]);
    for (second, vus) in [(5, 10.0), (35, 0.0), (45, 5.0)] {
        assert!((planned.intensity(second * SECOND) - vus).abs() < 1e-9, "at {second} s");
    }
}

#[test]
fn scaling_can_leave_one_slice_all_of_its_vus_and_another_none() {
    let load = Load::ConstantVus { vus: 2, duration: 10 * SECOND };
    let halves = Slice::whole().split_evenly(2);

    let wanted = [&halves[0], &halves[1]].map(|half| {
        let planned = PlannedLoad::new(&load, Duration::ZERO).of_slice(half);
        planned.at_level(Some(ScaleLevel::Users(1))).demand(Duration::ZERO..10 * SECOND).wanted
    });

    assert_eq!(wanted, [10 * MILLION, 0]);
}

#[test]
fn a_command_that_may_only_raise_the_load_is_ignored_if_it_would_lower_it() {
    let mut planned = PlannedLoad::new(&TEN_VUS, Duration::ZERO);

    planned.raise_level(10 * SECOND, scaled(ScaleLevel::Directed(3)));
    planned.raise_level(20 * SECOND, scaled(ScaleLevel::Directed(12)));

    assert_eq!([15, 25].map(|at| planned.vus_at(at * SECOND)), [10, 12]);
}

#[test]
fn a_period_neither_begins_nor_ends_where_no_load_is_wanted() {
    let mut planned = PlannedLoad::new(&TEN_VUS, Duration::ZERO).with_pauses(paused(3, 9));
    planned.change_level(12 * SECOND, scaled(ScaleLevel::Users(0)));
    planned.change_level(20 * SECOND, scaled(ScaleLevel::Users(1)));

    let trimmed = |from: u32, to: u32| {
        let period = planned.without_idle_ends(from * SECOND..to * SECOND);
        period.start.as_secs()..period.end.as_secs()
    };

    assert_eq!(trimmed(5, 17), 9..12);
    assert_eq!(trimmed(1, 25), 1..25);
    assert_eq!(trimmed(13, 19), 13..13);
}

fn loads() -> impl Strategy<Value = Load> {
    let stages = prop::collection::vec((0..40_u32, 0..20_000_u64), 1..5);
    (stages, any::<bool>()).prop_map(|(stages, is_rate)| {
        let stages = stages.into_iter().map(|(to, ms)| (to, Duration::from_millis(ms)));
        if is_rate {
            Load::RampingArrivalRate {
                start_rate: 7.5,
                stages: stages.map(|(to, over)| Stage { to: to.into(), over }).collect(),
                max_vus: 10,
                distribution: Distribution::Even,
            }
        } else {
            Load::RampingVus {
                start_vus: 3,
                stages: stages.map(|(to, over)| Stage { to, over }).collect(),
                graceful_ramp_down: SECOND,
                rounding: Rounding::Nearest,
            }
        }
    })
}

/// Job times in milliseconds, each with a share in millionths.
fn scalings() -> impl Strategy<Value = Vec<(u64, u32)>> {
    prop::collection::vec((0..60_000_u64, 0..3_000_000_u32), 0..5)
}

fn with_scalings<'a>(load: &'a Load, scalings: &[(u64, u32)]) -> PlannedLoad<'a> {
    let mut planned = PlannedLoad::new(load, 2 * SECOND).with_pauses(paused(10, 14));
    for &(ms, share) in scalings {
        planned.change_level(Duration::from_millis(ms), scaled(ScaleLevel::Share(share)));
    }
    planned
}

proptest! {
    #[test]
    fn wanted_load_adds_up_over_time(load in loads(), scalings in scalings(), ms in 0..80_000_u64) {
        let planned = with_scalings(&load, &scalings);
        let cut = Duration::from_millis(ms);

        let mut sum = planned.demand(Duration::ZERO..cut);
        sum.add(planned.demand(cut..Duration::MAX));

        let whole = planned.demand(Duration::ZERO..Duration::MAX);
        prop_assert_eq!((sum.scheduled, sum.wanted), (whole.scheduled, whole.wanted));
        prop_assert_eq!(whole.scheduled, load.total_due(&Slice::whole()));
    }

    #[test]
    fn the_vu_time_of_slices_adds_up(load in loads(), scalings in scalings(), count in 1..5_usize) {
        prop_assume!(load.kind() == LoadKind::Looping);
        let planned = with_scalings(&load, &scalings);
        let slices = Slice::whole().split_evenly(count);

        let wanted = |planned: &PlannedLoad<'_>| planned.demand(Duration::ZERO..Duration::MAX).wanted;
        let sum: u64 = slices.iter().map(|slice| wanted(&planned.clone().of_slice(slice))).sum();

        prop_assert_eq!(sum, wanted(&planned));
    }
}
