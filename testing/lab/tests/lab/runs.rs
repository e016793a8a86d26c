//! Cases in virtual time and from recordings.

use std::collections::BTreeSet;
use std::path::Path;

use hyperscale_lab::case::{
    Case, Language, Latency, Load, Role, Signal, Step, Target, Test, Workflow,
};
use hyperscale_lab::{Family, Recording, Tally, examine, run_virtual};

#[test]
fn the_first_cases_of_each_family_pass() {
    for family in Family::VIRTUAL {
        let tally = Tally::of(&[0, 1, 2], 1, |seed| {
            let case = family.draw(*seed, Language::Yaml);
            examine(|| run_virtual(&case).map(|observation| (case, observation)))
        });

        assert!(tally.has_passed(), "{family:?}\n{tally}");
    }
}

#[test]
fn all_recordings_pass() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("recordings");
    let names =
        folder.read_dir().unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    let names: Vec<String> = names.collect();

    let tally =
        Tally::of(&names, 1, |name| examine(|| Recording::load(&folder.join(name))?.replay()));

    assert!(tally.has_passed(), "{tally}");
}

#[test]
fn a_virtual_case_is_the_same_each_time_and_after_it_was_stored() {
    for family in [Family::Thresholds, Family::Journeys, Family::Timelines, Family::Failovers] {
        let case = family.draw(3, Language::Yaml);
        let stored: Case = serde_json::from_str(&serde_json::to_string(&case).unwrap()).unwrap();

        let [first, second] = [&case, &stored].map(|case| run_virtual(case).unwrap());

        assert!(first == second, "{family:?} differs");
    }
}

#[test]
fn the_paused_clock_adds_nothing_to_a_latency() {
    let shop = Workflow::new("shop", Load::iterations(3, 10), vec![Step::get("home")]);
    let case = Case {
        test: Test { workflows: vec![shop], ..Test::default() },
        target: Target { latency: Latency::uniform(0.07, 0.07), ..Target::default() },
        ..Case::default()
    };

    let summary = run_virtual(&case).unwrap().outputs.summary;

    let latency = &summary["latency_us"];
    assert_eq!([&latency["count"], &latency["min"], &latency["max"]], [30.0, 70e3, 70e3]);
}

#[test]
fn failovers_hit_each_role_in_both_ways_in_each_language() {
    for language in [Language::Yaml, Language::K6, Language::Locust] {
        let cases = (0..100).map(|seed| Family::Failovers.draw(seed, language));
        let hits: Vec<(Role, Signal)> = cases
            .flat_map(|case| Vec::from_iter(case.hits().map(|(_, hit)| (hit.role, hit.signal))))
            .collect();

        let distinct: BTreeSet<String> = hits.iter().map(|hit| format!("{hit:?}")).collect();

        assert_eq!(distinct.len(), 6, "{language:?}: {distinct:?}");
    }
}
