// The conversions of xk6-kafka. The expected values are from the source of its versions 1.3 and 2.1.
import { check } from 'k6';
import { b64encode } from 'k6/encoding';
import { Producer, Reader, SCHEMA_TYPE_JSON, SCHEMA_TYPE_STRING, SchemaRegistry, Writer } from 'k6/x/kafka';

const config = { brokers: [__ENV.BROKER], topic: 'like-k6', autoCreateTopic: true };
const reader = new Reader({ brokers: config.brokers, topic: config.topic, partition: 0 });
const registry = new SchemaRegistry();

export const options = { thresholds: { checks: ['rate==1'] }, ext: { hyperscale: { likeK6: true } } };

const textOf = (bytes) => bytes.map((byte) => String.fromCharCode(byte)).join('');

function roundTrip(writer, message) {
  writer.produce({ messages: [{ ...message, partition: 0 }] });
  return reader.consume({ limit: 1 })[0];
}

export default function () {
  const encoded = roundTrip(new Writer(config), { key: b64encode('ann'), value: b64encode('{"total":7}'), headers: { a: 'YW5u' } });
  const textWriter = new Writer(config);
  const mixed = roundTrip(textWriter, { key: 'user1234', value: 'not base64' });
  const later = roundTrip(textWriter, { value: 'test' });
  const words = roundTrip(new Writer(config), { key: 'user1234', value: 'ping' });
  const ofVersion2 = roundTrip(new Producer(config), { value: 'YW5u', time: new Date(1500) });
  const json = registry.serialize({ data: { b: '<', 10: [{ z: 1, y: null }], 9: 0 }, schemaType: SCHEMA_TYPE_JSON });

  check(null, {
    'base64 is decoded': () => textOf(encoded.key) === 'ann' && textOf(encoded.value) === '{"total":7}',
    'headers are text': () => textOf(encoded.headers.a) === 'YW5u',
    'other strings make a writer send text': () => textOf(mixed.key) === 'user1234' && textOf(later.value) === 'test',
    'words that are base64 by chance stay text': () => textOf(words.key) === 'user1234' && textOf(words.value) === 'ping',
    'a producer sends text': () => textOf(ofVersion2.value) === 'YW5u',
    'bytes are an array in JSON': () => JSON.stringify(encoded.key) === '[97,110,110]',
    'a missing key is absent': () => !('key' in later),
    'a missing key can be deserialized': () => registry.deserialize({ data: later.key, schemaType: SCHEMA_TYPE_STRING }) === null,
    'deserialize() decodes base64': () => registry.deserialize({ data: 'YW5u', schemaType: SCHEMA_TYPE_STRING }) === 'ann',
    'the time has whole seconds': () => ofVersion2.time === '1970-01-01T00:00:01Z',
    'JSON is that of Go': () => textOf(json) === '{"10":[{"y":null,"z":1}],"9":0,"b":"\\u003c"}',
  });
}
