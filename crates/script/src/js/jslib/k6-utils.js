'use strict';
const k6 = require('../k6/index.js');
const execution = require('../k6/execution.js');
const { milliseconds } = require('../values.js');

const share = (count) => Math.random() * count;
const randomIntBetween = (least, most) => Math.floor(least + share(1 + most - least));
const randomItem = (items) => items[Math.trunc(share(items.length))];
const randomString = (length, charset = 'abcdefghijklmnopqrstuvwxyz') => {
  let text = '';
  for (let left = length; left > 0; left--) text += charset[Math.floor(Math.random() * charset.length)];
  return text;
};
const uuidv4 = () => globalThis.crypto.randomUUID();
const findBetween = (content, left, right, repeat = false) => {
  const found = [];
  let at = 0;
  for (;;) {
    const start = content.indexOf(left, at);
    const end = start < 0 ? -1 : content.indexOf(right, start + left.length);
    if (end < 0) break;
    found.push(content.slice(start + left.length, end));
    if (!repeat) return found[0];
    at = end + right.length;
  }
  return repeat ? found : null;
};
// A sixth of the time to the first target and back to none, the rest in equal parts along the curve.
const normalDistributionStages = (maxVus, durationSeconds, numberOfStages = 10) => {
  const curve = Array.from({ length: numberOfStages + 1 }, (_, at) => Math.exp(-(((4 * at) / numberOfStages - 2) ** 2) / 2));
  const peak = Math.max(...curve);
  const edge = `${Math.ceil(durationSeconds / 6)}s`;
  const inner = `${Math.ceil((durationSeconds * 2) / 3 / numberOfStages)}s`;
  const stages = curve.map((height, at) => ({ duration: at === 0 ? edge : inner, target: Math.round((maxVus * height) / peak) }));
  return [...stages, { duration: edge, target: 0 }];
};
const currentStages = () => {
  const scenario = execution.test.options.scenarios[execution.scenario.name];
  if (!scenario || !scenario.stages) throw new Error('only ramping-vus and ramping-arrival-rate have stages');
  return scenario.stages;
};
const getCurrentStageIndex = () => {
  const stages = currentStages();
  let left = Date.now() - execution.scenario.startTime;
  const index = stages.findIndex((stage) => (left -= milliseconds(stage.duration, 'duration')) < 0);
  return index < 0 ? stages.length - 1 : index;
};
const tagWithCurrentStageIndex = () => {
  execution.vu.tags.stage = getCurrentStageIndex();
};
const tagWithCurrentStageProfile = () => {
  const stages = currentStages();
  const index = getCurrentStageIndex();
  const before = index > 0 ? stages[index - 1].target : 0;
  const { target } = stages[index];
  execution.vu.tags.stage_profile = target > before ? 'ramp-up' : target < before ? 'ramp-down' : 'steady';
};
// Unlike that of `k6`, it takes promises.
const asyncCheck = (value, sets, tags) => {
  const waiting = [];
  const done = {};
  for (const name in sets) {
    const result = typeof sets[name] === 'function' ? sets[name](value) : sets[name];
    if (result && typeof result.then === 'function') waiting.push(result.then((passed) => (done[name] = !!passed)));
    else done[name] = !!result;
  }
  if (waiting.length === 0) return k6.check(value, done, tags);
  return Promise.all(waiting).then(() => k6.check(value, done, tags));
};
const utils = {
  randomIntBetween, randomItem, randomString, uuidv4, findBetween, normalDistributionStages,
  parseDuration: (text) => milliseconds(text, 'duration'),
  getCurrentStageIndex, tagWithCurrentStageIndex, tagWithCurrentStageProfile, check: asyncCheck,
};

module.exports = utils;
