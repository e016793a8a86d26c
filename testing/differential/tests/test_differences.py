from unittest import TestCase

from ..differences import Difference, differences
from ..intended import IntendedDifferences
from ..k6 import crowds
from ..k6.crowd_facts import order_of_phases
from ..k6.facts import decompress


class Differences(TestCase):
    def test_a_differing_container_hides_its_contents(self):
        found = differences({"a": "object", "a.b": "1", "c": "1"}, {"a": "null", "ab": "2", "c": "1"}, str)

        self.assertEqual([difference.place for difference in found], ["a", "ab"])

    def test_a_row_applies_only_to_its_commands_and_within_its_tolerance(self):
        near = Difference("trend.med", "", "1000", "1001")
        far = Difference("trend.med", "", "1000", "1100")

        self.assertEqual(IntendedDifferences("k6 generated").unexplained([near, far]), [far])
        self.assertEqual(IntendedDifferences("locust").unexplained([near]), [near])

    def test_a_value_is_rewritten_only_where_its_row_matches(self):
        table = IntendedDifferences("locust")

        self.assertEqual(table.rewritten("observation", r"one\r\n two"), "one two")
        ready = 'print("The test is ready for Ctrl-C.", flush=True)'
        self.assertEqual(table.rewritten("locustfile", ready), "runner.quit()")
        self.assertEqual(table.rewritten("observation", ready), ready)

    def test_a_header_is_ignored_only_where_its_row_matches(self):
        table = IntendedDifferences("imports curl")

        self.assertTrue(table.ignores("headers.content-type", "text/plain", "GET /json with 0 bytes\n"))
        self.assertFalse(table.ignores("headers.content-type", "text/plain", "POST /json with 10 bytes\n"))


class CompressedBodies(TestCase):
    def test_only_a_zstandard_frame_without_content_counts_as_empty(self) -> None:
        header = b"\x28\xb5\x2f\xfd\x00\x38"

        self.assertEqual(decompress(header + b"\x01\x00\x00", "zstd"), b"(an empty Zstandard frame)")
        self.assertEqual(decompress(header + b"\x09\x00\x00a", "zstd"), b"(a Zstandard frame)")


class CrowdPhases(TestCase):
    def test_a_report_belongs_to_the_time_at_which_it_was_sent(self) -> None:
        teardown = ("teardown", {"sentAt": 20})

        self.assertEqual(order_of_phases([teardown, ("iteration", {"sentAt": 10})]), "iteration teardown")
        self.assertEqual(order_of_phases([teardown, ("iteration", {"sentAt": 30})]), "teardown iteration")


class Crowds(TestCase):
    def compare(self, *k6_values):
        runs = iter(k6_values)
        ours = {"one machine": {"VUs": "3"}}
        return crowds.compare(crowds.case_of(0), IntendedDifferences("k6 crowds"), ours, lambda _: {"VUs": next(runs)})

    def test_a_match_in_the_first_run_needs_no_other(self):
        self.assertEqual(+self.compare("3").counts, {"facts": 1})

    def test_a_match_in_a_later_run_passes_and_is_counted(self):
        result = self.compare("2", "2", "3")

        self.assertEqual(result.problems, [])
        self.assertEqual(
            result.counts,
            {"facts": 1, "cases repeated": 1, "further runs": 2, "matched later": 1, "matched without await": 1},
        )

    def test_a_fact_that_none_of_eight_runs_has_fails(self):
        self.assertTrue(self.compare(*["2"] * 8, "3").problems)
