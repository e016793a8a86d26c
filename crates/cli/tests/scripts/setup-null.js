// `null` from setup() is not `undefined`.
import http from 'k6/http';

export const setup = () => null;
export default (data) => http.get(`${__ENV.TARGET}/default/${data}`);
export const teardown = (data) => http.get(`${__ENV.TARGET}/teardown/${data}`);
