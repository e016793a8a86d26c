// Figures as people read them: three digits with their unit, thousands separated, – for what is not
// known. They come in base units: milliseconds, seconds of the run, bytes, shares from 0 to 1.

const grouped = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const known = x => x != null && !Number.isNaN(x);

/** Three digits: 1.24, 43.1, 812. */
export const digits = x => x.toFixed(x === 0 || x >= 99.95 ? 0 : x >= 9.995 ? 1 : 2);

export const count = x => (known(x) ? grouped.format(x) : "–");
/** A number that need not be whole: 0.75, 39.7, 1,234. */
export const amount = x => (known(x) && x < 99.95 ? String(+x.toFixed(x < 9.995 ? 2 : 1)) : count(x));
export const rate = x => amount(x) + "/s";

/** A large count by its first digits: 25.5 M. */
export const about = x => (x >= 1e9 ? digits(x / 1e9) + " G" : x >= 1e6 ? digits(x / 1e6) + " M" : count(x));

/** A time in ms as digits and unit, for columns with the units below each other. */
export function durationParts(ms) {
  if (!known(ms)) return ["–", ""];
  if (ms < 0.9995) return [digits(ms * 1000), "µs"];
  return ms < 999.5 ? [digits(ms), "ms"] : [digits(ms / 1000), "s"];
}
export const duration = ms => durationParts(ms).join(" ").trim();

/** A share in per cent. What is not nothing never reads as nothing, what is not all never as all. */
export function share(x) {
  if (!known(x)) return "–";
  if (x > 0 && x < 0.0005) return "<0.1 %";
  return x < 1 && x >= 0.9995 ? ">99.9 %" : (100 * x).toFixed(1) + " %";
}

const two = x => String(Math.floor(x)).padStart(2, "0");

/** Seconds as 6:52 or 1:02:03. */
export function span(seconds) {
  const [h, m, s] = [seconds / 3600, (seconds / 60) % 60, seconds % 60].map(Math.floor);
  return h ? `${h}:${two(m)}:${two(s)}` : `${m}:${two(s)}`;
}
/** The job time at which the load of the document's run started. Moments count from it. */
export const timeOrigin = { seconds: 0 };
/** A moment of the run: +06:52, or −00:03 in its setup. */
export function moment(at) {
  const seconds = Math.floor(Math.max(0, at) - timeOrigin.seconds + 1e-6);
  return (seconds < 0 ? "−" : "+") + span(Math.abs(seconds)).padStart(5, "0");
}

/** The time of day of ms since 1970, as 02:14:22. Always UTC: a run's datacenters have several zones. */
export const clock = ms => new Date(ms).toISOString().slice(11, 19);

export function day(ms, now) {
  const days = Math.floor(now / 864e5) - Math.floor(ms / 864e5);
  if (days < 2) return days ? "yesterday" : "today";
  const part = options => new Date(ms).toLocaleDateString("en-GB", { timeZone: "UTC", ...options });
  return `${part({ weekday: "long" })} ${part({ day: "numeric", month: "long" })}`;
}

/** "1 error", "3 errors". */
export const many = (n, thing) => `${count(n)} ${thing}${n === 1 ? "" : "s"}`;
export const capital = text => text[0].toUpperCase() + text.slice(1);
