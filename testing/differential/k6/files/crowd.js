// The script of each case of `testing/differential/run k6 crowds`. `case.js` has what was drawn for the case.
import http from 'k6/http';
import exec from 'k6/execution';
import { check, group, sleep } from 'k6';
import { SharedArray } from 'k6/data';
import { Counter } from 'k6/metrics';
// @ts-expect-error The generator writes it.
import { drawn, variables, write, seen } from './case.js';

export const { options } = drawn;

const hits = new Counter('hits');
const alarms = new Counter('alarms');
const token = () => Math.random().toString(36).slice(2);
const rows = new SharedArray('rows', () =>
  Array.from({ length: drawn.rows }, (_, number) => ({ number, token: token() })).sort(() => Math.random() - 0.5));
const version = () => rows.map((/** @type {{ token: string }} */ row) => row.token).join();
const instance = token();
const atInit = variables();

if (drawn.ending === 'init throws' && __VU === 1) throw new Error('in the init code');
/** Every second VU writes, so that the others would see a leak. */
const writes = (/** @type {string} */ when) => drawn.writes === when && __VU % 2 === 1;
if (writes('init')) write(__VU);

/** @type {(kind: string, fact?: object) => unknown} */
const tell = (kind, fact = {}) => {
  const report = JSON.stringify({ ...fact, version: version(), sentAt: Date.now() });
  return http.post(`${__ENV.U}/${kind}`, report, { tags: { name: kind } });
};

export function setup() {
  tell('setup', { same: { vu: __VU, variables: variables() } });
  if (drawn.ending === 'setup throws') throw new Error('in setup');
  if (drawn.ending === 'setup aborts') exec.test.abort('in setup');
  return { list: [1, 2] };
}

/** @type {{ list: number[] } | undefined} */
let changed;

/** @param {{ list: number[] }} data */
function iterate(data) {
  const { name, executor, iterationInTest, progress } = exec.scenario;
  const { iterationInScenario } = exec.vu;
  const fault = drawn.faults[name];
  hits.add(1);
  const undo = writes('iteration') || writes('for a moment') ? write(__VU) : undefined;
  sleep(drawn.pause);
  const marks = seen().map((/** @type {unknown} */ mark) => {
    if (typeof mark !== 'number') return 'none';
    return mark === __VU ? 'own' : 'of another VU';
  });
  const isAsWritten = marks.every((/** @type {string} */ it) => it === (writes(drawn.writes) ? 'own' : 'none'));
  if (writes('for a moment')) undo();
  const list = changed ? undefined : [...data.list];
  changed = data;
  data.list.push(__VU);
  const tags = { ...exec.vu.metrics.tags };
  const same = { executor, atInit, variables: variables(), tags, marks: isAsWritten || marks };
  const row = rows[iterationInTest % rows.length].number;
  const vu = [__VU, exec.vu.idInTest];
  tell('iteration', { name, vu, instance, iterationInScenario, iterationInTest, row, progress, list, same });
  if (drawn.isStopped) {
    if (fault === 'hangs') tell('hang');
    else sleep(drawn.held);
    tell('late', { name });
  }
  const isBad = iterationInScenario % 2 === 0;
  group('work', () => {
    if (fault === 'fails' && isBad) tell('fail');
    if (fault === 'hangs' && isBad) http.get(`${__ENV.U}/hang`, { timeout: '100ms' });
    check(null, { 'is well': () => fault === 'none' || !isBad });
  });
  if (drawn.ending === 'marks as failed') exec.test.fail('in an iteration');
  if (fault === 'throws' && isBad) throw new Error('in an iteration');
}

export default iterate;

/** @param {{ list: number[] }} data */
async function iterateLater(data) {
  await new Promise((resolve) => setTimeout(resolve, 1));
  iterate(data);
}

export const later = __ENV.NO_AWAIT ? iterate : iterateLater;

/** Stops the test once all VUs are within an iteration. The server sends the signals. */
export function guard() {
  tell('all');
  if (drawn.ending === 'aborts') exec.test.abort('in an iteration');
  alarms.add(1);
  sleep(drawn.held);
  tell('late', { name: 'guard' });
}

/** @param {unknown} data */
export function teardown(data) {
  tell('teardown', { same: { vu: __VU, data, variables: variables() } });
  if (drawn.ending === 'teardown throws') throw new Error('in teardown');
}

/** @param {{ metrics: unknown }} summary */
export function handleSummary({ metrics }) {
  tell('summary', { metrics, same: { variables: variables() } });
  return {};
}
