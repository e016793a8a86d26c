//! The engine's log, and the detection of a hung core, which these tests block inside the logger.

use std::fmt::Write as _;
use std::sync::{Mutex, Once};

use tracing::field::{Field, Visit};
use tracing::span;

use super::*;

/// A line that contains this blocks the thread that logs it.
const HANG: &str = "this core hangs";
const HANGS_FOR: Duration = Duration::from_secs(4);

/// Everything that was logged, by all tests of this process.
static LOGGED: Mutex<String> = Mutex::new(String::new());

struct Log;

struct Line(String);

impl Visit for Line {
    fn record_str(&mut self, _: &Field, value: &str) {
        writeln!(self.0, "{value}").unwrap();
    }

    fn record_debug(&mut self, _: &Field, value: &dyn std::fmt::Debug) {
        writeln!(self.0, "{value:?}").unwrap();
    }
}

impl tracing::Subscriber for Log {
    fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
        metadata.target().starts_with("hyperscale")
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn event(&self, event: &tracing::Event<'_>) {
        let mut line = Line(String::new());
        event.record(&mut line);
        if line.0.contains(HANG) {
            // The injected fault: a blocked thread.
            std::thread::sleep(HANGS_FOR);
        }
        LOGGED.lock().unwrap().push_str(&line.0);
    }

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

/// Installs the logger, and returns the current length of the log.
pub(super) fn begin() -> usize {
    static LISTENS: Once = Once::new();
    LISTENS.call_once(|| tracing::subscriber::set_global_default(Log).unwrap());
    LOGGED.lock().unwrap().len()
}

pub(super) fn since(begin: usize) -> String {
    LOGGED.lock().unwrap()[begin..].to_owned()
}

#[test]
fn a_line_of_a_test_is_cut_at_a_kibibyte() {
    let world = World::new();
    let text =
        "vars: { long: LONG }\nworkflows:\n  main:\n    load: { vus: 1, iterations: 1 }\n    \
                steps: [ { log: \"begin ${vars.long}${vu.id}\" } ]\n"
            .replace("LONG", &"l".repeat(100_000));
    let logged = begin();

    world.run_with(compile_work(&world, &text), |_| {});

    let logged = since(logged);
    let line = logged.lines().find(|line| line.starts_with("begin ")).unwrap();
    assert_eq!(line.len(), 1_024);
}

#[test]
fn tmo_02_a_hung_core_loses_its_attempts_and_the_others_go_on() {
    let world = World::new();
    let text = "workflows:\n  main:\n    load: { vus: 1, duration: 6s }\n    steps: [ STEP{ get: \
                TARGET/PATH }, { pause: 50ms } ]\n";
    let on_core = |core: u32, step: &str, path: &str| {
        let mut work = compile_work(&world, &text.replace("STEP", step).replace("PATH", path));
        work.cores = vec![core];
        work.attempt.shard.shard = ShardIndex(u16::try_from(core).unwrap());
        work
    };
    let hangs = on_core(0, &format!("{{ log: {HANG} }}, "), "status/404");
    let continues = on_core(1, "", "");
    let (lost, healthy) = (hangs.attempt, continues.attempt);
    let config = EngineConfig { core_silence: SECOND, ..engine_config(2) };
    let (mut engine, mut events) = Engine::start(&config).unwrap();
    begin();
    assert!(engine.prepare(hangs) && engine.prepare(continues));

    let (mut found, mut end) = (Vec::new(), None);
    let mut figures = Stats::<Histogram>::default();
    world.runtime.block_on(async {
        while end.is_none() {
            // As a worker does: leases are short, and renewed while its leader responds.
            engine.lease(Instant::now() + SECOND);
            let event = tokio::time::timeout(Duration::from_millis(200), events.recv()).await;
            found.push(engine.detect_lost_cores());
            let Ok(event) = event else { continue };
            let event = event.unwrap();
            let attempt = event.attempt();
            for update in engine.merge_event(event) {
                match update {
                    AttemptUpdate::Prepared => {
                        let now = Duration::ZERO;
                        assert!(engine.run(attempt, now, now, now, now));
                    }
                    AttemptUpdate::Window(_, window) => {
                        assert_eq!(attempt, healthy, "the hung core reports nothing");
                        figures.merge(&window.stats);
                    }
                    AttemptUpdate::IterationsCounted(_) => {}
                    AttemptUpdate::Ended { end: how, .. } => end = Some((attempt, how)),
                    other => panic!("{other:?}"),
                }
            }
        }
    });

    found.retain(|found| *found != hyperscale_engine::LostCores::default());
    assert_eq!(found, [hyperscale_engine::LostCores { cores: vec![0], attempts: vec![lost] }]);
    assert_eq!(end, Some((healthy, RunEnd::Finished)));
    assert!(figures.requests() > 60, "{} requests in 6 s", figures.requests());
    let stats = world.target.stats();
    assert_eq!(stats.requests, figures.requests(), "the hung core sends nothing when it is back");
    assert_eq!(engine.restore_cores(), [0]);
    assert!(engine.prepare(on_core(0, "", "")), "its new thread takes work");
    let event = world.runtime.block_on(async { events.recv().await.unwrap() });
    assert!(matches!(engine.merge_event(event)[..], [AttemptUpdate::Prepared]));
}
