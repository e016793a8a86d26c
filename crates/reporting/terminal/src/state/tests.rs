use super::*;

fn press(state: &mut State, code: KeyCode, modifiers: KeyModifiers) -> Option<Command> {
    state.on_key(KeyEvent::new(code, modifiers))
}

#[test]
fn q_asks_and_stops_only_after_a_yes() {
    let mut state = State::default();

    let first = press(&mut state, KeyCode::Char('q'), KeyModifiers::NONE);
    let no = press(&mut state, KeyCode::Char('n'), KeyModifiers::NONE);
    press(&mut state, KeyCode::Char('q'), KeyModifiers::NONE);
    let yes = press(&mut state, KeyCode::Char('y'), KeyModifiers::NONE);

    assert_eq!((first, no), (None, None));
    assert_eq!(yes, Some(Command::Stop { now: false }));
}

#[test]
fn control_c_stops_gracefully_and_twice_at_once() {
    let mut state = State::default();

    let once = press(&mut state, KeyCode::Char('c'), KeyModifiers::CONTROL);
    let twice = press(&mut state, KeyCode::Char('c'), KeyModifiers::CONTROL);

    assert_eq!(once, Some(Command::Stop { now: false }));
    assert_eq!(twice, Some(Command::Stop { now: true }));
}

#[test]
fn a_watcher_detaches_unless_it_chooses_to_stop() {
    let pressed = |keys: &[(char, KeyModifiers)]| {
        let mut state = State { interrupt: Interrupt::Detaches, ..State::default() };
        let press = |&(key, with)| press(&mut state, KeyCode::Char(key), with);
        keys.iter().filter_map(press).collect::<Vec<_>>()
    };
    let none = KeyModifiers::NONE;

    assert_eq!(pressed(&[('c', KeyModifiers::CONTROL)]), [Command::Detach]);
    assert_eq!(pressed(&[('q', none), ('d', none)]), [Command::Detach]);
    assert_eq!(pressed(&[('q', none), ('n', none)]), []);
    let stop = Command::Stop { now: false };
    assert_eq!(pressed(&[('q', none), ('s', none), ('q', none)]), [stop, Command::Detach]);
}

#[test]
fn a_second_q_does_not_cut_a_graceful_stop() {
    let mut state = State { stopping: Stopping::Gracefully, ..State::default() };

    assert_eq!(press(&mut state, KeyCode::Char('q'), KeyModifiers::NONE), None);
    assert_eq!(state.stopping, Stopping::Gracefully);
}

fn watching(paused: bool, amount: u32) -> State {
    let mut view: LiveView = serde_json::from_value(serde_json::json!({
        "job": hyperscale_model::JobId::from_parts(1, 1), "name": "shop",
        "state": { "state": "running" }, "elapsed_ms": 0, "planned_ms": null, "workflows": [],
        "vus": 0, "vus_max": 0, "planned_rate": 0.0, "request_rate": 0.0,
        "iteration_rate": 0.0, "requests": 0, "failed": 0, "iterations": 0, "dropped": 0,
        "latency_us": hyperscale_results::Latency::default(), "recent": [], "steps": [],
        "thresholds": [], "gaps": [], "rows": [], "datacenters": [], "lag_p99_us": 0.0, "busy_share": 0.0,
    }))
    .unwrap();
    let scale = |workflow: &str, amount, most, is_users| hyperscale_results::ScaleView {
        workflow: workflow.to_owned(),
        amount,
        most,
        is_users,
    };
    view.paused = paused;
    view.scales = vec![
        scale("users", Some(amount), 40, true),
        scale("rate", Some(amount.min(100)), 100, false),
        scale("fixed", None, 100, false),
    ];
    State { view: Some(view), ..State::default() }
}

#[test]
fn dat_02_a_capital_p_turns_the_load_off_and_on() {
    let pressed = |paused| press(&mut watching(paused, 0), KeyCode::Char('P'), KeyModifiers::SHIFT);

    assert_eq!(pressed(false), Some(Command::Pause(true)));
    assert_eq!(pressed(true), Some(Command::Pause(false)));
    assert_eq!(press(&mut State::default(), KeyCode::Char('P'), KeyModifiers::SHIFT), None);
}

#[test]
fn dat_02_plus_and_minus_scale_by_a_tenth_within_the_plan() {
    let pressed =
        |key, amount| press(&mut watching(false, amount), KeyCode::Char(key), KeyModifiers::NONE);
    let scaled = |users: &str, rate: &str| {
        let pair = |name: &str, amount: &str| (name.to_owned(), amount.to_owned());
        Some(Command::Scale(vec![pair("users", users), pair("rate", rate)]))
    };

    assert_eq!(pressed('+', 20), scaled("24", "30%"));
    assert_eq!(pressed('-', 20), scaled("16", "10%"));
    assert_eq!(pressed('-', 0), None, "there is nothing less");
}
