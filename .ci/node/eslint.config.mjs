// `.ci/lint` uses this from the root of the repository, so the patterns are relative to that.
import js from '@eslint/js';
import globals from 'globals';
import typescript from 'typescript-eslint';

const ENGINE = 'crates/script/src/js/**';
const PAGE = 'crates/page/files/**';
const K6 = ['crates/cli/tests/scripts/**', 'examples/k6/**', 'packaging/pgo/*.js', 'testing/differential/k6/files/crowd.js', 'testing/differential/k6/files/own-load.js'];
const k6 = Object.fromEntries(['__ENV', '__ITER', '__VU', 'open', 'require'].map((name) => [name, 'readonly']));

export default [
  // Also for programs without an extension, which a first line marks as JavaScript.
  { ...js.configs.recommended, files: ['**/*', () => true] },
  ...typescript.configs.recommended.map((config) => ({ ...config, files: ['**/*.{ts,mts,cts}'] })),
  { linterOptions: { reportUnusedDisableDirectives: 'error' }, rules: { 'no-var': 'error', 'prefer-const': ['error', { destructuring: 'all' }] } },
  { files: [ENGINE], languageOptions: { sourceType: 'commonjs', globals: { host: 'readonly' } } },
  { files: [PAGE], languageOptions: { globals: globals.browser } },
  { files: K6, languageOptions: { globals: { ...globals['shared-node-browser'], ...k6 } } },
  // The rest runs in Node. Tests can also be k6 scripts, or send functions to a browser.
  { ignores: [ENGINE, PAGE, ...K6], languageOptions: { globals: globals.node } },
  { files: ['**/tests/**'], ignores: K6, languageOptions: { globals: { ...globals.browser, ...k6 } } },
];
