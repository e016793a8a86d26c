//! A locustfile can ask its user for input.

use super::*;

/// Runs its arguments in a terminal, responds to each prompt once it appears, and prints the screen.
const TYPIST: &str = r"
import os, pty, sys

replies = {b'Password: ': b'sesame\n', b'Shop: ': b'north\n'}
screen = bytearray()

def read_and_reply(terminal: int) -> bytes:
    output = os.read(terminal, 4096)
    screen.extend(output)
    for prompt in list(replies):
        if prompt in screen:
            os.write(terminal, replies.pop(prompt))
    return output

sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[1:], read_and_reply)))
";

const PROMPTS: &str = "
from getpass import getpass
PASSWORD = getpass()

@events.test_start.add_listener
def choose_shop(environment, **_) -> None:
    if not environment.parsed_options.worker:
        environment.parsed_options.shop = input('Shop: ')

class Shopper(HttpUser):
    wait_time = constant(999)

    @task
    def buy(self) -> None:
        self.client.get(f'/{self.environment.parsed_options.shop}/{PASSWORD}', name='buy')
";

#[needs("locust", "python3")]
#[test]
fn prompts_work_at_import_and_in_listeners() {
    for line in ["locust --headless -u 2 -r 2 -t 2 --processes 2 -f", "run -u 2 -d 2s"] {
        let world = World::new();
        let target = Recorder::start();
        write(&world, PROMPTS);
        let mut command = world.of("python3");
        command.args(["-c", TYPIST, crate::HYPERSCALE]).args(line.split(' '));
        command.args(["test/locustfile.py", "--host", &target.url]);
        // With these variables, `run` would normally use the full screen.
        command.env_remove("CI").env("TERM", "xterm-256color");

        let ended = Process::start(&mut command).end(2 * WITHIN);

        ended.expect(0);
        assert_eq!(target.paths(), ["/north/sesame"; 2], "{ended}");
        assert!(!ended.stdout.contains("sesame"), "{ended}");
        until_processes(&world, 0);
    }
}

#[needs("locust")]
#[test]
fn a_prompt_reads_from_a_pipe() {
    let world = World::new();
    let target = Recorder::start();
    write(&world, &(task("self.client.get(PATH)") + "PATH = input()"));
    let mut command = world.shell("echo /north | \"$0\" run test/locustfile.py -u 1 -n 1 \"$@\"");

    let ended = Process::start(command.args(["--host", &target.url])).end(WITHIN);

    ended.expect(0);
    assert_eq!(target.paths(), ["/north"]);
}
