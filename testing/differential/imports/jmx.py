"""Writes the elements of a JMeter plan."""

from collections.abc import Iterable, Mapping
from xml.sax.saxutils import escape, quoteattr

# A name, a value, and for HTTP whether JMeter encodes them.
Argument = tuple[str, str] | tuple[str, str, bool]


def properties(values: Mapping[str, object], prefix: str = "") -> str:
    def one(name: str, value: object) -> str:
        name = quoteattr(name if "." in name or not prefix else f"{prefix}.{name}")
        if isinstance(value, bool):
            return f"<boolProp name={name}>{str(value).lower()}</boolProp>"
        return f"<stringProp name={name}>{escape(str(value))}</stringProp>"

    return "\n".join(one(*it) for it in values.items())


def element(
    kind: str, name: str, content: str = "", children: Iterable[str] = (), gui: str = "TestBeanGUI", is_on: bool = True
) -> str:
    head = f'{kind} guiclass="{gui}" testclass="{kind}" testname={quoteattr(name)} enabled="{str(is_on).lower()}"'
    return f"<{head}>\n{content}\n</{kind}>\n<hashTree>{''.join(children)}</hashTree>\n"


def plain(kind: str, prefix: str = "", children: Iterable[str] = (), name: str | None = None, **values: object) -> str:
    """An element whose properties begin with a prefix. `__` in a name stands for a dot."""
    values = {key.replace("__", "."): value for key, value in values.items()}
    return element(kind, name or kind, properties(values, prefix), children)


def collection(name: str, items: Iterable[str]) -> str:
    return f'<collectionProp name="{name}">{"".join(items)}</collectionProp>'


def item(kind: str, values: Mapping[str, object], prefix: str = "", name: str = "") -> str:
    return f'<elementProp name={quoteattr(name)} elementType="{kind}">{properties(values, prefix)}</elementProp>'


def texts(name: str, values: Iterable[str]) -> str:
    return collection(name, (f'<stringProp name="{at}">{escape(it)}</stringProp>' for at, it in enumerate(values)))


def arguments(pairs: Iterable[Argument], kind: str = "Argument") -> str:
    def one(name: str, value: object, encodes: bool | None = None) -> str:
        more = {} if encodes is None else {"HTTPArgument.always_encode": encodes, "HTTPArgument.use_equals": True}
        return item(kind, {"name": name, "value": value, "metadata": "=", **more}, "Argument", name)

    return collection("Arguments.arguments", (one(*it) for it in pairs))


def holder(name: str, content: str, kind: str = "Arguments") -> str:
    return f'<elementProp name="{name}" elementType="{kind}">{content}</elementProp>'


def http(pairs: Iterable[Argument] = (), **values: object) -> str:
    return holder("HTTPsampler.Arguments", arguments(pairs, "HTTPArgument")) + properties(values, "HTTPSampler")


def plan(variables: Iterable[Argument], children: Iterable[str]) -> str:
    content = holder("TestPlan.user_defined_variables", arguments(variables))
    root = element("TestPlan", "plan", content + properties({"TestPlan.serialize_threadgroups": True}), children)
    return (
        f'<?xml version="1.0" encoding="UTF-8"?>\n<jmeterTestPlan version="1.2" properties="5.0" jmeter="5.5">\n'
        f"<hashTree>{root}</hashTree></jmeterTestPlan>\n"
    )
