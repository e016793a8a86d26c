// `k6/net/grpc`.
'use strict';
const { Client } = require('./client.js');
const { Stream } = require('./stream.js');

const STATUSES = [
  'OK', 'Canceled', 'Unknown', 'InvalidArgument', 'DeadlineExceeded', 'NotFound', 'AlreadyExists', 'PermissionDenied',
  'ResourceExhausted', 'FailedPrecondition', 'Aborted', 'OutOfRange', 'Unimplemented', 'Internal', 'Unavailable',
  'DataLoss', 'Unauthenticated',
];

module.exports = {
  Client,
  Stream,
  ...Object.fromEntries(STATUSES.map((name, code) => [`Status${name}`, code])),
  HealthCheckUnknown: 0,
  HealthCheckServing: 1,
  HealthCheckNotServing: 2,
  HealthCheckServiceUnknown: 3,
  HealthCheckServiceUnkown: 3, // As k6 1.2 spells it.
};
