"""Edits a note in Django's admin with Firefox, and saves the HAR of its developer tools.

firefox.py URL PASSWORD FILE
"""

import json
import os
import socket
import subprocess
import sys
import time
from pathlib import Path

OPEN_TOOLS = """const done = arguments[0];
const { require } = ChromeUtils.importESModule('resource://devtools/shared/loader/Loader.sys.mjs');
require('devtools/client/framework/devtools').gDevTools
  .showToolboxForTab(gBrowser.selectedTab, { toolId: 'netmonitor' })
  .then((toolbox) => { window.toolbox = toolbox; done(); });"""
SAVE = """window.toolbox.getHARFromNetMonitor()
  .then((log) => arguments[0](JSON.stringify({ log })), (error) => arguments[0](`${error}`));"""
SETTINGS = {
    "marionette.port": 0,
    "network.dns.disabled": True,
    "network.proxy.type": 0,
    "devtools.netmonitor.persistlog": True,
    "devtools.netmonitor.har.includeResponseBodies": True,
}


class Marionette:
    def __init__(self, port):
        self.stream = socket.create_connection(("127.0.0.1", port), timeout=100).makefile("rwb")
        self.receive()

    def receive(self):
        length = b"".join(iter(lambda: self.stream.read(1) or sys.exit("Firefox has ended"), b":"))
        return json.loads(self.stream.read(int(length)))

    def call(self, command, **parameters):
        message = json.dumps([0, 1, command if ":" in command else f"WebDriver:{command}", parameters]).encode()
        self.stream.write(b"%d:%s" % (len(message), message))
        self.stream.flush()
        _, _, error, result = self.receive()
        if error:
            sys.exit(f"{command}: {error}")
        return result.get("value") if isinstance(result, dict) else result

    def in_browser(self, script):
        self.call("Marionette:SetContext", value="chrome")
        result = self.call("ExecuteAsyncScript", script=script, args=[])
        self.call("Marionette:SetContext", value="content")
        return result

    def use(self, selector, text=None):
        (element,) = self.call("FindElement", using="css selector", value=selector).values()
        self.call("ElementClick", id=element) if text is None else self.call("ElementSendKeys", id=element, text=text)


url, password, file = sys.argv[1:]
profile = Path("firefox").resolve()
profile.mkdir()
(profile / "user.js").write_text(
    "".join(f"user_pref({json.dumps(key)}, {json.dumps(it)});\n" for key, it in SETTINGS.items())
)
command = ["firefox-esr", "--headless", "--marionette", "--remote-allow-system-access", "--profile", profile]
firefox = subprocess.Popen(command, env={**os.environ, "HOME": str(profile)})
try:
    port = profile / "MarionetteActivePort"
    while not (port.exists() and port.read_text()) and firefox.poll() is None:
        time.sleep(0.1)
    user = Marionette(int(port.read_text()))
    user.call("NewSession")
    user.call("SetTimeouts", implicit=60000, script=90000)
    user.in_browser(OPEN_TOOLS)
    user.call("Navigate", url=url)
    for step in [
        ("#id_username", "ann"),
        ("#id_password", password),
        ("[type=submit]",),
        (".model-note .addlink",),
        ("#id_text", "Buy paper"),
        ("[name=_continue]",),
        (".deletelink",),
        ("#content form input[value^=Yes]",),
        ("li.success",),
    ]:
        user.use(*step)
    Path(file).write_text(user.in_browser(SAVE))
finally:
    firefox.terminate()
    firefox.wait()
