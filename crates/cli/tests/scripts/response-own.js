// The members of a response are its own.
import http from 'k6/http';

const T = __ENV.TARGET;

export default function () {
  const res = http.get(`${T}/json`);
  const { json, status, body } = { ...res };
  const own = [Object.keys(res).sort(), Object.hasOwn(res, 'body'), json('token'), status, body];
  http.post(`${T}/own`, JSON.stringify(own));
  res.headers.Mine = 'kept';
  http.post(`${T}/changed`, JSON.stringify([res.headers.Mine, Object.keys(JSON.parse(JSON.stringify(res))).sort()]));
}
