import unittest

from manual.blocks import blocks_of, with_blocks
from manual.samples import MissingLine, refreshed

OUTPUT = "PASSED\n\nRequests  1,204\np95       950 µs\n"


class Samples(unittest.TestCase):
    def test_a_sample_gets_the_measured_values(self):
        self.assertEqual(refreshed("PASSED\n…\np95 1.2 ms\n", OUTPUT), "PASSED\n…\np95       950 µs\n")

    def test_the_last_column_may_be_omitted(self) -> None:
        self.assertEqual(refreshed("ready  …\n", "ready  python\n"), "ready  …\n")
        with self.assertRaises(MissingLine):
            refreshed("ready  …\n", "lost  python\n")

    def test_identifiers_may_differ(self):
        self.assertEqual(refreshed("job_01mb8rm0tpe9kb\n", "job_01mb8z3dvcemba\n"), "job_01mb8z3dvcemba\n")

    def test_other_words_or_another_order_are_refused(self):
        for sample in "FAILED\n", "Iterations 3\n", "Requests 3\nPASSED\n":
            with self.assertRaises(MissingLine):
                refreshed(sample, OUTPUT)

    def test_an_update_keeps_the_rest_of_the_page(self):
        page = "1. Run:\n\n   ```sh exit=99\n   false\n   ```\n\n   ```text\n   old\n   ```\n"
        command, sample = blocks_of(page)

        sample.text = "new\n"

        self.assertEqual(command.options, {"exit": "99"})
        self.assertEqual(with_blocks(page, [command, sample]), page.replace("old", "new"))
