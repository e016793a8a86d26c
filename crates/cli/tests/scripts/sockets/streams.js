// Streams of gRPC in each direction, one that the server refuses, and one that takes too long.
import { check } from 'k6';
import grpc from 'k6/net/grpc';

const client = new grpc.Client();
client.load([], 'shop.proto');

export const options = {
  scenarios: { shop: { executor: 'per-vu-iterations', vus: 3, iterations: 4 } },
  thresholds: { checks: ['rate==1'], grpc_streams: ['count==60'], 'grpc_streams{method:List}': ['count==12'], grpc_streams_msgs_received: ['count==84'] },
};

export default function () {
  if (__ITER === 0) client.connect(__ENV.TARGET, { plaintext: true });

  const swapped = [];
  const swap = new grpc.Stream(client, 'shop.Store/Swap');
  swap.on('data', (item, { ts }) => {
    swapped.push(item.id);
    if (swapped.length < 3) swap.write({ id: swapped.length + 1 });
    else swap.end();
    check(ts, { 'a message has its time': () => Math.abs(Date.now() / 1000 - ts) < 10 });
  });
  swap.on('end', () => check(swapped, { 'messages take turns': () => swapped.join() === '-1,-2,-3' }));
  swap.write({ id: 1 });

  let sum;
  const sums = new grpc.Stream(client, 'shop.Store/Sum');
  sums.on('data', (item) => (sum = item.id));
  sums.on('end', () => check(sum, { 'many become one': () => sum === '5050' }));
  for (let id = 1; id <= 100; id++) sums.write({ id });
  sums.end();

  // Unlike those of `invoke`, messages of streams lack fields with their default value.
  const listed = [];
  const list = new grpc.Stream(client, 'shop.Store/List');
  list.on('data', (item) => listed.push(item.id));
  list.on('end', () => check(listed, { 'one becomes many': () => listed.join() === '0,1,2' }));
  list.write({ id: 3 });
  list.end();

  const happened = [];
  const refused = new grpc.Stream(client, 'shop.Store/Refuse');
  refused.on('error', (error) => happened.push(error.code === grpc.StatusInvalidArgument, error.message));
  refused.on('end', () => {
    happened.push('end');
    check(happened, { 'a refusal says why': () => happened.join() === 'true,no such thing,end' });
  });
  refused.write({ id: 1 });

  const late = new grpc.Stream(client, 'shop.Store/Swap', { timeout: '300ms' });
  late.on('error', (error) => check(error, { 'a stream can take too long': () => error.code === grpc.StatusDeadlineExceeded }));
}
