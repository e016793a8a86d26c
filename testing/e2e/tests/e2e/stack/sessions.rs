//! Generated tests with faults, and fixed ones, judged by the data of each server.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World};
use serde_json::Value;

#[track_caller]
fn agrees_with(server: &str, examples: u64) {
    let world = World::new();
    let mut command = world.of("python3");
    command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/judges/sessions"));
    command.args(["-B", "judge.py", server, "--examples", "--binary"]);

    let ended = Process::start(command.arg(crate::HYPERSCALE)).end(10 * WITHIN);

    ended.expect(0);
    let counts: Value = serde_json::from_str(ended.stdout.lines().last().unwrap()).unwrap();
    assert_eq!([&counts["equal"], &counts["examples"]], [10, examples], "{ended}");
    assert!(counts["faults"].as_u64() > Some(0) && counts["ok"].as_u64() > Some(0), "{ended}");
}

#[needs("openssl", "postgresql:initdb", "psql", "python3", "system:linux")]
#[test]
fn reports_agree_with_postgresql() {
    agrees_with("postgresql", 11);
}

#[needs("openssl", "pgbouncer", "postgresql:initdb", "psql", "python3", "system:linux")]
#[test]
fn reports_agree_with_postgresql_behind_pgbouncer() {
    agrees_with("pgbouncer", 7);
}

#[needs("mariadb", "mariadb-install-db", "mariadbd", "openssl", "python3", "system:linux")]
#[test]
fn reports_agree_with_mariadb() {
    agrees_with("mariadb", 9);
}

#[needs("mariadb", "mysql:mysqld", "openssl", "python3", "system:linux")]
#[test]
fn reports_agree_with_mysql() {
    agrees_with("mysql", 9);
}

#[needs("python:redis", "redis-server", "system:linux")]
#[test]
fn reports_agree_with_redis() {
    agrees_with("redis", 6);
}

#[needs("python:redis", "redis-cli", "redis-server", "system:linux")]
#[test]
fn reports_agree_with_redis_cluster() {
    agrees_with("cluster", 6);
}

#[needs("mosquitto", "python3", "system:linux")]
#[test]
fn reports_agree_with_mosquitto() {
    agrees_with("mosquitto", 3);
}

#[needs("nats-server", "python3", "system:linux")]
#[test]
fn reports_agree_with_nats() {
    agrees_with("nats", 4);
}

#[needs("python:pika", "rabbitmq-server", "system:linux")]
#[test]
fn reports_agree_with_rabbitmq() {
    agrees_with("rabbitmq", 3);
}

#[needs("python:confluent_kafka", "system:linux")]
#[test]
fn reports_agree_with_the_mock_of_kafka() {
    agrees_with("kafka", 3);
}
