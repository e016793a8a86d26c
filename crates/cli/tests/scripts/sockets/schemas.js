// Services from a second file and from a protoset, health checks, and server streams without `end()`.
import grpc from 'k6/net/grpc';
import { Counter } from 'k6/metrics';

const clients = [new grpc.Client(), new grpc.Client()];
clients[0].load([], 'shop.proto', 'slow.proto');
clients[1].loadProtoset('slow.pb');
const answers = new Counter('answers');

export const options = { thresholds: { answers: ['count==4'] } };

export default function () {
  answers.add(0);
  for (const client of clients) {
    client.connect(__ENV.TARGET, { plaintext: true });
    answers.add(client.healthCheck().status === grpc.HealthCheckServing);
    const stream = new grpc.Stream(client, 'slow.Slow/List', { timeout: '10s' });
    stream.on('data', ({ n }) => answers.add(n));
    stream.write({});
  }
}
