//! Neither Locust's outputs nor ours replace a file that the locustfile reads, and a cluster keeps
//! its keys encrypted.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Recorder, WITHIN, World};

use super::{start, task, write};

const CODE: &str = "
import helper
ROWS = open('-'.join(['old', 'run']) + '_stats.csv').read()
class Shopper(HttpUser):
    @task
    def buy(self):
        self.client.get(open('paths.txt').read())
        open('-'.join(['late', 'run']) + '_stats.csv').read()
@events.quit.add_listener
def check(**_):
    os.path.exists('new_stats.csv')
";

#[needs("locust")]
#[test]
fn an_output_that_is_an_input_is_refused_and_an_earlier_report_is_not() {
    let (world, target) = (World::new(), Recorder::start());
    write(&world, CODE);
    let inputs = [
        ("test/helper.py", "A = 1"),
        ("old-run_stats.csv", "rows"),
        ("late-run_stats.csv", "rows"),
        ("paths.txt", "/a"),
    ];
    for (name, content) in inputs {
        world.write(name, content);
    }
    let run = |flags: &str| {
        let line = format!("locust -f FILE --headless -u 1 -t 1s {flags}");
        start(&world, &line, &target.url).end(2 * WITHIN)
    };

    for flags in [
        "--csv old-run",
        "--csv late-run",
        "--out csv=late-run_stats.csv",
        "--out requests=late-run_stats.csv",
        "--html paths.txt",
        "--html test/locustfile.py",
        "--logfile test/helper.py",
        "--out csv=paths.txt",
        "--html report.html --out report.html",
    ] {
        run(flags).refuses(2, &["would overwrite"]);
    }
    assert_eq!(target.paths(), [""; 0]);
    for (name, content) in inputs {
        assert_eq!(world.read(name), content);
    }

    let mut flags = "--csv new --html new.html --json-file new --out failures=f.jsonl".to_owned();
    for kind in "json csv steps stages errors html junit markdown requests record k6-csv".split(' ')
    {
        flags += &format!(" --out {kind}={kind}.out");
    }
    flags += " --out k6-json=samples.json.gz";
    run(&flags).expect(0);
    run(&flags).expect(0);
}

#[needs("locust")]
#[test]
fn a_key_file_reaches_the_workers_and_is_in_no_stored_archive() {
    let (world, target) = (World::new().with_python(), Recorder::start());
    let (control, _workers) = world.system(1);
    write(&world, &task("self.client.get(open('test/client.key').read())"));
    world.write("test/client.key", "/opened");
    // A gate encrypts an archive of up to 8 MiB as a whole, so this one must be larger.
    let mut random = hyperscale_model::SplitMix::new(1);
    let noise: Vec<u8> = (0..9 << 17).flat_map(|_| random.next_u64().to_le_bytes()).collect();
    world.write("test/noise.bin", noise);

    let line = format!("submit FILE --watch --vus 1 --iterations 1 --gate {}", control.api);
    let ended = start(&world, &line, &target.url).end(2 * WITHIN);

    assert!(target.paths().contains(&"/opened".to_owned()), "{ended}");
    // An archive has the names of its members in plain text.
    let blobs = std::fs::read_dir(world.path("data/gate-blobs")).unwrap();
    let stored: Vec<u8> =
        blobs.flat_map(|blob| std::fs::read(blob.unwrap().path()).unwrap()).collect();
    let stored = String::from_utf8_lossy(&stored);
    assert!(stored.contains("test/locustfile.py") && !stored.contains("test/client.key"));
}
