// The begin of a report: the page has a source like any other, but all of it is there.
import { $ } from "./dom.js";
import { frame, reportFailures } from "./frame.js";
import { page } from "./run.js";
import { Shaper } from "./shaper.js";

const told = {
  async *run() {
    const shaper = new Shaper();
    for (const [name, value] of JSON.parse($("messages").textContent)) yield* shaper[name]?.(value) ?? [];
  },
};
reportFailures();
frame(told);
page(told);
