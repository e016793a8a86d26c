// Selectors of CSS, and those that k6 has beyond it.
import { parseHTML } from 'k6/html';
import http from 'k6/http';

const doc = parseHTML(`<!doctype html><body lang=en-US><div id=1a class="x y"><p>One</p><p lang=de>Two <b>b (c)</b></p><p> </p></div>
  <form id="form:user"><input name=TOKEN type=radio checked><input name=a type=Text checked><select><option selected>s</select>
  <fieldset disabled><textarea></textarea></fieldset></form><ns2:id>7</ns2:id><a href="/one.pdf">one</a><a name=n>two</a>`);
const SELECTORS = [
  'P', 'div p b', 'div > b', '#1a.x.y > p', 'p:first-child, b', 'p:nth-child(2n+1)', 'p:nth-last-of-type(1)', 'p + p',
  'p ~ p', 'b:only-of-type', 'b:only-child', ':root', 'p:empty', '#form\\:user', 'ns2\\:id', ':input', ':checked', ':link',
  ':disabled', 'input:enabled', 'a:hover', 'b:lang(de)', 'p:lang(en)', '[name=token i]', '[name=token]', '[type=text]',
  'input[type!=radio]', 'a[href$=".pdf"]', '[lang|=en]', '[class~=y]', 'a[href#=(one|two)\\.pdf$]', 'div:has(b)',
  'div:haschild(b)', 'p:haschild(b)', 'p:not(:empty, [lang])', 'p:contains("two B")', 'p:containsOwn(b)', 'b:contains("(c)")',
  'p:matches(^[OT]\\w+)', 'p:matchesOwn(\\s$)', 'p >', '[a', 'p:what', 'a,,b', '',
];

export default function () {
  for (const selector of SELECTORS) {
    const found = doc.find(selector).map((_, one) => one.get(0).nodeName());
    http.post(__ENV.TARGET, `${selector}: ${found}`);
  }
}
