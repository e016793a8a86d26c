// A request that ends with an error has the status 0, which a script can expect like any other.
import http from 'k6/http';

const T = __ENV.TARGET;

export const options = {
  thresholds: {
    http_req_failed: ['rate==0.5'],
    'http_reqs{status:0,expected_response:true}': ['count==2'],
  },
};

export default function () {
  const unsendable = { headers: { 'Bad Name': 'a' } };
  http.get(`${T}/expected`, { ...unsendable, responseCallback: http.expectedStatuses(0) });
  http.get(`${T}/unexpected`, { ...unsendable, responseCallback: http.expectedStatuses(200) });

  http.setResponseCallback(http.expectedStatuses({ min: 0, max: 100 }));
  http.get('http://127.0.0.1:1/refused');
  http.get(`${T}/answered`);
}
