// Modules and paths are resolved when the code gets to them.
import { browser } from 'k6/browser';
import http, * as all from 'k6/http';
import { path } from './lib/beside.js';

const found = [open(path).trim(), path.endsWith('/scripts/lib/beside.txt'), all.get === http.get];
found.push(__ENV.LOCAL ? require('./not-there.js') : 'default');
for (const name of ['common', 'not-there']) {
  try {
    found.push(require(`./lib/${name}.js`).path());
  } catch {
    found.push('missing');
  }
}

export const page = () => browser.newPage();
export default () => http.post(__ENV.TARGET, JSON.stringify(found));
