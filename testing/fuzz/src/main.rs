//! All fuzz targets in one program. `testing/fuzz/run` builds and runs it.
//!
//! `FUZZ_TARGET` selects the target; without it, the program lists their names. With `FUZZ_SEEDS`,
//! it first writes the target's seeds to that folder.
#![no_main]

mod bodies;
mod access_log;
mod brokers;
mod certificates;
mod cluster;
mod conversation;
mod executable;
mod join;
mod python;
mod recording;
mod script;
mod sql;
mod ssh;
mod text;
mod web;

use std::path::Path;
use std::sync::OnceLock;
use std::{env, fs, process};

struct Target {
    name: &'static str,
    /// Panics on a finding. Returns whether the product accepted the input.
    run: fn(&[u8]) -> bool,
    /// Inputs that the product accepts.
    seeds: fn() -> Vec<Vec<u8>>,
}

const TARGETS: &[Target] = &[
    web::HTTP1,
    web::HTTP2,
    web::WEBSOCKET,
    web::LLM,
    text::JSON,
    text::JSON_PATH,
    script::JSON,
    text::HTML,
    text::CSV,
    text::BANDWIDTH,
    text::ENV_FILE,
    text::URL_LIST,
    bodies::TEMPLATE,
    text::CREDENTIALS,
    access_log::ACCESS_LOG,
    recording::RECORDED_ESCAPES,
    certificates::TLS_FILE,
    executable::HEADER,
    script::CSV,
    brokers::KAFKA,
    brokers::KAFKA_BATCH,
    brokers::MQTT,
    brokers::NATS,
    brokers::AMQP,
    brokers::REDIS,
    sql::POSTGRES,
    sql::MYSQL,
    sql::STEP,
    ssh::HOSTS,
    ssh::TUNNEL,
    join::JOIN,
    cluster::FRAMES,
    cluster::GOSSIP,
    python::FRAMES,
];

static SELECTED: OnceLock<&Target> = OnceLock::new();

libfuzzer_sys::fuzz_target!(init: start(), |input: &[u8]| {
    (SELECTED.get_or_init(select).run)(input);
});

fn select() -> &'static Target {
    let Ok(name) = env::var("FUZZ_TARGET") else {
        TARGETS.iter().for_each(|target| println!("{}", target.name));
        process::exit(0);
    };
    TARGETS.iter().find(|target| target.name == name).expect("FUZZ_TARGET names no target")
}

fn start() {
    let target = SELECTED.get_or_init(select);
    let Some(folder) = env::var_os("FUZZ_SEEDS") else { return };
    for (number, seed) in (target.seeds)().iter().enumerate() {
        let path = Path::new(&folder).join(format!("seed-{number}"));
        fs::write(&path, seed).expect("cannot write a seed");
        // Otherwise a target could get stuck in its handshake after a change, and still pass.
        assert!((target.run)(seed), "the product rejects the seed {}", path.display());
    }
}

fn texts(all: &[&str]) -> Vec<Vec<u8>> {
    all.iter().map(|text| text.as_bytes().to_vec()).collect()
}
