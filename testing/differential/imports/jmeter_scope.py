"""Finds the samplers that a note concerns, by following JMeter's scoping rules and the flow of variables."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from xml.etree import ElementTree

from .notes import Note, Scope

# The source of the outcome that compares the total of all pauses.
TIMERS = "(timers)"
# Properties that name the variables which their element sets.
DEFINITION = re.compile(r".*\.(refname|referenceNames)|variableNames?|CounterConfig\.name|UserParameters\.names")


@dataclass(eq=False)
class Element:
    xml: ElementTree.Element
    line: int
    parent: "Element | None"
    children: list["Element"] = field(default_factory=list)

    @property
    def name(self) -> str:
        return self.xml.get("testname", "")

    @property
    def is_sampler(self) -> bool:
        return "Sampler" in self.xml.tag

    def setting(self, name: str) -> str:
        return self.xml.findtext(f".//*[@name='{name}']", "")

    def subtree(self) -> Iterator["Element"]:
        yield self
        for child in self.children:
            yield from child.subtree()

    def lineage(self) -> Iterator["Element"]:
        yield self
        if self.parent:
            yield from self.parent.lineage()

    def thread_groups(self) -> list["Element"]:
        return [element for element in self.lineage() if element.xml.tag.endswith("ThreadGroup")]

    def samplers_in_scope(self) -> list["Element"]:
        return [element for element in (self.parent or self).subtree() if element.is_sampler]

    def defined_variables(self) -> list[str]:
        names = re.findall(r"vars\.put\w*\(['\"](\w+)", self.setting("script"))
        for setting in self.xml.iter():
            key = setting.get("name", "")
            if DEFINITION.fullmatch(key) or (key == "Argument.name" and self.xml.tag in ("Arguments", "TestPlan")):
                names += re.findall(r"[^,;\s]+", " ".join(setting.itertext()))
        return names

    def reads(self, variable: str) -> bool:
        """Also finds derived variables, such as `name_1` and `name_matchNr`."""
        reference = rf"(\$\{{|__V\(|__P\(|get\(['\"]){re.escape(variable)}(_\w+)?\b"
        is_in_text = re.search(reference, " ".join(self.xml.itertext()), re.IGNORECASE)
        return bool(is_in_text) or self.setting("ForeachController.inputVal") == variable


def parse_plan(text: str) -> list[Element]:
    """Returns all elements. In the XML, the children of an element are in the `hashTree` after it."""
    lines: dict[ElementTree.Element, int] = {}
    line_number = 0

    def create_node(tag: str, attributes: dict[str, str]) -> ElementTree.Element:
        node = ElementTree.Element(tag, attributes)
        lines[node] = line_number
        return node

    def children_in(tree: ElementTree.Element, parent: Element | None) -> list[Element]:
        children: list[Element] = []
        for node in tree:
            if node.tag == "hashTree":
                children[-1].children = children_in(node, children[-1])
            else:
                children.append(Element(node, lines[node], parent))
        return children

    parser = ElementTree.XMLParser(target=ElementTree.TreeBuilder(create_node))
    for line in text.split("\n"):
        line_number += 1
        parser.feed(line + "\n")
    return [element for root in children_in(parser.close()[0], None) for element in root.subtree()]


def scope_in_plan(text: str, notes: Sequence[Note]) -> Scope:
    plan = parse_plan(text)
    pending = [element for element in plan for note in notes if element.line in note.lines()]
    pending += readers(plan, [name for note in notes for name in note.variables()])

    affected = set()
    while pending:
        element = pending.pop()
        if element not in affected:
            affected.add(element)
            pending += dependents(plan, element)

    scope = Scope()
    for element in affected:
        if element.is_sampler:
            scope.requests.add(element.name)
            scope.outcomes.add(element.name)
        elif element.xml.tag.endswith("Assertion"):
            scope.outcomes.update(sampler.name for sampler in element.samplers_in_scope())
        elif element.xml.tag.endswith("Timer"):
            scope.outcomes.add(TIMERS)
    return scope


def readers(plan: list[Element], variables: list[str]) -> list[Element]:
    return [element for element in plan if any(map(element.reads, variables))]


def dependents(plan: list[Element], element: Element) -> list[Element]:
    """Returns the elements that can behave differently as a direct result if `element` does."""
    kind = element.xml.tag
    if kind.endswith("Timer"):
        return []
    if kind.endswith("Assertion"):
        return dependents_of_failure(plan, element)
    if kind == "TestAction" or (element.setting("stopThread") == "true" and element.setting("recycle") == "false"):
        return element.thread_groups()
    if kind == "ModuleController":
        path = element.xml.findall("collectionProp/stringProp")
        return [target for target in plan if path and target.name == path[-1].text]

    if element.is_sampler:
        in_scope = [child for ancestor in element.lineage() for child in ancestor.children]
        extractors = [child for child in in_scope if child.xml.tag.endswith(("Extractor", "PostProcessor"))]
        return extractors + dependents_of_failure(plan, element)
    if variables := element.defined_variables():
        return readers(plan, variables)
    if "Control" in kind or kind.endswith("ThreadGroup"):
        return element.children
    return element.samplers_in_scope()


def dependents_of_failure(plan: list[Element], element: Element) -> list[Element]:
    """A failed sample matters to conditions that ask for it, and to a thread group that stops at an error."""
    groups = element.thread_groups()
    stopping = [group for group in groups if group.setting("ThreadGroup.on_sample_error") not in ("", "continue")]
    return stopping + readers(plan, ["JMeterThread.last_sample_ok"])
