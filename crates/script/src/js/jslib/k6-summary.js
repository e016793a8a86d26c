// The library `k6-summary`. The command line gets its own summary from here, too.
'use strict';
const { endOfTestSummary } = require('./summary/end-of-test.js');
const { jUnit } = require('./summary/junit.js');
const { textSummary } = require('./summary/text.js');
const { humanizeValue } = require('./summary/values.js');

module.exports = { endOfTestSummary, humanizeValue, jUnit, textSummary };
