from __future__ import annotations

import os
import tempfile
import unittest
import urllib.request
from pathlib import Path
from unittest import mock

from hyperscale_host.system_proxies import read_in_advance

# The module through which Python reads the settings of macOS.
SCPROXY = """
def _get_proxies():
    return {"http": "http://proxy.test:3128"}

def _get_proxy_settings():
    return {"exclude_simple": True, "exceptions": ("*.local",)}
"""


class SystemProxiesTest(unittest.TestCase):
    @unittest.skipIf(hasattr(urllib.request, "_get_proxies"), "the real module may be built into the interpreter")
    def test_urllib_gets_the_settings_without_calling_the_system(self) -> None:
        system = mock.Mock(side_effect=AssertionError("a forked process would crash"))
        functions = vars(urllib.request)

        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "_scproxy.py").write_text(SCPROXY)
            with mock.patch.dict(os.environ, PYTHONPATH=folder):
                with mock.patch.dict(functions, _get_proxies=system, _get_proxy_settings=system):
                    read_in_advance()
                    proxies = functions["_get_proxies"]()
                    settings = functions["_get_proxy_settings"]()

        self.assertEqual(proxies, {"http": "http://proxy.test:3128"})
        self.assertTrue(functions["_proxy_bypass_macosx_sysconf"]("printer.local", settings))
        self.assertFalse(functions["_proxy_bypass_macosx_sysconf"]("shop.test", settings))
