import sys
import unittest
from unittest import mock

from hyperscale_host import patches
from hyperscale_host.patches import ClassProbes, PatchDetector

ROUNDS = 5


class WithoutProbesTest(unittest.TestCase):
    uses_probes = False

    def setUp(self) -> None:
        # The clock is frozen, so that the periodic scan cannot make up for a missed change.
        for patch in (
            mock.patch.object(patches, "perf_counter", return_value=0.0),
            mock.patch.object(patches, "detectors", []),
            mock.patch.object(ClassProbes, "are_supported", return_value=self.uses_probes),
        ):
            patch.start()
            self.addCleanup(patch.stop)

        # Functions from this file would count as patches from the start, so the methods are built-in functions.
        base = type("Base", (), {"__module__": "library", "send": len, "close": abs})
        session = type("Session", (base,), {"__module__": "library", "send": len})
        adapter = type("Adapter", (), {"__module__": "library", "send": len})
        self.classes = [base, session, adapter]
        self.detector = PatchDetector([], self.classes, {})
        self.assertIsNone(self.detector.patched_name())

    def look_up_attributes(self) -> None:
        """Makes the interpreter cache the classes again, which must not hide their changes."""
        for kind in self.classes:
            subclass = type("Subclass", (kind,), {})
            for owner in (kind, kind(), subclass, subclass()):
                for name in ("send", "close", "added"):
                    getattr(owner, name, None)

    def assert_noticed(self, kind: type, name: str, change, restore) -> None:
        for has_lookups in [False, True] * ROUNDS:
            for action, expected in ((change, f"library.{kind.__name__}.{name}"), (restore, None)):
                action(kind, name)
                if has_lookups:
                    self.look_up_attributes()

                self.assertEqual(self.detector.patched_name(), expected, f"with lookups: {has_lookups}")

    def test_replacing_and_restoring_an_attribute_is_noticed(self) -> None:
        for kind in self.classes:
            self.assert_noticed(kind, "send", set_patch, set_original)

    def test_adding_and_removing_an_attribute_is_noticed(self) -> None:
        for kind in self.classes:
            self.assert_noticed(kind, "added", set_patch, delattr)

    def test_deleting_and_restoring_an_attribute_is_noticed(self) -> None:
        for kind in self.classes:
            self.assert_noticed(kind, "send", delattr, set_original)

    def test_overriding_an_inherited_attribute_is_noticed(self) -> None:
        self.assert_noticed(self.classes[1], "close", set_patch, delattr)

    def test_a_patch_stays_known_without_further_scans(self) -> None:
        set_patch(self.classes[0], "send")
        self.detector.patched_name()

        with mock.patch.object(self.detector, "scan") as scan:
            self.look_up_attributes()
            self.assertEqual(self.detector.patched_name(), "library.Base.send")

        scan.assert_not_called()


# The version decides, because `are_supported` would also turn these tests off if the probes were broken.
@unittest.skipIf(sys.version_info >= (3, 13), "this version of Python does not have the flag that probes read")
class WithProbesTest(WithoutProbesTest):
    uses_probes = True


class ImportedClassTest(unittest.TestCase):
    def test_the_version_class_that_locust_imports_is_not_a_patch(self) -> None:
        for origin, expected in (("packaging.version", []), ("tracing.version", ["locust.clients.Version"])):
            attributes = {"Version": type("Version", (), {"__module__": origin})}

            snapshot = patches.Snapshot("locust.clients", attributes, attributes.copy())

            self.assertEqual(snapshot.foreign_names(), expected)


def set_patch(kind: type, name: str) -> None:
    setattr(kind, name, lambda self: None)


def set_original(kind: type, name: str) -> None:
    setattr(kind, name, len)
