import io
import shutil
import threading
from argparse import ArgumentTypeError
from collections import Counter
from contextlib import redirect_stdout
from pathlib import Path
from unittest import TestCase

from ..campaign import Campaign, CaseResult, repeating_command
from ..options import parse_seeds
from ..processes import start_in


class Seeds(TestCase):
    def test_a_list_mixes_seeds_and_ranges(self):
        self.assertEqual(parse_seeds("7,0..3,2"), [7, 0, 1, 2])

    def test_an_empty_or_malformed_selection_is_refused(self):
        for text in ("", "3..3", "5..0", "1..", "1-4"):
            self.assertRaises(ArgumentTypeError, parse_seeds, text)


class Repetition(TestCase):
    def test_only_the_failed_seeds_are_repeated(self):
        command = repeating_command(["k6", "generated", "--cases", "0..50", "--samples"], ["7", "31"])

        self.assertEqual(command, "testing/differential/run k6 generated --cases 7,31 --samples")

    def test_a_failed_example_repeats_the_whole_command(self):
        command = repeating_command(["servers", "nats", "--cases", "1..11", "--examples"], ["3", "a_consumer"])

        self.assertEqual(command, "testing/differential/run servers nats --cases 1..11 --examples")


class Campaigns(TestCase):
    def setUp(self):
        self.output = self.enterContext(redirect_stdout(io.StringIO()))
        self.campaign = Campaign()

    def test_cases_run_in_parallel_and_only_failures_keep_their_files(self):
        both_running = threading.Barrier(2, timeout=30)
        folders = {}

        def examine(seed, folder):
            both_running.wait()
            folders[seed] = folder
            return CaseResult(["wrong"] if seed == 2 else [], Counter(requests=seed))

        self.campaign.run([1, 2], examine, at_once=2)
        self.addCleanup(shutil.rmtree, folders[2])

        self.assertFalse(self.campaign.finish())
        self.assertIn("3  requests\n1 of 2 cases pass\nfailed cases: 2\n", self.output.getvalue())
        self.assertEqual((folders[1].exists(), folders[2].exists()), (False, True))

    def test_a_campaign_without_cases_fails(self):
        self.assertFalse(self.campaign.finish())

    def test_an_unmet_requirement_fails_a_campaign_whose_cases_pass(self):
        self.campaign.record(1, CaseResult())
        self.assertTrue(self.campaign.finish())

        self.campaign.require(False, "no request")
        self.assertFalse(self.campaign.finish())


class Processes(TestCase):
    def test_a_program_keeps_its_state_in_its_folder(self):
        ending = start_in(Path("/"), ["sh", "-c", "echo $XDG_STATE_HOME; exit 3"]).wait(30)

        self.assertEqual((ending.code, ending.stdout), (3, "/state\n"))

    def test_the_time_limit_also_ends_children(self):
        ending = start_in(Path("/"), ["sh", "-c", "(sleep 30; echo survived) & wait"]).wait(0.1)

        self.assertEqual((ending.code, ending.stdout), (None, ""))
