// Under `hyperscale k6`, `systemTags` also decides on `group` and `scenario`.
import { check, group } from 'k6';
import exec from 'k6/execution';
import http from 'k6/http';

export const options = {
  systemTags: ['status', 'name'],
  thresholds: {
    'http_reqs{group:::steps}': ['count==0'],
    'http_reqs{scenario:default}': ['count==0'],
    'http_reqs{ status:200 }': ['count==1'],
  },
};

export default function () {
  group('steps', () => {
    check(http.get(`${__ENV.TARGET}/tags?${Object.keys(exec.vu.tags)}`), { answered: (res) => res.status === 200 });
  });
}
