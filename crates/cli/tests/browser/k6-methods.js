// The methods of `k6/browser`, with results that k6 has too. TARGET is `hyperscale target`.
import { browser, devices, networkProfiles } from 'k6/browser';
import { check } from 'k6';

export const options = {
  scenarios: { ui: { executor: 'shared-iterations', iterations: 1, options: { browser: { type: 'chromium' } } } },
  thresholds: { checks: ['rate==1'], [`browser_web_vital_ttfb{url:${__ENV.TARGET}/delay/200}`]: ['min>=200', 'max<20000'] },
};

const FORM = `<title>Form</title><h1 data-testid="head">Hello <b>you</b></h1><ul><li>a<li>b<li>c</ul><p hidden>x</p>
  <label>Name <input id="name"></label><input id="box" type="checkbox"><input id="file" type="file">
  <select><option value="1">one<option value="2">two</select><iframe src="/"></iframe>
  <button onclick="setTimeout(() => this.after(Object.assign(document.createElement('em'), { textContent: 'late' })), 50)">Go</button>
  <a href="/json">next</a>`;

function same(name, got, wanted) {
  const [a, b] = [got, wanted].map((it) => JSON.stringify(it));
  if (!check(a, { [name]: () => a === b })) console.error(`${name}: ${a} is not ${b}`);
}

export default async function () {
  const context = await browser.newContext({ userAgent: 'tester', viewport: devices['iPhone X'].viewport });
  const page = await context.newPage();
  const response = await page.goto(`${__ENV.TARGET}/delay/200`, { waitUntil: 'load' });
  same('response', [response.status(), response.ok(), response.url(), response.request().method()], [200, true, page.url(), 'GET']);
  same('options', await page.evaluate(() => [navigator.userAgent, outerWidth > 0]), ['tester', true]);
  same('language', (await response.request().allHeaders())['accept-language'], 'en-US');
  same('viewport', page.viewportSize().width, 375);
  await page.setContent(FORM);
  same('text', [await page.title(), await page.locator('h1').textContent(), await page.innerHTML('h1')], ['Form', 'Hello you', 'Hello <b>you</b>']);
  const items = page.locator('li');
  const texts = await Promise.all((await items.all()).map((item) => item.textContent()));
  same('lists', [await items.count(), await items.first().innerText(), await items.last().innerText(), texts], [3, 'a', 'c', ['a', 'b', 'c']]);
  same('visible', [await page.locator('p').isVisible(), await page.isVisible('h1'), await page.isHidden('nav')], [false, true, true]);
  const name = page.getByLabel('Name');
  await name.fill('an');
  await name.press('End');
  await name.type('n');
  await page.keyboard.type('e');
  await page.keyboard.press('Backspace');
  same('typing', await name.inputValue(), 'ann');
  await page.check('#box');
  same('choices', [await page.isChecked('#box'), await page.locator('select').selectOption('2')], [true, ['2']]);
  await page.setInputFiles('#file', { name: 'a.txt', mimeType: 'text/plain', buffer: 'aGk=' });
  same('files', await page.evaluate(() => document.querySelector('#file').files[0].text()), 'hi');
  const box = await (await page.$('button')).boundingBox();
  await page.mouse.click(box.x + 2, box.y + 2);
  await page.locator('em').waitFor({ state: 'visible' });
  same('handles', [await (await page.waitForSelector('em')).textContent(), (await page.$$('li')).length, await page.$('nav')], ['late', 3, null]);
  same('arguments', await page.evaluate((a, b) => [a + b?.c], 1, { c: 2 }), [3]);
  same('code with an element', await (await page.$('h1')).evaluate((it, key) => it.dataset[key], 'testid'), 'head');
  same('roles', await page.getByRole('button', { name: /^G/ }).count(), 1);
  same('frames', page.frames().length, 2);
  await page.waitForFunction('document.querySelector("em") !== null');
  await page.waitForFunction((tag, count) => document.querySelectorAll(tag).length === count, { timeout: 5000 }, 'li', 3);
  same('function as text', await page.evaluate('() => 6 * 7'), 42);
  same('screenshot', [...new Uint8Array(await page.screenshot()).slice(1, 4)], [80, 78, 71]);
  same('timeout', await page.locator('nav').click({ timeout: 100 }).then(() => 'clicked', () => 'thrown'), 'thrown');
  await Promise.all([page.waitForNavigation(), page.locator('a').click()]);
  same('navigation', page.url(), `${__ENV.TARGET}/json`);
  await page.goto(`${__ENV.TARGET}/cookie/sweet`);
  same('cookies', (await context.cookies()).map((it) => it.value), ['sweet']);
  await page.throttleNetwork(networkProfiles['Fast 3G']);
  const since = Date.now();
  await page.reload();
  await page.waitForTimeout(100);
  same('waiting', Date.now() - since >= 650, true);
  await page.close();
}
