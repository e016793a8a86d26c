//! Neither Locust's outputs nor ours replace a file that the locustfile reads.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Recorder, WITHIN, World};

use super::{start, write};

const CODE: &str = "
import helper
ROWS = open('-'.join(['old', 'run']) + '_stats.csv').read()
class Shopper(HttpUser):
    @task
    def buy(self):
        self.client.get(open('paths.txt').read())
@events.quit.add_listener
def check(**_):
    os.path.exists('new_stats.csv')
";

#[needs("locust")]
#[test]
fn an_output_that_is_an_input_is_refused_and_an_earlier_report_is_not() {
    let (world, target) = (World::new(), Recorder::start());
    write(&world, CODE);
    let inputs = [("test/helper.py", "A = 1"), ("old-run_stats.csv", "rows"), ("paths.txt", "/a")];
    for (name, content) in inputs {
        world.write(name, content);
    }
    let run = |flags: &str| {
        let line = format!("locust -f FILE --headless -u 1 -t 1s {flags}");
        start(&world, &line, &target.url).end(2 * WITHIN)
    };

    for flags in [
        "--csv old-run",
        "--html paths.txt",
        "--html test/locustfile.py",
        "--logfile test/helper.py",
        "--out csv=paths.txt",
        "--html report.html --out report.html",
    ] {
        run(flags).refuses(104, &["would overwrite"]);
    }
    assert_eq!(target.paths(), [""; 0]);
    for (name, content) in inputs {
        assert_eq!(world.read(name), content);
    }

    run("--csv new").expect(0);
    run("--csv new").expect(0);
}
