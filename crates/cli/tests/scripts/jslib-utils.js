import { check as plainCheck, randomSeed } from 'k6';
import execution from 'k6/execution';
import * as utils from 'https://jslib.k6.io/k6-utils/1.6.0/index.js';
import { expecting, same, throws } from './lib/same.js';

export const options = {
  scenarios: { ramp: { executor: 'ramping-vus', startVUs: 1, stages: [{ duration: '1s', target: 1 }] } },
  thresholds: { ...expecting(10), 'checks{kind:late}': ['rate>0.6', 'rate<0.7'] },
};

async function compare() {
  const { check, findBetween, parseDuration, uuidv4 } = utils;
  same('between', [findBetween('[a][b][', '[', ']'), findBetween('[a][b][', '[', ']', true)], ['a', ['a', 'b']]);
  same('nothing between', [findBetween('none', '[', ']'), findBetween('none', '[', ']', true)], [null, null]);
  same('durations', ['1d2h', '1m30.5s', '2.9ms', '250', '1s5'].map(parseDuration), [936e5, 90500, 2, 250, 1005]);
  same('invalid durations', ['', '1y', '1s2s'].map((text) => throws(() => parseDuration(text))), [true, true, true]);
  const stages = utils.normalDistributionStages(100, 90, 4).map(({ duration, target }) => `${duration} ${target}`);
  same('stages', stages, ['15s 14', '15s 61', '15s 100', '15s 61', '15s 14', '15s 0']);

  const seeded = (isSecure) => (randomSeed(1), uuidv4(isSecure));
  same('only plain UUIDs follow the seed', [seeded() === seeded(), seeded(true) === seeded(true)], [true, false]);
  const ends = new Set(Array.from({ length: 100 }, () => utils.randomIntBetween(1, 2)));
  same('random values', [[...ends].sort(), utils.randomString(3, 'x'), utils.randomItem([7])], [[1, 2], 'xxx', 7]);

  utils.tagWithCurrentStageIndex();
  utils.tagWithCurrentStageProfile();
  same('stage tags', [execution.vu.tags.stage, execution.vu.tags.stage_profile], ['0', 'ramp-up']);
  const conditions = { five: (value) => value === 5, six: async (value) => value === 6 };
  same('check of promises', await check(Promise.resolve(5), conditions, { kind: 'late' }), false);
  plainCheck(null, { 'the threshold has a sample': true }, { kind: 'late' });
  same('check of values', check(5, { five: conditions.five }), true);
}

export default async function () {
  if (__ITER === 0) await compare();
  await new Promise((resolve) => setTimeout(resolve, 250));
}
