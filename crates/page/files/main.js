// The entry of every page.
import { frame, query, report, reportFailures, showOutdated, signIn } from "./frame.js";
import * as source from "./source.js";

reportFailures();
source.onSignIn(signIn(source));
source.onOutdated?.(showOutdated);
// `hyperscale serve` and `run --open` give the token behind the address, where no server and no log sees it.
const [, token] = location.hash.match(/^#token=(.+)/) ?? [];
if (token) {
  await source.useToken(token).catch(report);
  history.replaceState(null, "", location.pathname + location.search);
}
const { page: name } = document.body.dataset,
  { page } = await import(`./${name}.js`),
  subject = { run: "run", compare: "after" }[name];
if (subject && !query.has(subject)) location.replace("./");
frame(source);
page(source);
