import { parseHTML } from 'k6/html';
import { attempt, record, recordAll } from './lib/record.js';

const PAGE = `<!doctype html><body><div id=d1 class="x y"><p id=p1 class=x>One<!-- note --></p> and
  <p id=p2 data-my-key=7 data-user-id='{"a":[1]}' data-none=null data-price=1.50 data-on=true data-odd="{x">
  Two <b id=b1>bold</b></p><span id=s1></span><p id=p3 class=y></p></div>
  <div id=d2><div id=d3><b id=b2>it's &lt;</b></div></div>
  <form id=f><input id=i1 name=u value="a b&c"><input id=i2 type=checkbox name=c checked=checked>
  <input type=radio name=r checked><input name=off disabled=disabled><input name=u value=again>
  <textarea id=t name=t>1 < 2</textarea><select id=one name=s><option>a<option id=o selected>b &amp; c</select>
  <select id=many name=m multiple><option selected value=1>a<option selected>b</select><select name=e></select>
  <button id=go name=go>Go</button></form>`;

const WALKS = ['children', 'parent', 'parents', 'next', 'nextAll', 'prev', 'prevAll', 'siblings'];
const PLAIN = ['contents', 'first', 'last', 'end', 'size', 'index', 'text', 'html', 'val', 'data', 'get', 'toArray'];
const FORMS = ['serialize', 'serializeArray', 'serializeObject'];
const SEARCHES = ['find', 'filter', 'not', 'is', 'has', 'add', 'closest', 'index'];
const UNTILS = ['nextUntil', 'prevUntil', 'parentsUntil'];

export default function () {
  const doc = parseHTML(PAGE);
  const $ = (selector) => doc.find(selector);
  const starts = {
    reversed: $('#p3').add('#b2').add('#p1'),
    mixed: $('#d1').contents(),
    ...Object.fromEntries(['p', 'b', 'div', '#p2', 'html', 'nothing', 'form', 'input'].map((one) => [one, $(one)])),
  };
  const others = { text: '.x', tag: 'div', invalid: 'p[', empty: '', selection: $('b, #p2, #d2'), none: $('nothing') };
  for (const [name, start] of Object.entries(starts)) {
    const call = (method, label, ...given) =>
      record(`${name}.${method}(${label})`, attempt(() => start[method](...given)));
    for (const method of [...WALKS, ...PLAIN, ...FORMS, ...UNTILS]) call(method, '');
    for (const method of WALKS) call(method, '.y, div', '.y, div');
    for (const [label, other] of Object.entries(others)) {
      for (const method of [...SEARCHES, ...UNTILS]) call(method, label, other);
      for (const method of UNTILS) call(method, `${label}, p`, other, 'p, body');
    }
    for (const method of ['find', 'not', 'has', 'add', 'closest', 'index']) call(method, 'element', $('#b1').get(0));
    for (const at of [0, 1, -1, -2, -3, 9]) ['eq', 'get'].forEach((method) => call(method, at, at));
  }
  for (const id of ['i1', 'i2', 't', 'one', 'o', 'many', 'go', 'd1']) record(`value of ${id}`, $(`#${id}`).val());
  for (const key of ['myKey', 'my-key', 'userId', 'userID', 'none', 'price', 'on', 'odd', 'other']) {
    record(`data ${key}`, $('#p2').data(key));
  }

  const visited = [];
  recordAll('others', [
    () => [$('p').slice(1), $('p').slice(0, 2), $('p').slice(-2), $('p').slice(1, 9), $('p').slice(0, -1)],
    () => [$('div').find('b').end(), $('p').first().end().end(), $('p').eq(9).end(), doc.end()],
    () => [$('p').toArray()[0].end(), $('p').map((at, one) => one.end().size())],
    () => [$('p').attr('class'), $('p').attr('other'), $('p').attr('other', 5), $('nothing').attr('id', 'none')],
    () => [$('p').each((at, element) => visited.push(at + element.id())), visited],
    () => $('p').map((at, one) => at + one.attr('id')),
    () => $('p').map((at, one) => one.attr('class').length),
    () => [$('p').filter((at) => at > 0), $('p').not((at) => at > 0), $('p').is((at) => at > 5)],
    () => $('p').filter((at, one) => one.attr('id')[0] === 'p2' && one.attr('other')[1] === false),
    () => $('p').filter((at, one) => one.hasClass('y') || one.attrOr('class', 'none') === 'none'),
    () => $('p').filter((at, one) => one.find('b').text() === 'bold'),
    () => $('p').each('no function'),
    () => $('p').each(() => JSON.parse('')),
    () => $('p').find(5),
    () => $('p').filter(null),
    () => [$('p').index(5), $('#p1').nextUntil(null, 'p'), $('p').filter(parseHTML(PAGE).find('p'))],
    () => [doc.get(0), doc.parent(), doc.children(), doc.contents(), doc.url, parseHTML('').html()],
    () => [doc.html(), JSON.stringify($('p'))],
  ]);
}
