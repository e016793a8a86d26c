// The begin of a report: the page has a source like any other, but all of it is there.
import { $ } from "./dom.js";
import { frame, query, reportFailures } from "./frame.js";
import { page } from "./run.js";
import { Shaper } from "./shaper.js";

/**
 * The messages in a data element. Those of a large test are compressed.
 * @param {HTMLScriptElement} element
 * @returns {Promise<[string, unknown][]>}
 */
async function embeddedMessages(element) {
  if (element.type !== "application/gzip") return JSON.parse(element.text);

  const binary = atob(element.text);
  const bytes = new Uint8Array(binary.length);
  for (let index = 0; index < binary.length; index++) bytes[index] = binary.charCodeAt(index);
  return new Response(new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"))).json();
}

// The report of a search for capacity also has the trial that failed.
const failing = $("failing"),
  isFailing = failing && query.has("failing");
const told = {
  failingTrial: () => failing && "?failing",
  search: isFailing && location.pathname,
  async *run() {
    const shaper = new Shaper();
    for (const [name, value] of await embeddedMessages(isFailing ? failing : $("messages"))) yield* shaper[name]?.(value) ?? [];
  },
};
reportFailures();
frame(told);
page(told);
