// Arguments whose meaning is plain, but that k6 converts or refuses. `hyperscale k6` does the same.
import { check } from 'k6';
import crypto from 'k6/crypto';
import { SharedArray } from 'k6/data';
import exec from 'k6/execution';
import { parseHTML } from 'k6/html';
import http from 'k6/http';
import ws from 'k6/ws';

const T = __ENV.TARGET;
const attempt = (work) => {
  try {
    return work();
  } catch {
    return 'threw';
  }
};
const early = [() => check(1, { early: true }), () => exec.vu.idInTest, () => exec.scenario.name].map(attempt);

const rows = new SharedArray('rows', () => [1]);
open('./lib/data.txt');

export function setup() {
  return { cookie: http.get(`${T}/set?sid=1`).cookies.sid[0], file: http.file('a', 'a.txt') };
}

export default function (data) {
  const results = [
    () => http.get(`${T}/header`, { headers: { 'X-Key': __ENV.MISSING } }).status,
    () => http.get(`${T}/tag`, { tags: { team: null } }).status,
    () => http.get(`${T}/timeout`, { timeout: undefined }).status,
    () => http.post(`${T}/number`, 42).status,
    () => [http.get(undefined).body, http.get('http://127.0.0.1:undefined/').error_code],
    () => check(1, { tagged: true }, { team: undefined }),
    () => crypto.sha256('a'),
    () => [Object.keys(data.cookie).sort(), data.file.ContentType],
    () => open('./lib/data.txt'),
    () => rows.sort().length,
    () => http.file(new Uint8Array(1), 'a.bin').filename,
    () => http.file('a', 'a.txt', undefined).content_type,
    () => ['[id=7]', '[lang=en]', 'p:first', ':is(p)'].map((it) => parseHTML('<p id=7 lang=en>').find(it).size()),
    () => typeof require('k6/http'),
    () => [`${T}/100%`, ` ${T}`, '/relative'].map((url) => http.get(url).error_code),
    () => http.batch([`${T}/before`, `${T}/100%`]).map((res) => res.error_code),
    () => http.post(`${T}/refused`, 'kept', { headers: { 'Bad Name': 'a' } }).request.body,
    () => Object.assign(http.get(`${T}/text`), { body: '{"id":5}' }).json('id'),
    () => http.post(`${T}/large`, { a: 2 ** 53 }).status,
    () => ['a'.localeCompare('😀'), new Date(0).getTimezoneOffset() || new Date(0).toTimeString()],
    () => [http.get(`${T}/line\n`).error_code, http.get(null).error_code, http.get(null).json('a')],
    () => http.get(`${T}/a b`, { tags: 'ab' }).request.url.slice(T.length),
    () => http.post(`${T}/length`, 'a', { headers: { 'Content-Length': '1' } }).request.headers['Content-Length'],
    () => ws.connect(`${T.replace('http', 'ws')}/socket`, { tags: { a: undefined } }, (socket) => socket.close()).status,
  ];
  http.post(`${T}/results`, JSON.stringify([early, ...results.map(attempt)]));
}

export const handleSummary = () => ({ 'bytes.bin': new Uint8Array([0, 255]).buffer });
