"""A listed import difference excuses only the requests that it concerns."""

from collections import Counter
from types import SimpleNamespace
from unittest import TestCase

from ..imports import jmx
from ..imports.curl import scope_in_script
from ..imports.jmeter_scope import scope_in_plan
from ..imports.notes import Note, Scope, notes_under
from ..imports.postman import scope_in_collection
from ..imports.reference import Span, with_sources
from ..imports.suite import evaluate
from ..imports.transcript import Sent, Transcript


def transcript(requests, **details):
    """Each word is a request from the source of the same name."""
    return Transcript([Sent(word, frozenset([word])) for word in requests.split()], **details)


def passes(original, imported):
    """Evaluates a case with one note, which concerns the source `search`."""
    return not evaluate(original, imported, [Note("a cause")], Scope({"search"}, {"search"})).problems


class Rule(TestCase):
    def test_the_noted_request_may_change_vanish_or_multiply(self):
        for imported in ("login other pay", "login pay", "login search redirect pay", "login pay pay"):
            with self.subTest(imported):
                self.assertTrue(passes(transcript("login search pay"), transcript(imported)))

    def test_another_request_may_not_change(self):
        self.assertFalse(passes(transcript("login search pay"), transcript("wrong search pay")))
        self.assertFalse(passes(transcript("login search pay"), transcript("login other wrong")))

    def test_another_request_may_not_vanish(self):
        self.assertFalse(passes(transcript("login search pay"), transcript("login search")))
        self.assertFalse(passes(transcript("login search"), transcript("")))

    def test_other_requests_keep_their_order(self):
        self.assertFalse(passes(transcript("login search pay"), transcript("pay search login")))

    def test_no_request_may_be_added_elsewhere(self):
        self.assertFalse(passes(transcript("login search pay"), transcript("login search pay extra")))

    def test_only_the_noted_outcome_may_differ(self):
        self.assertTrue(passes(Transcript(outcomes={"search fails": {"search"}}), Transcript()))
        self.assertFalse(passes(Transcript(outcomes={"pay fails": {"pay"}}), Transcript()))
        self.assertFalse(passes(Transcript(), Transcript(outcomes={"pay fails": {"pay"}})))

    def test_parallel_threads_must_send_the_other_requests_equally_often(self):
        original = transcript("pay search pay", is_ordered=False)

        self.assertTrue(passes(original, transcript("other pay pay")))
        self.assertFalse(passes(original, transcript("search pay")))
        self.assertFalse(passes(transcript("pay", is_ordered=False), transcript("pay pay")))

    def test_only_the_noted_source_may_run_more_often(self):
        self.assertTrue(passes(transcript("pay"), transcript("search pay", runs=Counter(search=1))))
        self.assertFalse(passes(transcript("pay"), transcript("login pay", runs=Counter(login=1))))

    def test_another_request_must_reuse_its_connection(self):
        original = Transcript([Sent("pay", connection="reused")])

        self.assertFalse(passes(original, Transcript([Sent("pay", connection="new")])))

    def test_a_source_that_sent_nothing_keeps_its_position(self):
        requests = [SimpleNamespace(arrived_at=0.5), SimpleNamespace(arrived_at=2.5)]
        spans = [Span("login", 0, 1), Span("search", 1, 2), Span("pay", 2, 3)]

        original = Transcript(with_sources([Sent("login"), Sent("pay")], requests, spans))

        self.assertTrue(passes(original, transcript("login search pay")))
        self.assertFalse(passes(original, transcript("search login pay")))


class Notes(TestCase):
    def test_a_section_has_only_its_own_notes(self):
        test = '# Differs:\n# - `f()` (old) is lost ("a (b)", line 7; TEST_KEY)\n# Notes:\n# - a remark\n'

        (note,) = notes_under("Differs", test)

        self.assertEqual((note.cause, note.lines(), note.variables()), ("`f()` (old) is lost", [7], ["KEY"]))
        self.assertEqual(notes_under("Notes", test), [Note("a remark")])


class CurlScope(TestCase):
    def concerned(self, *places):
        script = "curl /a \\\n  -L\ncurl -c jar /b\ncurl /c -d $KEY\ncurl -b jar /d\n"
        return scope_in_script(script, [Note("a cause", places)]).requests

    def test_a_line_belongs_to_one_command(self):
        self.assertEqual(self.concerned("line 2"), {"line 1"})

    def test_cookies_carry_a_difference_to_later_commands(self):
        self.assertEqual(self.concerned("line 3"), {"line 3", "line 5"})

    def test_a_variable_concerns_its_readers(self):
        self.assertEqual(self.concerned("TEST_KEY"), {"line 4"})

    def test_a_note_without_a_place_concerns_nothing(self):
        self.assertEqual(self.concerned(), set())


def sampler(name, path="/", children=()):
    return jmx.element("HTTPSamplerProxy", name, jmx.http(path=path), children)


class JMeterScope(TestCase):
    def scope_of(self, name, on_error="continue"):
        extractor = jmx.plain("RegexExtractor", "RegexExtractor", refname="token")
        steps = [
            sampler("login", children=[extractor, jmx.plain("ResponseAssertion")]),
            jmx.plain("LoopController", children=[jmx.plain("HeaderManager"), sampler("search", "/${tokens}")]),
            sampler("pay", "/${token}"),
        ]
        plan = jmx.plan([], [jmx.plain("ThreadGroup", "ThreadGroup", steps, on_sample_error=on_error)])
        line = plan.count("\n", 0, plan.index(f'testname="{name}"')) + 1
        return scope_in_plan(plan, [Note("a cause", (f'"{name}", line {line}',))])

    def test_a_sampler_concerns_itself_and_the_readers_of_its_response(self):
        self.assertEqual(self.scope_of("login").requests, {"login", "pay"})

    def test_an_extractor_concerns_only_the_readers_of_its_variable(self):
        self.assertEqual(self.scope_of("RegexExtractor").requests, {"pay"})

    def test_a_controller_and_its_configuration_concern_the_samplers_inside(self):
        self.assertEqual(self.scope_of("LoopController").requests, {"search"})
        self.assertEqual(self.scope_of("HeaderManager").requests, {"search"})

    def test_an_assertion_concerns_no_request_unless_a_failure_stops_the_thread(self):
        self.assertEqual(self.scope_of("ResponseAssertion"), Scope(outcomes={"login"}))
        self.assertIn("search", self.scope_of("ResponseAssertion", on_error="stopthread").requests)


class PostmanScope(TestCase):
    def concerned(self, place):
        login = {"name": "login", "request": "/", "event": [{"script": {"exec": ['pm.environment.set("id", 1)']}}]}
        folder = {"name": "shop", "item": [login, {"name": "search", "request": "/{{apiKey}}"}]}
        items = [folder, {"name": "pay", "request": "/{{id}}"}, {"name": "shopping", "request": "/"}]
        return scope_in_collection({"item": items}, [Note("a cause", (place,))]).requests

    def test_an_item_concerns_itself_and_the_readers_of_its_variables(self):
        self.assertEqual(self.concerned("shop / login"), {"shop / login", "pay"})

    def test_a_folder_concerns_its_items(self):
        self.assertEqual(self.concerned("shop"), {"shop / login", "shop / search", "pay"})

    def test_a_variable_concerns_its_readers(self):
        self.assertEqual(self.concerned("TEST_API_KEY"), {"shop / search"})
