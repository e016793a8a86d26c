// What one can do to a run. What changes it asks once, and comes back as an event of the run's own stream.

import { h, show } from "./dom.js";
import { amount, many, moment } from "./format.js";
import { ask, copy } from "./frame.js";
import { isOver } from "./model.js";

const act = (run, source, what, body = {}) => source.act(`jobs/${run.plan.id}/${what}`, body);

export function drawActions(run, source) {
  const { plan, view, link } = run,
    button = (text, does) => h("button", { onclick: () => does(run, source), disabled: !!link }, text);
  if (view.state === "waiting") return button("Cancel…", cancel);
  const whileItRuns = [
    button(view.state === "paused" ? "Resume" : "Pause", pause),
    view.scales?.some(({ amount }) => amount != null) && button("Scale…", scaleLoad),
    button("Stop…", stop),
  ];
  const again = plan.file && h("a.button", { href: "new.html?run=" + plan.id }, "Run again"),
    compare = h("a.button", { href: "compare.html?after=" + plan.id }, "Compare");
  return [isOver(view) ? [again, compare, button("Delete…", remove)] : whileItRuns, button("Share…", keep)];
}

export const pause = (run, source) => act(run, source, "steer", { pause: run.view.state !== "paused" });

const cancel = (run, source) =>
  ask("Cancel this run?", "No load has been sent yet.", ["Cancel the run", () => act(run, source, "cancel")]);

const stop = (run, source) => ask(`Stop ${run.plan.name}?`,
  "No new iterations start, and running iterations can finish. “Stop now” interrupts them, and their requests count as cancelled.",
  ["Stop", () => act(run, source, "cancel")], ["Stop now", () => act(run, source, "cancel", { now: true })]);

const remove = (run, source) => ask(`Delete this run of ${run.plan.name}?`,
  "Its results and notes are removed from every gate, and cannot be restored.",
  ["Delete the run", () => act(run, source, "delete").then(() => location.assign("index.html"))]);

export function note(run, source, at) {
  let text = "";
  const oninput = event => (text = event.target.value),
    input = h("input", { type: "text", "aria-label": "Note", placeholder: "What happened?", maxlength: 500, oninput }),
    mark = () => act(run, source, "notes", { at_ms: at * 1000, text }).then(() => run.note(at, text));
  ask("Add a note at " + moment(at), input, ["Add", mark]);
}

/** A slider for each workflow, from nothing to the most that the gate takes. Only what was moved is sent. */
function scaleLoad(run, source) {
  const { plan, view } = run,
    scale = {};
  const slider = ({ workflow, amount: now, most, isUsers }) => {
    if (now == null) return h("p.slide", h("b", workflow), h("span.quiet", "A fixed number of iterations cannot be scaled."));
    const { load } = plan.workflows.find(({ name }) => name === workflow),
      peak = plan.counts === "users" ? 0 : Math.max(0, ...load.map(([, rate]) => rate));
    const says = value => (isUsers ? `${many(value, "VU")} at most`
      : `${value} % of the plan${peak ? `, at most ${amount((peak * value) / 100)} iterations per second` : ""}`);
    const oninput = ({ target }) => {
      scale[workflow] = target.value + (isUsers ? "" : "%");
      show(target.nextSibling, says(+target.value));
    };
    return h("label.slide", h("b", workflow), h("input", { type: "range", min: 0, max: most, value: now, oninput }), h("output", says(now)));
  };
  ask("Scale the load", view.scales.map(slider), ["Scale", () => Object.keys(scale).length && act(run, source, "steer", { scale })]);
}

/**
 * Downloads what the page has fetched. A plain link would lack the token.
 * @param {Blob} content
 * @param {string} name
 */
function save(content, name) {
  Object.assign(document.createElement("a"), { href: URL.createObjectURL(content), download: name }).click();
}

function keep(run, source) {
  const { plan: { id }, view } = run,
    choice = (element, says) => h("li", element, h("span.quiet", " " + says)),
    button = (name, onclick, says) => choice(h("button.plain", { onclick }, h("b", name)), says),
    file = (name, kind, download, says) => button(name, async () => save(await source.file(id, kind), download), says);
  ask("Share or save", h("ul.choices",
    button("Copy the link", () => copy(location.href), "with the current range and filters"),
    isOver(view) && file("HTML file", "report", id + ".html", "this report as one file that works offline"),
    isOver(view) && file("JSON", "results", id + ".json", "all results"),
    isOver(view) && button("Set as baseline", () => act(run, source, "baseline"), "compare later runs of this test with this one"),
  ));
}
