from dataclasses import replace
from unittest import TestCase

from ..errors.oracle import Signature, crowded_groups, logged_requests, may_hide_timeout
from ..errors.table import MAX_ROWS_PER_GROUP, table_problems
from ..errors.target import FIRST_ID, Attempt
from ..errors.totals import totals_problems, warmup_problems, worker_problems

JOB_START_MS = 300
SERVER_ERRORS = Signature("shop/cart", "http_5xx")


def log_of(*results):
    """One VU sends `cart` once a second, with the given status, fault, and name, and `pay` 10 ms later."""
    log = []
    for iteration, result in enumerate(results):
        arrival_ms = JOB_START_MS + 1000 * iteration
        log.append(Attempt(FIRST_ID + iteration, arrival_ms, "1", iteration, "cart", *result))
        log.append(Attempt(0, arrival_ms + 10, "1", iteration, "pay"))
    return log


def row(outcome, cause, status, count, first_ms, last_ms):
    return {
        "step": "shop/cart",
        "outcome": outcome,
        "cause": cause,
        "status": status,
        "count": count,
        "fraction": count / 8,
        "first_ms": first_ms,
        "last_ms": last_ms,
        "first_example": f"{cause}: order {FIRST_ID + first_ms // 1000}",
        "recent_example": f"{cause}: order {FIRST_ID + last_ms // 1000}",
    }


LOG = log_of((200,), (502, "status"), *[(503, "status")] * 3, *[(200, "content", "in_stock")] * 2, (None, "reset"))
REQUESTS = logged_requests(LOG, "yaml")
UNAVAILABLE = row("http_5xx", "HTTP 503", 503, 3, 2000, 4000)
CHECK = row("check_failed", "check `in_stock` failed", None, 2, 5000, 6000)
BAD_GATEWAY = row("http_5xx", "HTTP 502", 502, 1, 1000, 1000)
RESET = row("reset", "connection reset", None, 1, 7000, 7000)
TABLE = [UNAVAILABLE, CHECK, BAD_GATEWAY, RESET]


def problems(rows, may_overflow=False):
    return "\n".join(table_problems(rows, REQUESTS, {SERVER_ERRORS} if may_overflow else set()))


class Table(TestCase):
    def test_the_right_table_passes_with_ties_in_any_order(self):
        self.assertEqual(problems(TABLE), "")
        self.assertEqual(problems([UNAVAILABLE, CHECK, RESET, BAD_GATEWAY]), "")

    def test_an_example_may_quote_a_body_with_the_names_of_other_checks(self):
        check = CHECK | {"recent_example": '{"has_price": "yes", "basket": "yes", "in_stock": "no"}'}

        self.assertEqual(problems([UNAVAILABLE, check, BAD_GATEWAY, RESET]), "")

    def test_each_wrong_field_is_rejected(self):
        for original, field, value, complaint in [
            (UNAVAILABLE, "step", "shop/pay", "expected 0"),
            (UNAVAILABLE, "outcome", "http_4xx", "expected 0"),
            (UNAVAILABLE, "cause", "server error", "expected 0"),
            (CHECK, "cause", "check `has_price` failed", "expected 0"),
            (UNAVAILABLE, "status", 502, "status"),
            (UNAVAILABLE, "status", None, "status"),
            (UNAVAILABLE, "count", 2, "expected 3"),
            (UNAVAILABLE, "fraction", 3 / 16, "fraction"),
            (CHECK, "first_ms", None, "its times"),
            (CHECK, "first_ms", 4800, "`first_ms`"),
            (CHECK, "first_ms", 6000, "`first_ms`"),
            (CHECK, "last_ms", 5000, "`last_ms`"),
            (CHECK, "last_ms", 6200, "`last_ms`"),
            (UNAVAILABLE, "first_example", "502 Bad Gateway", "another row"),
            (UNAVAILABLE, "recent_example", f"503 for order {FIRST_ID + 1}", "another row"),
            (UNAVAILABLE, "recent_example", "POST /pay?vu=1: 503", "another row"),
            (CHECK, "recent_example", "has_price failed", "another row"),
            (RESET, "recent_example", "status 503", "another row"),
            (CHECK, "first_example", CHECK["recent_example"], "not the first"),
            (CHECK, "first_example", "", "empty"),
            (CHECK, "first_example", "two\nlines", "one short line"),
            (CHECK, "first_example", "long" * 200, "one short line"),
        ]:
            with self.subTest(field=field, value=value):
                table = [{**entry, field: value} if entry is original else entry for entry in TABLE]

                self.assertIn(complaint, problems(table))

    def test_missing_repeated_and_unsorted_rows_are_rejected(self):
        self.assertIn("sum of the rows", problems([]))
        self.assertIn("sum of the rows", problems(TABLE[:-1]))
        self.assertIn("rows for", problems([*TABLE, RESET]))
        self.assertIn("order of the counts", problems(TABLE[::-1]))

    def test_later_statuses_may_not_count_as_the_first(self):
        table = [row("http_5xx", "HTTP 502", 502, 4, 1000, 4000), CHECK, RESET]

        self.assertIn("reported 4 requests, expected 1", problems(table))
        self.assertIn("reported 4 requests, expected 1", problems(table, may_overflow=True))

    def test_the_job_clock_starts_between_the_process_and_its_first_request(self):
        for shift, is_possible in [(-200, False), (200, True), (500, False)]:
            table = [entry | {field: entry[field] + shift for field in ("first_ms", "last_ms")} for entry in TABLE]

            self.assertEqual(problems(table) == "", is_possible, shift)

    def test_an_overflow_row_needs_a_case_with_many_causes(self):
        table = [UNAVAILABLE, CHECK, row("http_5xx", "other errors", None, 1, 1000, 1000), RESET]

        self.assertEqual(problems(table, may_overflow=True), "")
        self.assertIn("expected 0", problems(table))

    def test_an_unbounded_table_is_rejected(self):
        table = [{**CHECK, "cause": f"message {number}"} for number in range(MAX_ROWS_PER_GROUP + 1)]

        self.assertIn(f"has {len(table)} rows", problems(table, may_overflow=True))


class Log(TestCase):
    def test_only_a_group_with_many_causes_may_overflow(self):
        log = log_of((404, "status"), *[(status, "any_status") for status in range(500, 530)])

        self.assertEqual(crowded_groups(logged_requests(log, "yaml")), {SERVER_ERRORS})

    def test_a_retried_request_counts_once_with_its_last_result(self):
        log = [Attempt(0, 0, "1", 0, "cart", 503, "status"), Attempt(1, 9, "1", 0, "cart", 429, "status")]

        self.assertEqual([request.signature.cause for request in logged_requests(log, "yaml")], ["429"])

    def test_only_a_wait_without_a_hang_may_hide_a_timeout(self):
        home = Attempt(0, 0, "1", 0, "home")
        search = Attempt(1, 5, "1", 0, "search")
        cart = Attempt(2, 710, "1", 0, "cart")

        self.assertTrue(may_hide_timeout([home, search, cart], 700))
        self.assertFalse(may_hide_timeout([home, search, cart], 2000))
        self.assertFalse(may_hide_timeout([home, replace(search, fault="hang"), cart], 700))


class Totals(TestCase):
    requests = logged_requests([Attempt(0, 0, vu, 0, "cart", 503, "status") for vu in "123"], "yaml")
    totals = {"requests": 3, "retries": 0, "outcomes": {"ok": 0, "http_5xx": 3}, "statuses": {"503": 3}}
    steps = [{"name": "shop/cart", "totals": totals}]
    senders = {"1": "a", "2": "b", "3": "c"}
    workers = [{"name": name, "workers": 1, "requests": 1, "failed": 1, "cancelled": 0, "unsent": 0} for name in "abc"]

    def test_wrong_totals_are_rejected(self):
        for change in [{}, {"statuses": {"502": 3}}, {"outcomes": {"reset": 3}}, {"retries": 1}]:
            summary = {"totals": self.totals | change, "steps": self.steps}

            self.assertEqual(len(list(totals_problems(summary, self.requests, 3))), len(change))

    def test_each_worker_has_its_own_requests(self):
        moved = [worker | {"failed": failed} for worker, failed in zip(self.workers, [2, 0, 1], strict=True)]

        self.assertFalse(list(worker_problems(self.workers, self.requests, self.senders)))
        self.assertTrue(list(worker_problems(moved, self.requests, self.senders)))
        self.assertTrue(list(worker_problems(self.workers[:2], self.requests, self.senders)))

    def test_all_three_workers_must_send_load(self):
        found = list(worker_problems(self.workers[:2], self.requests[:2], {"1": "a", "2": "b"}))

        self.assertEqual(found, ["only the workers ['a', 'b'] have sent requests"])

    def test_errors_of_the_warmup_may_not_be_listed_after_it(self):
        after = {"steps": self.steps, "errors": [UNAVAILABLE]}

        self.assertFalse(list(warmup_problems({"after_warmup": after})))
        self.assertTrue(list(warmup_problems({"after_warmup": after | {"errors": [UNAVAILABLE, BAD_GATEWAY]}})))
