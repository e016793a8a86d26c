// `k6/options`, which has only types.
'use strict';

module.exports = {};
