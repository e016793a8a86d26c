// Events, routes, tags, and matchers of `k6/browser`. TARGET is `hyperscale target`.
import { browser } from 'k6/browser';
import { expect } from 'https://jslib.k6.io/k6-testing/0.5.0/index.js';
import { Counter } from 'k6/metrics';

const finished = new Counter('finished');
const { TARGET } = __ENV;
export const options = {
  scenarios: { ui: { executor: 'per-vu-iterations', vus: 3, options: { browser: { type: 'chromium' } } } },
  thresholds: {
    finished: ['count==3'],
    'browser_http_req_duration{resource_type:Fetch,name:slow,proto:http/1.1,from_cache:false}': ['min>=200'],
    [`browser_web_vital_ttfb{name:${TARGET}/form}`]: ['max>0'],
    'browser_data_received{resource_type:Fetch,url:slow}': ['count>0'],
    'browser_data_sent{resource_type:Fetch}': ['count>0'],
    [`browser_http_req_duration{resource_type:Fetch,url:${TARGET}/favicon.ico}`]: ['max>0'],
    browser_web_vital_fid: ['max>0'],
  },
};

const FORM = `<title>Form</title><h1 lang="en"> Hello  <b>you</b></h1><p hidden></p><input value="ann" disabled>
  <button onclick="console.warn('clicked', 7); fetch('/delay/200?' + document.cookie).then(() => this.after(document.createElement('hr')))">Go</button>`;

export default async function () {
  const page = await browser.newPage();
  const seen = [];
  page.on('console', (message) => message.type() === 'warning' && seen.push(message.text()));
  page.on('response', (response) => seen.push(`${response.status()} ${response.url().replace(TARGET, '')}`));
  page.on('requestfailed', (request) => seen.push(`failed ${request.method()}`));
  page.on('metric', (metric) => metric.tag({ name: 'slow', matches: [{ url: /\/delay\//, method: 'get' }] }));
  const headers = { 'Set-Cookie': `vu=${__VU}` };
  await page.route(`${TARGET}/form`, (route) => route.fulfill({ contentType: 'text/html', body: FORM, headers }));
  await page.route(/blocked$/, (route) => route.abort());
  await page.route(/moved$/, (route) => route.continue({ url: `${TARGET}/status/404` }));
  await page.goto(`${TARGET}/form`);

  const patient = expect.configure({ timeout: 60000 });
  await page.locator('button').click();
  await patient(page.locator('hr')).toBeVisible();
  await expect(page).toHaveTitle(/^form/, { ignoreCase: true });
  await expect(page.locator('h1')).toHaveText('Hello you');
  await expect(page.locator('h1')).not.toContainText('me');
  await expect(page.locator('h1')).toHaveAttribute('lang', 'en');
  await expect(page.locator('p')).toBeEmpty();
  await expect(page.locator('nav')).toBeHidden();
  await expect(page.locator('input')).toHaveValue('ann');
  await expect(page.locator('input')).not.toBeEnabled();
  const hasty = expect.configure({ timeout: 200, softMode: 'throw' }).soft;
  expect(await hasty(page.locator('h1')).toHaveText('Bye').catch(String)).toContain('to have the text "Bye"');
  expect(await hasty(page.locator('nav')).not.toHaveText('Bye').catch(String)).toContain('no element');

  const status = (path) => page.evaluate((it) => fetch(it).then(({ status }) => status, () => 0), path);
  expect([await status('/blocked'), await status('/moved')]).toEqual([0, 404]);
  await page.unrouteAll();
  await page.evaluate(() => fetch('/favicon.ico').then((response) => response.text()));
  expect(await page.evaluate(() => navigator.userAgent)).not.toContain('Headless');
  expect(await page.locator('h1').isInViewport()).toBe(true);
  // Noise makes an image of several frames.
  await page.evaluate(() => {
    const canvas = document.body.appendChild(Object.assign(document.createElement('canvas'), { width: 800, height: 500 }));
    const pixels = Uint8ClampedArray.from({ length: 800 * 500 * 4 }, () => Math.random() * 256);
    canvas.getContext('2d').putImageData(new ImageData(pixels, 800), 0, 0);
  });
  await page.screenshot({ path: `shots/${__VU}.png` });
  await page.evaluate(() => fetch('/delay/20000', { signal: AbortSignal.timeout(3000) }).catch(() => {}));
  await page.close();
  for (const event of ['200 /form', 'clicked 7', `200 /delay/200?vu=${__VU}`, 'failed GET']) expect(seen).toContain(event);
  finished.add(1);
}
