import { check } from 'k6';
import { Client } from 'k6/x/mqtt';

export const options = {
  vus: 2,
  iterations: 4,
  thresholds: { checks: ['rate==1'], mqtt_messages_received: ['count==8'], mqtt_errors: ['count==4'], messages_sent: ['count==8'] },
};

export default function () {
  const [client, heard] = [new Client({ username: 'ann', password: 'secret' }), []];
  client.on('connect', async () => {
    await client.subscribeAsync(`scripts/${__VU}/+`, { qos: 1 });
    client.publish(`scripts/${__VU}/a`, 'hi');
    client.publish('no/#', 'wildcard');
    client.publish(`scripts/${__VU}/b`, new Uint8Array([0, 255]).buffer, { qos: 2 });
  });
  client.on('message', (topic, payload) => {
    if (heard.push(`${topic.at(-1)}:${new Uint8Array(payload)}`) === 2) client.end();
  });
  client.on('error', (error) => check(error, { refused: () => error.method === 'publish' }));
  client.on('end', () => check(heard, { heard: () => `${heard}` === 'a:104,105,b:0,255' && !client.connected }));
  client.connect(`tcp://${__ENV.BROKER}`);
}
