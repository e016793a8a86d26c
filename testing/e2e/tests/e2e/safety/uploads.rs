//! The user knows which files leave the machine.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, Recorder, SmallCluster, WITHIN, World};
use serde_json::Value;

fn planned_uploads(world: &World, test: &str) -> Vec<String> {
    let ended = world.run(["plan", test, "--output", "json"]);
    ended.expect(0);

    let plan: Value = serde_json::from_str(&ended.stdout).unwrap();
    let paths =
        plan["uploads"].as_array().unwrap().iter().map(|file| file["path"].as_str().unwrap());
    let mut names: Vec<String> =
        paths.map(|path| path.rsplit('/').next().unwrap().to_owned()).collect();
    names.sort();
    names
}

#[test]
fn plan_lists_the_files_of_test_files_and_scripts() {
    let world = World::new();
    world.write("users.csv", "name\nann\n");
    world.write("names.js", "export const names = open('users.csv');");
    world.write("test.js", "import { names } from './names.js'; export default () => names;");
    world.write(
        "test.yaml",
        "
data:
  users: { csv: users.csv }
workflows:
  main:
    load: once
    steps: [ { get: 'http://127.0.0.1/${users.name}' } ]",
    );

    assert_eq!(planned_uploads(&world, "test.yaml"), ["test.yaml", "users.csv"]);
    assert_eq!(planned_uploads(&world, "test.js"), ["names.js", "test.js", "users.csv"]);
}

#[needs("locust")]
#[test]
fn a_worker_gets_the_private_files_that_a_locustfile_names_and_no_others() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let cluster = SmallCluster::start(&world, 1);
    world.run(["cert", "init", "--out", "test/ca"]).expect(0);
    for copy in ["test/id_ecdsa", "test/client.pem"] {
        std::fs::copy(world.path("test/ca/ca.key"), world.path(copy)).unwrap();
    }
    world.write("test/hyperscale.toml", "token = 'of-the-gate'");
    world.write("test/.env", "TENANT=shop");
    world.write("test/.netrc", "password hidden");
    let outside = world.write("outside.csv", "ann");
    world.write(
        "test/locustfile.py",
        format!(
            "
import os
from locust import HttpUser, task
NEEDED = '.env', 'client.pem', {outside:?}
class Visitor(HttpUser):
    @task
    def list_files(self):
        for name in sorted(name for _, _, names in os.walk('test') for name in names):
            name.endswith('.pyc') or self.client.get('/' + name)"
        ),
    );

    let ended = world.run([
        "submit",
        "test/locustfile.py",
        "-n",
        "1",
        "-H",
        &target.url,
        "--watch",
        "--gate",
        &cluster.control.api,
    ]);

    ended.expect(0);
    let expected = [".env", "ca.pem", "client.pem", "locustfile.py"];
    assert_eq!(target.paths(), expected.map(|name| format!("/{name}")));
    assert_eq!(planned_uploads(&world, "test/locustfile.py"), expected);
    for words in
        ["uploading 4 files (", "not uploaded: test/ca/ca.key", "will not have: outside.csv"]
    {
        assert!(ended.stderr.contains(words), "{words}: {ended}");
    }
}

#[needs("locust")]
#[test]
fn a_file_with_the_token_of_the_client_stays_behind() {
    let world = World::new().with_python();
    let token = "0123456789abcdef-of-the-gate";
    std::fs::create_dir(world.path("test")).unwrap();
    world.write("test/notes.txt", format!("Use {token} for staging."));
    world.write("test/users.csv", "ann");
    world.write(
        "test/locustfile.py",
        "
from locust import HttpUser, task
class Visitor(HttpUser):
    host = 'http://127.0.0.1:1'
    @task
    def rest(self): pass",
    );
    let mut command = world.command();
    command.args(["plan", "test/locustfile.py", "--output", "json"]).env("HYPERSCALE_TOKEN", token);

    let ended = Process::start(&mut command).end(WITHIN);

    ended.expect(0);
    assert!(ended.stdout.contains("users.csv"), "{ended}");
    assert!(!ended.stdout.contains("notes.txt\""), "{ended}");
}
