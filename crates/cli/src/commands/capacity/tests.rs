//! How a search is prepared from a test and the flags.

use clap::{Args as _, FromArgMatches as _};

use super::*;

const JOURNEY: &str = "
target: http://127.0.0.1:1
data:
  accounts: { csv: accounts.csv, per: vu, pick: unique }
thresholds: [ failed < 1% ]
workflows:
  edit:
    load: LOAD
    steps:
      - get: /?${accounts.user}
      - pause: 40s
      - get: /save
";
const TEN_VUS: &str = "{ vus: 10, duration: 5m }";
const LOW_RATE: &str = "{ rate: 30/m, duration: 5m, max_vus: 25 }";

/// Prepares a search up to 2/s, for a test that has 60 accounts.
fn prepare(test: &str, flags: &[&str]) -> Result<Searcher, Failure> {
    let directory = tempfile::tempdir().unwrap();
    let accounts: String = (0..60).map(|number| format!("user{number}\n")).collect();
    std::fs::write(directory.path().join("accounts.csv"), format!("user\n{accounts}")).unwrap();
    let file = directory.path().join("test.yaml");
    std::fs::write(&file, test).unwrap();

    let line = [&["capacity", file.to_str().unwrap(), "--max-rate", "2/s"], flags].concat();
    let command = CapacityArgs::augment_args(clap::Command::new("capacity"));
    let matches = command.try_get_matches_from(line).unwrap();
    let mut args = CapacityArgs::from_arg_matches(&matches).unwrap();

    let load = args.take_load_args();
    let compiled = source::load_test(&args.source, &load)?.compiled;
    args.searcher(compiled, load)
}

#[test]
fn a_search_starts_at_the_load_of_the_test_and_warms_up_for_its_pauses() {
    for (load, rate) in [(TEN_VUS, "0.25/s"), (LOW_RATE, "0.5/s")] {
        let order = prepare(&JOURNEY.replace("LOAD", load), &[]).unwrap().order;

        assert_eq!(exact_rate(order.rate), rate);
        assert!((41.0..60.0).contains(&order.warm_up_s), "{order:?}");
    }
}

#[test]
fn a_trial_has_a_vu_for_each_account() {
    let test = JOURNEY.replace("LOAD", "{ vus: 1, iterations: 1 }");

    let plan = prepare(&test, &["--start-rate", "1/s"]).unwrap().first().plan;

    assert_eq!(plan.workflows[0].load.vus_max(), 60);
}

#[test]
fn workflows_share_the_accounts() {
    let (_, workflow) = JOURNEY.split_once("  edit:").unwrap();
    let test = format!("{JOURNEY}  review:{workflow}").replace("LOAD", LOW_RATE);

    let plan = prepare(&test, &[]).unwrap().first().plan;

    let vus: Vec<u32> = plan.workflows.iter().map(|workflow| workflow.load.vus_max()).collect();
    assert_eq!(vus, [30, 30]);
}

#[test]
fn a_start_rate_that_needs_more_accounts_is_refused() {
    let test = JOURNEY.replace("LOAD", TEN_VUS);

    let message = prepare(&test, &["--start-rate", "2/s"]).err().unwrap().to_string();

    assert!(message.contains("at most 1.5/s; to try 2/s, add rows to `accounts`"), "{message}");
}

#[test]
fn the_default_time_limit_fits_and_a_short_one_causes_a_warning() {
    let test = JOURNEY.replace("LOAD", TEN_VUS);

    let default = prepare(&test, &[]).unwrap().search;
    let explicit = prepare(&test, &["--time-limit", "15m"]).unwrap().search;

    assert_eq!(time_warning(default.estimated_time(), default.left_s), None);
    let warning = time_warning(explicit.estimated_time(), explicit.left_s).unwrap();
    assert!(warning.contains("--time-limit is too short: the search needs about"), "{warning}");
}

#[test]
fn steps_with_captures_are_never_left_out() {
    let test = JOURNEY
        .replace("LOAD", TEN_VUS)
        .replace("- get: /save", "- { name: save, get: /save, capture: { id: { json: $.id } } }");

    let search = prepare(&test, &["--find-bottleneck"]).unwrap().search;

    assert!(matches!(&search.optional_steps[..], [step] if step != "edit/save"), "{search:?}");
}

#[test]
fn a_test_with_one_step_has_no_bottleneck_to_find() {
    let test = JOURNEY.replace("LOAD", TEN_VUS).replace("- get: /save", "");

    let message = prepare(&test, &["--find-bottleneck"]).err().unwrap().to_string();

    assert!(message.contains("at least two request steps"), "{message}");
}
