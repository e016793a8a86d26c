import unittest

from hyperscale_host.worker_indexes import WorkerIndexes


class WorkerIndexesTest(unittest.TestCase):
    def test_a_replacement_gets_its_index_while_the_old_process_still_runs(self) -> None:
        homes = {"a": "core 0", "b": "core 1", "new b": "core 1", "new a": "core 0"}
        indexes = WorkerIndexes(homes, lambda _: False)

        assigned = [indexes.index_of(process) for process in homes]

        self.assertEqual(assigned, [0, 1, 1, 0])
        self.assertEqual(indexes.count, 2)

    def test_a_process_without_a_known_home_takes_a_vacant_index_or_a_new_one(self) -> None:
        gone: set[str] = set()
        indexes = WorkerIndexes({}, gone.__contains__)
        for process in "abc":
            indexes.index_of(process)

        gone.add("b")

        self.assertEqual([indexes.index_of(process) for process in "deb"], [1, 3, 1])

    def test_a_late_replacement_does_not_share_an_index_that_another_home_has_taken(self) -> None:
        homes = {"a": "eu 0", "b": "us 0", "moved b": "eu 1", "new a": "eu 0"}
        gone: set[str] = set()
        indexes = WorkerIndexes(homes, gone.__contains__)
        for process in "ab":
            indexes.index_of(process)

        gone.update("ab")

        self.assertEqual([indexes.index_of(process) for process in ("moved b", "new a")], [0, 1])
