import { check } from 'k6';
import kafka from 'hyperscale/kafka';
import { CODEC_SNAPPY, Connection, Reader, SCHEMA_TYPE_JSON, SchemaRegistry, Writer } from 'k6/x/kafka';

const [brokers, topic] = [[__ENV.BROKER], 'scripts'];
const writer = new Writer({ brokers, topic, autoCreateTopic: true, compression: CODEC_SNAPPY });
const reader = new Reader({ brokers, topic, partition: 1 });
if (__VU === 0) new Connection({ address: brokers[0] }).listTopics();
const registry = new SchemaRegistry();

export const options = {
  iterations: 3,
  thresholds: { checks: ['rate==1'], kafka_writer_message_count: ['count==6'], kafka_reader_error_count: ['count==0'] },
};

function throws(call) {
  try {
    call();
  } catch (error) {
    return error instanceof TypeError;
  }
  return false;
}

export default function () {
  const value = registry.serialize({ data: { turn: __ITER }, schemaType: SCHEMA_TYPE_JSON });
  writer.produce({ messages: [{ key: 'ü', value, headers: { from: 'k6' }, partition: 1 }, { value, partition: 1 }] });
  const [first, second] = reader.consume({ limit: 2 });
  const keys = { url: `kafka://${brokers[0]}`, create: true, publish: 'bytes', subscribe: 'bytes' };
  const { body } = kafka.call({ ...keys, send: new Uint8Array([0, 1, 255]).subarray(1) });
  check(null, {
    bytes: () => `${new Uint8Array(body)}` === '1,255',
    'bytes in JSON': () => throws(() => kafka.call({ ...keys, json: { a: [new ArrayBuffer(1)] } })),
    object: () => throws(() => writer.produce({ messages: [{ value: { a: 1 } }] })),
    value: () => registry.deserialize({ data: first.value, schemaType: SCHEMA_TYPE_JSON }).turn === __ITER,
    keys: () => `${first.key}` === '195,188' && second.key === null,
    headers: () => String.fromCharCode(...first.headers.from) === 'k6' && Object.keys(second.headers).length === 0,
    offset: () => second.offset === 2 * __ITER + 1,
    listed: () => new Connection({ address: brokers[0] }).listTopics().includes(topic),
  });
}
