// The begin of a report: the page has a source like any other, but all of it is there.
import { $ } from "./dom.js";
import { frame, query, reportFailures } from "./frame.js";
import { page } from "./run.js";
import { Shaper } from "./shaper.js";

// The report of a search for capacity also has the trial that failed.
const failing = $("failing"),
  isFailing = failing && query.has("failing");
const told = {
  failingTrial: () => failing && "?failing",
  search: isFailing && location.pathname,
  async *run() {
    const shaper = new Shaper();
    for (const [name, value] of JSON.parse((isFailing ? failing : $("messages")).textContent)) yield* shaper[name]?.(value) ?? [];
  },
};
reportFailures();
frame(told);
page(told);
