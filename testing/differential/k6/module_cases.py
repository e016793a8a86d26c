"""Draws a script whose modules import each other in all possible ways. Half of the scripts have a mistake."""

from dataclasses import dataclass, field
from random import Random

NAMES = ("price", "stock", "login", "total", "title")
CYCLE_CHANCE = 0.15
COMMON_JS_CHANCE = 0.25

MAIN = """\
import http from 'k6/http';
export default function () {
  const seen = [];
  for (const [name, read] of globalThis.readers) {
    try { seen.push([name, read()]); } catch (error) { seen.push([name, error.name]); }
  }
  http.post(`${__ENV.U}/seen`, JSON.stringify({ order: globalThis.order, seen }));
}
"""


@dataclass
class Module:
    path: str
    is_common_js: bool
    exports: list[str]
    lines: list[str] = field(default_factory=list)
    # The expressions whose values the script reports.
    reads: list[str] = field(default_factory=list)

    def specifier_of(self, other: "Module") -> str:
        return ("../" if "/" in self.path else "./") + other.path

    def text(self) -> str:
        lines = [*self.lines, *map(self.export, self.exports)]
        if not self.is_common_js:
            lines.append("export {};")
        lines.append(f"(globalThis.order = globalThis.order || []).push('{self.path}');")
        readers = ", ".join(f"['{self.path} {read}', () => {read}]" for read in self.reads)
        lines.append(f"(globalThis.readers = globalThis.readers || []).push({readers});")
        return "\n".join(lines) + "\n"

    def export(self, name: str) -> str:
        value = f"'{name} of {self.path}'"
        if self.is_common_js:
            return f"exports.{name} = {value};"
        if name == "default":
            return f"export default {value};"
        # Importers must see the later value.
        return f"export let {name} = 'unset'; {name} = {value};"


class Graph:
    def __init__(self, seed: int) -> None:
        self.random = random = Random(seed)
        self.variables = 0
        self.modules = [Module("main.js", is_common_js=False, exports=[])]
        for number in range(1, random.randint(2, 6)):
            exports = random.sample([*NAMES, "default"], random.randint(1, 3))
            path = f"{random.choice(['', 'lib/'])}m{number}.js"
            self.modules.append(Module(path, random.random() < COMMON_JS_CHANCE, exports))

        for position, module in reversed(list(enumerate(self.modules))):
            later = self.modules[position + 1 :]
            for other in later[:1] + [other for other in later[1:] if random.random() < 0.4]:
                self.link(module, other)

            earlier = [other for other in self.modules[1:position] if not other.is_common_js]
            if earlier and not module.is_common_js and random.random() < CYCLE_CHANCE:
                self.link(module, random.choice(earlier))

        self.mistake = self.add_mistake() if random.random() < 0.5 else "none"

    def variable(self) -> str:
        self.variables += 1
        return f"v{self.variables}"

    def link(self, module: Module, other: Module) -> None:
        source, name, local = module.specifier_of(other), self.random.choice(other.exports), self.variable()
        members = f"Object.keys({local}).sort().filter((key) => key !== 'default')"
        forms = [(f"const {local} = require('{source}');", f"{local}.{name}")]
        if not module.is_common_js:
            forms += 3 * [(f"import {{ {name} as {local} }} from '{source}';", local)]
            forms += [
                (f"import * as {local} from '{source}';", self.random.choice([f"{local}.{name}", members])),
                (f"import '{source}';", ""),
                (f"export {{ {name} as {local} }} from '{source}';", ""),
                (f"export * as {local} from '{source}';", ""),
                (f"export * from '{source}';", ""),
                (f"export * from '{source}';", ""),
            ]

        line, read = self.random.choice(forms)
        module.lines.append(line)
        module.reads += filter(None, [read])

    def add_mistake(self) -> str:
        module, other = self.random.choice(self.modules), self.random.choice(self.modules[1:])
        source, local = module.specifier_of(other), self.variable()
        mistakes = {
            "a syntax error": "const = ;",
            "an exception": "throw new Error('broken');",
            "a required file is missing": "require('./missing.js');",
            "an optional file is missing": "try { require('./missing.js'); } catch (error) {}",
        }
        if not module.is_common_js:
            # Such a name may also exist, or come from one or several `export *` statements.
            name = self.random.choice([*NAMES, "default"])
            used = f"import {{ {name} as {local} }} from '{source}'; globalThis.last = () => {local};"
            mistakes |= {
                "a guessed name": used,
                "another guessed name": used,
                "an unused name": f"import {{ renamed as {local} }} from '{source}';",
                "a name to export": f"export {{ renamed }} from '{source}';",
                "a name of k6": f"import {{ renamed as {local} }} from 'k6/http'; globalThis.last = () => {local};",
                "an imported file is missing": "import './missing.js';",
            }

        kind = self.random.choice(list(mistakes))
        module.lines.append(mistakes[kind])
        return kind

    def files(self) -> dict[str, str]:
        files = {module.path: module.text() for module in self.modules}
        files["main.js"] += MAIN
        return files
