"""Plans and collections from files. Their hosts become the recording server, and their load one pass."""

import json
import re
import shutil
from xml.etree import ElementTree

import jmeter_cases
import jmx
import postman_cases


def local_urls(text, port):
    return re.sub(r"https?://[\w.-]+(:\d+)?", f"http://127.0.0.1:{port}", text)


def without_plug_ins(text):
    """JMeter alone cannot load a plan with them. Their thread groups become plain ones."""
    root = ElementTree.fromstring(text)
    loops = jmx.holder(
        "ThreadGroup.main_controller",
        jmx.properties({"loops": 1, "continue_forever": False}, "LoopController"),
        "LoopController",
    )
    group = jmx.element("ThreadGroup", "group", loops + jmx.properties({"ThreadGroup.num_threads": 1}))
    for tree in list(root.iter("hashTree")):
        for at, element in reversed(list(enumerate(tree))):
            if element.tag.startswith(("com.", "kg.", "eu.")) and element.tag.endswith("ThreadGroup"):
                tree[at] = ElementTree.fromstring(f"<all>{group}</all>")[0]
            elif element.tag.startswith(("com.", "kg.", "eu.")):
                del tree[at : at + 2]
    return ElementTree.tostring(root, encoding="unicode", short_empty_elements=False)


def local_plan(text, port):
    def replace(name, value, old="[^<]+"):
        return re.sub(rf'<(\w+Prop) name="{name}">{old}</\1>', rf'<stringProp name="{name}">{value}</stringProp>', text)

    text = re.sub(r'<stringProp name="HTTPSampler.port">[^<]*</stringProp>', "", local_urls(text, port))
    text = re.sub(
        r'(?=<stringProp name="HTTPSampler.domain">[^<])',
        f'<stringProp name="HTTPSampler.port">{port}</stringProp>',
        text,
    )
    if "DNSCacheManager.hosts" not in text:
        text = replace("HTTPSampler.domain", "127.0.0.1")
    text = replace("HTTPSampler.protocol", "http")
    text = replace("ThreadGroup.num_threads", 1, "(?!0<)[^<]+")
    text = replace("LoopController.loops", 1, r"(?!\d<)[^<]+")
    for name in ("ThreadGroup.ramp_time", "ThreadGroup.delay", "ConstantTimer.delay", "RandomTimer.range"):
        text = replace(name, 0)
    text = text.replace('"ThreadGroup.scheduler">true', '"ThreadGroup.scheduler">false')
    # Groups that run side by side send in no fixed order. They also do so if the plan lacks the property.
    in_turn = '<boolProp name="TestPlan.serialize_threadgroups">true</boolProp>'
    text = re.sub(r'<(\w+Prop) name="TestPlan.serialize_threadgroups">[^<]*</\1>', "", text)
    return text.replace("</TestPlan>", f"{in_turn}</TestPlan>")


def local_collection(value, port):
    if isinstance(value, dict) and isinstance(value.get("host"), list) and not value["host"][0].startswith("{{"):
        value = {**value, "protocol": "http", "host": ["127.0.0.1"], "port": str(port)}
    if isinstance(value, dict):
        return {key: local_collection(it, port) for key, it in value.items()}
    if isinstance(value, list):
        return [local_collection(it, port) for it in value]
    return local_urls(value, port) if isinstance(value, str) else value


class Plans(jmeter_cases.Tool):
    def label(self, _):
        return "samples"

    def write(self, directory):
        shutil.copytree(self.file.parent, directory, dirs_exist_ok=True)
        (directory / "plan.jmx").write_text(
            local_plan(without_plug_ins(self.file.read_text(encoding="utf-8")), self.target.port), encoding="utf-8"
        )
        return ["plan.jmx"]


class Collections(postman_cases.Tool):
    def write(self, directory):
        text = json.dumps(local_collection(json.loads(self.file.read_text(encoding="utf-8")), self.target.port))
        (directory / "c.json").write_text(text)
        known = {it["key"] for it in json.loads(text).get("variable", []) if it.get("value") not in ("", None)}
        known |= set(re.findall(r"set\w*\(\\?[\"'](\w+)", text))
        hosts = set(re.findall(r'"(?:host": \[|url": )"\{\{(\w+)', text))
        values = {name: f"v-{name}" for name in set(re.findall(r"\{\{(\w+)\}\}", text)) - known}
        values |= dict.fromkeys(hosts, f"http://127.0.0.1:{self.target.port}")
        (directory / "e.json").write_text(json.dumps({"values": postman_cases.pairs(values.items())}))
        return ["c.json", "--postman-env", "e.json"]
