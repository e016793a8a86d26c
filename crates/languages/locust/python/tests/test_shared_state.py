import unittest

from hyperscale_host.shared_state import variable_behind_exit_code

LOCUSTFILE = """
def task(self):
    {task}

def on_quitting(environment):
    logger.info("done")
    environment.process_exit_code = int({condition})
"""


def variable(task: str, condition: str) -> "str | None":
    return variable_behind_exit_code([LOCUSTFILE.format(task=task, condition=condition)])


class SharedStateTest(unittest.TestCase):
    def test_data_that_tasks_collect_is_found(self) -> None:
        for task in ("bad.append(1)", "global bad; bad += 1", "bad['cart'] += 1", "bad.count += 1"):
            self.assertEqual(variable(task, "bool(bad)"), "bad", task)

    def test_constants_loggers_and_local_variables_are_ignored(self) -> None:
        for task in ("print(limit)", "logger.info('task')", "limit = []; limit.append(1)"):
            self.assertIsNone(variable(task, "environment.stats.total.fail_ratio > limit"), task)
