import http from 'k6/http';
import { parseHTML } from 'k6/html';
import { record, recordAll } from './lib/record.js';

const PAGE = open('./lib/elements.html');
const words = (text) => text.split(/\s+/);

// The methods that elements have because of their tag.
const METHODS = {
  base: 'href target',
  title: 'text',
  meta: 'content httpEquiv name',
  link: 'crossOrigin href hreflang media referrerPolicy rel relList target type',
  style: 'media type',
  script: 'async charset crossOrigin defer noModule src text type',
  'a, area': `accessKey download hash host hostname href hrefLang origin password pathname port protocol referrerPolicy
    rel relList search target text type username`,
  map: 'areas images name',
  img: 'alt crossOrigin currentSrc height isMap name referrerPolicy sizes src srcset useMap width',
  'audio, video': 'autoplay controls crossOrigin currentSrc defaultMuted loop mediaGroup muted preload src textTracks',
  track: 'default kind label src srclang',
  source: 'keySystem media sizes src srcset type',
  canvas: 'height width',
  embed: 'height src type width',
  iframe: 'allowfullscreen height name referrerPolicy src width',
  object: 'data form height name tabIndex type typeMustMatch useMap width',
  'param, pre': 'name value',
  data: 'value',
  'del, ins': 'cite datetime',
  quote: 'cite',
  time: 'datetime',
  ol: 'reversed start type',
  li: 'type value',
  ul: 'type',
  form: 'acceptCharset action autocomplete elements encoding enctype length method name noValidate target',
  fieldset: 'disabled elements form name type validity',
  legend: 'accessKey form',
  label: 'control form htmlFor',
  input: `accept accessKey alt autocomplete autofocus checked defaultChecked defaultValue dirName disabled form
    formAction formEnctype formMethod formNoValidate formTarget height labels list max maxLength min multiple name
    pattern placeholder readonly required size src step tabIndex type value width`,
  button: `accessKey autofocus disabled form formAction formEnctype formMethod formNoValidate formTarget labels name
    tabIndex type value`,
  keygen: 'autofocus challenge disabled form keytype labels name type',
  output: 'defaultValue form htmlFor labels name type value',
  textarea: `accessKey autocapitalize autocomplete cols defaultValue form labels length maxLength placeholder readOnly
    required rows tabIndex type value wrap`,
  select: `autofocus disabled form labels length multiple name options required selectedIndex selectedOptions size
    tabIndex type value`,
  option: 'defaultSelected disabled form index label selected text value',
  optgroup: 'disabled label',
  datalist: 'options',
  meter: 'high labels low max min optimum',
  progress: 'labels max position value',
  table: 'caption rows sortable tBodies tFoot tHead',
  col: 'span',
  'thead, tbody, tfoot': 'rows',
  tr: 'cells rowIndex sectionRowIndex',
  th: 'abbr cellIndex colSpan headers rowSpan scope sorted',
  td: 'cellIndex colSpan headers rowSpan',
};
const COMMON = words(`childElementCount childNodes children classList className firstElementChild hasAttributes
  hasChildNodes id innerHTML isDefaultNamespace lang lastElementChild namespaceURI nextElementSibling nodeName nodeType
  nodeValue ownerDocument parentElement parentNode previousElementSibling selection textContent toString`);

// Each has another value, so that a method which reads the wrong one is noticed.
const NUMBERED = words(`abbr accept accept-charset accesskey action allowfullscreen alt async autofocus autoplay
  challenge charset checked cite cols colspan content controls data datetime default defer dirname disabled download
  formaction formnovalidate formtarget headers height high href hreflang ismap keysystem label loop low max maxlength
  media mediagroup min multiple muted name nomodule novalidate optimum pattern placeholder readonly required reversed
  rows rowspan selected size sizes sortable sorted span src srclang srcset start step tabindex target typemustmatch
  value width`).map((name, at) => `${name}=${at + 2}`);
const CHOSEN = `autocapitalize=words autocomplete=off class="a  b" crossorigin=anonymous enctype=text/plain
  formmethod=GET http-equiv=refresh keytype=EC kind=captions preload=none referrerpolicy=origin rel="me next"
  scope=row type=reset wrap=hard`;

const LINKS = [
  'http://u:p%40@H.example:81/a%20b/../c?q=1#f%20g', 'https://h.example:443', '//h.example/x', 'http://[::1]:80/',
  'x/y', '../../é z?é z#é z', '?q', '#top', '', 'mailto:ann@example.com', 'javascript:void(0)', 'file:///a', '%zz',
  'a b:c',
];

function received(body) {
  const response = http.get(`${__ENV.TARGET}/folder/page?old=1`);
  response.body = body;
  return response.html();
}

function recordMethods(title, doc) {
  for (const [tags, methods] of Object.entries(METHODS)) {
    doc.find(tags).each((at, element) => {
      record(`${title} ${tags} ${at}`, Object.fromEntries(words(methods).map((name) => [name, element[name]()])));
    });
  }
}

export default function () {
  const full = PAGE.replace(/<[a-z]+/g, `$& ${NUMBERED.join(' ')} ${CHOSEN} `);
  const links = LINKS.map((href) => `<a href="${href}"></a>`).join('');
  for (const [title, page] of Object.entries({ bare: PAGE, full, links })) {
    recordMethods(`parsed ${title}`, parseHTML(page));
    recordMethods(`received ${title}`, received(page));
  }

  const doc = parseHTML(PAGE);
  const one = (selector) => doc.find(selector).get(0);
  const nodes = doc.add(doc.contents()).add(doc.find('a').contents()).add('head, svg, g, label');
  nodes.each((at, node) => COMMON.forEach((name) => record(`node ${at} ${name}`, node[name]())));
  const [bold, body, id] = [one('b'), one('body'), one('input').getAttributeNode('id')];
  recordAll('others', [
    () => [bold.previousSibling(), bold.nextSibling(), one('a').firstChild(), one('a').lastChild()],
    () => [body.contains(bold), bold.contains(body), bold.contains(bold), bold.contains('b')],
    () => [bold.isSameNode(one('a b')), bold.isSameNode(body), bold.isEqualNode(bold), bold.isEqualNode(body)],
    () => [bold.matches('a > b'), bold.matches('p'), body.querySelector('label'), body.querySelector('p')],
    () => [body.querySelectorAll('label'), body.getElementsByTagName('td'), body.getElementsByClassName('a')],
    () => [one('input').getAttribute('list'), bold.getAttribute('id'), one('input').hasAttribute('id')],
    () => [id.name, id.value, id.localName(), id.prefix(), id.namespaceURI(), id.owner_element.id()],
    () => [Object.keys(one('input').attributes()).sort(), bold.getAttributeNode('id')],
    () => [parseHTML(full).find('b').get(0).classList(), String(received(links).find('a').get(4))],
  ]);
}
