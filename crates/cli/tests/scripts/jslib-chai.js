import { check } from 'k6';
import http from 'k6/http';
import chai, { describe, expect } from 'https://jslib.k6.io/k6chaijs/4.5.0.1/index.js';
import { expecting, same } from './lib/same.js';

const FAILED_CHECKS = [
  'expected status to equal 201',
  'has valid json body',
  'count: expected 1 to be above 2',
  'expected <anonymized> to be empty',
];

export const options = {
  thresholds: {
    ...expecting(5),
    // A threshold without samples holds, so the script adds a check that passes to each of these.
    ...Object.fromEntries(FAILED_CHECKS.map((name) => [`checks{check:${name}}`, ['rate==0.5']])),
  },
};

export default function () {
  for (const name of FAILED_CHECKS) check(null, { [name]: true });
  const response = http.get(`${__ENV.TARGET}/text`, { responseType: 'none' });
  same('passes', describe('passes', () => expect(response.status).to.equal(200)), true);
  same('fails', describe('fails', () => expect(response.status, 'status').to.equal(201)), false);
  same('no JSON', describe('body', () => expect(response).to.have.validJsonBody()), false);
  chai.config.aggregateChecks = false;
  same('a check for each value', describe('exact', () => expect(1, 'count').to.be.above(2)), false);
  same('a secret', describe('hidden', () => expect('secret').anonymize().to.be.empty), false);
}
