use super::*;
use crate::sample;

/// The view of a workflow whose iterations pause for 15 s, and which misses a third of its load.
fn view(load: &str, planned: u64, cause: LoadCause) -> AccountView {
    let plan = sample::plan(&format!(
        "target: http://127.0.0.1
workflows:
  shop:
    load: {load}
    steps:
      - get: /a
      - pause: 15s
      - get: /b"
    ));
    let missing = vec![(cause, planned / 3)];
    let account = Account { planned, done: planned / 3 * 2, missing, ..Account::default() };
    AccountView::new(&plan, &plan.workflows[0], &account)
}

#[test]
fn too_few_vus_for_the_think_time_are_not_blamed_on_the_target() {
    let view = view("{ rate: 3/s, duration: 30s, max_vus: 30 }", 90, LoadCause::NoFreeVu);

    assert_eq!(view.sum_text().unwrap(), "shop: 90 iterations planned, 60 completed, 30 missing");
    assert_eq!(
        view.causes[0].advice,
        "raise `max_vus`: iterations pause for 15.0 s, so a steady 3/s needs at least 46 VUs, \
         but the limit is 30"
    );
}

#[test]
fn busy_vus_are_explained_with_the_longest_iteration_that_they_allow() {
    let view = view("{ rate: 3/s, duration: 30s, max_vus: 60 }", 90, LoadCause::NoFreeVu);

    assert_eq!(
        view.causes[0].advice,
        "raise `max_vus`: 60 VUs can sustain 3/s only if iterations take less than 20.0 s"
    );
}

#[test]
fn the_load_of_looping_vus_is_a_percentage_of_their_planned_time() {
    let view = view("{ vus: 5, duration: 60s }", 300_000_000, LoadCause::Cancelled);

    assert_eq!(
        view.sum_text().unwrap(),
        "shop: VUs were active for 66.7 % of the planned time (200 of 300 VU-seconds)"
    );
}
