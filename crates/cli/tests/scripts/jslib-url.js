import { URL, URLSearchParams } from 'https://jslib.k6.io/url/1.0.0/index.js';
import { expecting, same, throws } from './lib/same.js';

const START = 'http://h.example:8080/x?a=1#f';
// A part, its new value, and the URL that results.
const CHANGES = [
  ['protocol', 'https', 'https://h.example:8080/x?a=1#f'],
  ['protocol', 'WSS://ignored', 'wss://h.example:8080/x?a=1#f'],
  ['protocol', 'other', START],
  ['username', 'ann@home', 'http://ann%40home@h.example:8080/x?a=1#f'],
  ['password', 'a:b', 'http://:a%3Ab@h.example:8080/x?a=1#f'],
  ['host', 'Other.example:81/ignored', 'http://other.example:81/x?a=1#f'],
  ['host', 'other.example', 'http://other.example:8080/x?a=1#f'],
  ['host', '', START],
  ['hostname', '[::1]', 'http://[::1]:8080/x?a=1#f'],
  ['hostname', '1.2.3.999', START],
  ['port', 80, 'http://h.example/x?a=1#f'],
  ['port', '81x', 'http://h.example:81/x?a=1#f'],
  ['port', '', 'http://h.example/x?a=1#f'],
  ['port', 70000, START],
  ['pathname', 'a/../b c?', 'http://h.example:8080/b%20c%3F?a=1#f'],
  ['search', 'q=é #', 'http://h.example:8080/x?q=%C3%A9%20%23#f'],
  ['search', '', 'http://h.example:8080/x#f'],
  ['hash', '#a b', 'http://h.example:8080/x?a=1#a%20b'],
  ['href', 'mailto:ann@example.com', 'mailto:ann@example.com'],
];

export const options = { thresholds: expecting(CHANGES.length + 11) };

export default function () {
  for (const [part, value, expected] of CHANGES) {
    same(`${part} becomes ${encodeURIComponent(value)}`, Object.assign(new URL(START), { [part]: value }), expected);
  }
  const url = new URL('../c?x=1', 'https://u:p@h.example:444/a/b/');
  const parts = [url.origin, url.username, url.password, url.host, url.port, url.pathname, url.search, url.hash];
  same('parts', parts, ['https://h.example:444', 'u', 'p', 'h.example:444', '444', '/a/c', '?x=1', '']);
  same('empty parts', [new URL('http://h?#'), new URL('data:,a').origin], ['http://h/?#', 'null']);
  const invalid = [() => new URL('/x'), () => new URL('x', 'y'), () => (url.href = 'x')];
  same('invalid', invalid.map(throws), [true, true, true]);
  const { searchParams } = url;
  url.search = 'b=2';
  searchParams.append('c', 'a b');
  same('parameters follow the URL and change it', url.search, '?b=2&c=a+b');

  const params = new URLSearchParams('?b=1&a=x+y&b=2&flag&broken=%zz%20&1=one');
  same('reading', [params.get('a'), params.getAll('b'), params.get('flag')], ['x y', ['1', '2'], '']);
  same('odd names', ['broken', 1, 'other'].map((name) => params.get(name)), ['%zz ', 'one', null]);
  params.set('b', "~*'é");
  params.delete('broken');
  params.sort();
  same('writing', String(params), '1=one&a=x+y&b=%7E*%27%C3%A9&flag=');
  same('iterators', [[...params.keys()], [...params.values()].length], [['1', 'a', 'b', 'flag'], 4]);
  const seen = [];
  new URLSearchParams({ a: [1, 2], b: null }).forEach(function (value, name) { this.push(name + value); }, seen);
  same('from an object', seen, ['a1,2', 'bnull']);
  same('from pairs', [...new URLSearchParams(new Map([[1, 2]]))], [['1', '2']]);
  same('mistakes', [() => new URLSearchParams([['a']]), () => params.append('a')].map(throws), [true, true]);
}
