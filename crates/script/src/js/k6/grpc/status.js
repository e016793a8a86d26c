// The status and the metadata with which a gRPC call ends.
'use strict';

const Code = { OK: 0, CANCELLED: 1, UNKNOWN: 2, DEADLINE_EXCEEDED: 4, INTERNAL: 13, UNAVAILABLE: 14 };
const LATE = 'context deadline exceeded';
const PROTOCOL_FIELD = /^grpc-(status|message|message-type|encoding|timeout)$/;
const DETAILS = 'grpc-status-details-bin';

/** @param {HostField[]} headers */
function isGrpc(headers) {
  return headers.some(([name, value]) => name === 'content-type' && value.startsWith('application/grpc'));
}

/**
 * The status code, if the call has one. As in k6, a gRPC response that ends without any trailers is an internal error.
 * @param {HostAnswer} answer
 */
function codeOf(answer) {
  if (answer.status !== Code.UNKNOWN) return answer.status;
  return isGrpc(answer.headers) && fieldsOf(answer).trailers.length === 0 ? Code.INTERNAL : Code.UNKNOWN;
}

/**
 * A failure that only has trailers sends them in place of the headers.
 * @param {HostAnswer} answer
 */
function fieldsOf({ headers, trailers }) {
  // The headers of a proxy's error page are not metadata.
  if (!isGrpc(headers)) return { headers: [], trailers };

  const isTrailersOnly = trailers.length === 0 && headers.some(([name]) => name === 'grpc-status');
  return isTrailersOnly ? { headers: [], trailers: headers } : { headers, trailers };
}

/** @param {string} base64 */
function decodeBinary(base64) {
  const digits = base64.replace(/=+$/, '');
  const isValid = /^[A-Za-z\d+/]*$/.test(digits) && digits.length % 4 !== 1;
  return isValid ? String(host.b64decode(digits, 'rawstd', true)) : base64;
}

/** @param {HostField[]} fields */
function listsOf(fields) {
  /** @type {Map<string, string[]>} */
  const lists = new Map();
  for (const [name, value] of fields) {
    if (PROTOCOL_FIELD.test(name)) continue;
    lists.set(name, [...(lists.get(name) ?? []), name.endsWith('-bin') ? decodeBinary(value) : value]);
  }
  return Object.fromEntries(lists);
}

/**
 * The error of a failed call, and a response message with default values.
 * @param {HostCall} step The call.
 * @param {number} code
 * @param {string | undefined} text
 * @param {HostField[]} trailers
 * @returns {{ error: { code: number, message: string, details: unknown[] }, emptyMessage: unknown }}
 */
function failureOf(step, code, text = '', trailers) {
  const explain = trailers.find(([name]) => name === DETAILS)?.[1] ?? '';
  const keys = { ...step.keys, message: undefined, metadata: undefined, stream: undefined, explain };
  const { body, error, isMistake } = host.call({ protocol: 'grpc', keys, files: step.files });
  if (isMistake) throw new Error(error);

  // Without a body, the server has failed before it could describe its types.
  const { message = {}, details = [] } = body ? JSON.parse(String(body)) : {};
  return { error: { code, message: text.replace(/^status \d+ \(\w+\): /, ''), details }, emptyMessage: message };
}

module.exports = { Code, LATE, codeOf, fieldsOf, listsOf, failureOf };
