// What every page has: who answers, light or dark, help, questions, and what to say when something fails.

import { $, h, show } from "./dom.js";
import { many } from "./format.js";
import { coded, facts } from "./parts.js";

// ---- The address: it holds what a page shows, so a link shows what its sender saw ----

export const query = new URLSearchParams(location.search);

export function remember(changes) {
  for (const [name, value] of Object.entries(changes)) {
    if (value == null || value === "") query.delete(name);
    else query.set(name, value);
  }
  history.replaceState(null, "", "?" + query);
}

// ---- Questions and errors ----

const said = error => [h("span.ours", "! "), coded(error?.message ?? String(error))];

/**
 * Asks once. Buttons are [text, what to do]; the first is the main one. The dialog stays until that is done, and
 * shows why if it fails.
 */
export function ask(title, body, ...buttons) {
  const dialog = document.body.appendChild(document.createElement("dialog"));
  async function choose(event, does) {
    event.preventDefault();
    draw({ isBusy: true });
    try {
      await does();
      dialog.close();
    } catch (error) {
      if (dialog.open) draw({ error });
      else report(error);
    }
  }
  const draw = ({ isBusy, error }) => show(dialog, h("form", { method: "dialog" },
    h("h2", title),
    typeof body === "string" ? h("p", body) : body,
    h("p.refusal", { role: "alert" }, error && said(error)),
    h("div.bar",
      buttons.map(([text, does], i) =>
        h(i ? "button" : "button.main", { onclick: event => choose(event, does), disabled: isBusy }, text)),
      h("button", buttons.length ? "Cancel" : "Close"))));
  dialog.addEventListener("close", () => dialog.remove());
  draw({});
  dialog.showModal();
  return dialog;
}

/** Shows what went wrong at the top of the window, until it is closed. `again` is [text, what to do]. */
export function report(error, again) {
  const notice = $("notice") ?? document.body.appendChild(Object.assign(document.createElement("div"), { id: "notice", role: "alert" }));
  const button = ([text, does]) => {
    const onclick = () => {
      notice.remove();
      return does?.();
    };
    return h("button", { onclick }, text);
  };
  show(notice, h("p", said(error)), again && button(again), button(["Close"]));
}

/** Whatever fails and has no place of its own is reported, so no action needs to think of it. */
export function reportFailures() {
  addEventListener("unhandledrejection", event => {
    report(event.reason);
    // A mistake of the page itself also belongs in the console.
    if (event.reason?.constructor === Error || event.reason instanceof DOMException) event.preventDefault();
  });
}

/** Puts what went wrong in the place of what is missing, or reports it if that is out of sight; offers to try again. */
export const failed = (host, again) => error => {
  if (error.constructor !== Error) console.error(error);
  show(host, said(error), " ", h("button.plain.data", { onclick: () => again() }, "Try again"));
  const { top, bottom } = $(host).getBoundingClientRect();
  if (bottom <= 0 || top >= innerHeight) report(error, ["Try again", again]);
};

/** Draws what `load` brings, now and each second while the page can be seen; less often while that fails. */
export async function live(load, draw, hasFailed = false) {
  try {
    if (!document.hidden) {
      draw(await load());
      if (hasFailed) $("notice")?.remove();
      hasFailed = false;
    }
  } catch (error) {
    failed("verdict", () => location.reload())(error);
    hasFailed = true;
  }
  setTimeout(live, hasFailed ? 5000 : 1000, load, draw, hasFailed);
}

export async function copy(text) {
  if (!navigator.clipboard) throw new Error("The browser only lets pages copy text if they use HTTPS.");
  await navigator.clipboard.writeText(text);
}

/** Asks for a token until the gate takes it. `refusal` is the gate's answer to a request without one. */
export const signIn = source => refusal => new Promise(resolve => {
  let token = "",
    isIn = false;
  const input = h("input", { type: "password", "aria-label": "Token", autocomplete: "off", oninput: event => (token = event.target.value) });
  async function enter() {
    await source.useToken(token.trim());
    isIn = true;
    resolve();
  }
  const open = () => ask("Sign in", [h("p", "This gate needs an API token. A gate on your own machine has printed the path of a file with its token."), input], ["Sign in", enter])
    .addEventListener("close", () => isIn || report(refusal, ["Sign in", open]));
  open();
});

// ---- Keys ----

const KEYS = [
  ["/", "search"],
  ["← →", "move the cursor in the charts"],
  ["Shift ← →", "select a time range; Enter zooms in"],
  ["Esc", "show the whole run"],
  ["m", "add a note at the cursor"],
  ["p", "pause or resume the load"],
];

/** Calls the function of a key, unless someone is typing. */
export function onKeys(keys) {
  addEventListener("keydown", event => {
    const isTyping = event.target.closest("input, textarea, select, dialog[open]");
    if (isTyping || event.ctrlKey || event.metaKey || event.altKey || !keys[event.key]) return;
    event.preventDefault();
    keys[event.key]();
  });
}

// ---- The top line ----

/** Charts hear of a new theme by this event, since a canvas keeps its colours. */
const tellTheme = () => dispatchEvent(new Event("theme"));

function otherTheme() {
  const { dataset } = document.documentElement,
    isDark = dataset.theme ? dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  dataset.theme = isDark ? "light" : "dark";
  localStorage.setItem("theme", dataset.theme);
  tellTheme();
}

function drawEnd(gate) {
  const title = "Switch between light and dark";
  show("end", h("span.quiet.small", { id: "gate" }, gate), h("button.plain.quiet", { "aria-label": title, title, onclick: otherTheme }, "◐"));
}

/**
 * Says above the page that its data may be outdated, for as long as the gate gives a reason.
 * @param {string | null} reason
 */
export function showOutdated(reason) {
  const text = reason && `This page may be outdated: ${reason}.`;
  if (($("outdated")?.textContent ?? null) === text) return;

  $("outdated")?.remove();
  if (text) document.body.prepend(Object.assign(document.createElement("p"), { id: "outdated", role: "alert", textContent: text }));
}

/** Free cores, and trouble beside the link to the cluster. */
export function drawHealth({ trouble, free }) {
  drawEnd(many(free, "core") + " free");
  show(document.querySelector(".top a[href='cluster.html']"), "Cluster", trouble && h("span.ours", " ! ", h("span.word", trouble)));
}

export function frame(source) {
  drawEnd("");
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", tellTheme);
  onKeys({ "?": () => ask("Keys", h("dl.facts", facts(KEYS.map(([name, text]) => [h("kbd", name), text])))) });
  source.health?.().then(drawHealth, error => drawEnd(said(error)));
}
