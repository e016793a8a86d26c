// Prints what each command of the Redis client gives.
import redis from 'k6/experimental/redis';

const client = new redis.Client(`redis://:secret@${__ENV.TARGET}/2`);
const other = new redis.Client({ socket: { host: '127.0.0.1', port: Number(__ENV.TARGET.split(':')[1]) }, password: 'secret' });
const COMMANDS = [
  ['sendCommand', 'FLUSHDB'], ['randomKey'], ['set', 'a', 1.5], ['set', 'e', '', 100], ['set', 'b', true, 0], ['set', 'c', {}], ['sendCommand', 'TTL', 'a'],
  ['get', 'a'], ['get', 'e'], ['get', 'none'], ['mget', 'a', 'none', 'b'], ['getSet', 'a', '7'], ['incr', 'a'], ['incrBy', 'a', '3'],
  ['decr', 'a'], ['decrBy', 'a', 2], ['incr', 'e'], ['expire', 'a', 50], ['persist', 'a'], ['persist', 'a'],
  ['exists', 'a', 'none'], ['getDel', 'b'], ['del', 'a', 'e'], ['lpush', 'l', 1, 'é'], ['rpush', 'l', false],
  ['lrange', 'l', 0, -1], ['lindex', 'l', 9], ['lset', 'l', 0, 'x'], ['lrem', 'l', 1, 'x'], ['llen', 'l'], ['lpop', 'l'], ['rpop', 'l'],
  ['hset', 'h', 'f', 2], ['hsetnx', 'h', 'f', '3'], ['hget', 'h', 'f'], ['hincrby', 'h', 'f', 4], ['hgetall', 'h'], ['hkeys', 'h'],
  ['hvals', 'h'], ['hlen', 'h'], ['hdel', 'h', 'f'], ['hgetall', 'h'], ['sadd', 's', 5], ['sismember', 's', 5], ['smembers', 's'],
  ['srandmember', 's'], ['srem', 's', 6], ['spop', 's'], ['spop', 's'], ['set', 'only', 2], ['sendCommand', 'ECHO', 7],
  ['sendCommand', 'ECHO', -1.5e-7], ['sendCommand', 'ECHO', 1.25e22],
];

export default async function () {
  for (const [name, ...given] of COMMANDS) {
    const failed = (error) => (/redis: nil|ERR .*/.exec(String(error)) ?? ['refused'])[0];
    console.log(`@@${name} ${await client[name](...given).then(JSON.stringify, failed).then(encodeURIComponent)}@@`);
  }
  console.log(`@@databases ${await Promise.all([client.exists('only'), other.exists('only')])}@@`);
}
