// A first script
import http from 'k6/http';
import { sleep } from 'k6';

export default function () {
  http.get('https://example.org');
}
