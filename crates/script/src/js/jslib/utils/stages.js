// The functions of k6-utils for the stages of ramping scenarios.
'use strict';
const execution = require('../../k6/execution.js');

/** @typedef {{ duration: string, target: number }} Stage */

const UNITS_MS = new Map([['d', 864e5], ['h', 36e5], ['m', 6e4], ['s', 1e3], ['ms', 1], ['', 1]]);

/**
 * Converts a duration such as `1m30s` to milliseconds, which is also the unit of a bare number.
 * @param {unknown} duration
 */
function parseDuration(duration) {
  const text = String(duration ?? '');
  const parts = [...text.matchAll(/([\d.]+)([^\d.]*)/g)];
  const units = new Set(parts.map(([, , unit]) => unit).filter((unit) => UNITS_MS.has(unit)));
  if (parts.length === 0 || units.size < parts.length) {
    throw new Error(`invalid duration "${text}": expected numbers with the units d, h, m, s, and ms, each once`);
  }
  const amounts = parts.map(([, count, unit]) =>
    unit === 'ms' ? Math.trunc(parseFloat(count)) : parseFloat(count) * Number(UNITS_MS.get(unit)),
  );
  return amounts.reduce((sum, amount) => sum + amount);
}

/**
 * A sixth of the time each leads to the first target and back to none. The rest follows a bell curve.
 * @param {number} maxVus
 * @param {number} seconds
 * @returns {Stage[]}
 */
function normalDistributionStages(maxVus, seconds, count = 10) {
  const curve = Array.from({ length: count + 1 }, (_, at) => Math.exp(-(((4 * at) / count - 2) ** 2) / 2));
  const peak = Math.max(...curve);
  const [edge, inner] = [seconds / 6, (2 * seconds) / (3 * count)].map((time) => `${Math.ceil(time)}s`);
  const targets = curve.map((height) => Math.round((maxVus * height) / peak));
  return [...targets, 0].map((target, at) => ({ duration: at === 0 || at > count ? edge : inner, target }));
}

/** @returns {Stage[]} */
function currentStages() {
  const stages = execution.test.options.scenarios[execution.scenario.name]?.stages;
  if (!stages?.length) throw new Error('the scenario has no stages: use ramping-vus or ramping-arrival-rate');
  return stages;
}

function getCurrentStageIndex() {
  const stages = currentStages();
  let left = Date.now() - execution.scenario.startTime;
  const index = stages.findIndex((stage) => (left -= parseDuration(stage.duration)) < 0);
  return index < 0 ? stages.length - 1 : index;
}

function tagWithCurrentStageIndex() {
  execution.vu.tags.stage = getCurrentStageIndex();
}

/** The first stage counts as a ramp up, whatever its target. */
function tagWithCurrentStageProfile() {
  const [stages, index] = [currentStages(), getCurrentStageIndex()];
  const change = index === 0 ? 1 : stages[index].target - stages[index - 1].target;
  execution.vu.tags.stage_profile = change > 0 ? 'ramp-up' : change < 0 ? 'ramp-down' : 'steady';
}

module.exports = {
  getCurrentStageIndex,
  normalDistributionStages,
  parseDuration,
  tagWithCurrentStageIndex,
  tagWithCurrentStageProfile,
};
