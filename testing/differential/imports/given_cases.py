"""Plans and collections from files. Their hosts become the recording server, and their load one pass."""

import json
import re
import shutil
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from . import jmx, postman_cases


def local_urls(text: str, port: int) -> str:
    return re.sub(r"https?://[\w.-]+(:\d+)?", f"http://127.0.0.1:{port}", text)


def without_plug_ins(text: str) -> str:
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


def local_plan(text: str, port: int) -> str:
    def replace(name: str, value: str | int, old: str = "[^<]+") -> str:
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


def local_collection(value: Any, port: int) -> Any:
    if isinstance(value, dict) and isinstance(value.get("host"), list) and not value["host"][0].startswith("{{"):
        value = {**value, "protocol": "http", "host": ["127.0.0.1"], "port": str(port)}
    if isinstance(value, dict):
        return {key: local_collection(it, port) for key, it in value.items()}
    if isinstance(value, list):
        return [local_collection(it, port) for it in value]
    return local_urls(value, port) if isinstance(value, str) else value


def adapt_plan(file: Path, folder: Path, port: int) -> Path:
    """Also copies the files beside the plan, which may be its data."""
    shutil.copytree(file.parent, folder, dirs_exist_ok=True)
    path = folder / "plan.jmx"
    path.write_text(local_plan(without_plug_ins(file.read_text(encoding="utf-8")), port), encoding="utf-8")
    return path


def adapt_collection(file: Path, folder: Path, port: int) -> Path:
    """Also writes an environment with a value for each variable that the collection leaves open."""
    collection = local_collection(json.loads(file.read_text(encoding="utf-8")), port)
    text = json.dumps(collection)
    path = folder / "c.json"
    path.write_text(text)

    known = {entry["key"] for entry in collection.get("variable", []) if entry.get("value") not in ("", None)}
    known |= set(re.findall(r"set\w*\(\\?[\"'](\w+)", text))
    hosts = set(re.findall(r'"(?:host": \[|url": )"\{\{(\w+)', text))
    values = {name: f"v-{name}" for name in set(re.findall(r"\{\{(\w+)\}\}", text)) - known}
    values |= dict.fromkeys(hosts, f"http://127.0.0.1:{port}")
    (folder / "e.json").write_text(json.dumps({"values": postman_cases.pairs(values.items())}))
    return path
