// Runs the collections whose options come as lines of JSON. For each, it prints its events as JSON, and then "end".
const { createRequire } = require('node:module');
const readline = require('node:readline');

/**
 * @typedef {{ name: string, forEachParent(visit: (folder: { name: string }) => void): void }} Item
 * @typedef {{ item: Item, assertion?: string }} Details
 * @typedef {{ on(event: string, listener: (error: Error | null, details: Details) => void): Run }} Run
 */

/**
 * Newman has no type declarations, and is found through `NODE_PATH`.
 * @type {{ run(options: object): Run }}
 */
const newman = createRequire(__filename)('newman');

/**
 * @param {'passed' | 'failed' | 'threw' | 'finished'} kind
 * @param {Details} details
 */
function print(kind, { item, assertion = '' }) {
  const path = [item.name];
  item.forEachParent((folder) => path.unshift(folder.name));
  const time = Number(process.hrtime.bigint()) / 1e9;
  console.log(JSON.stringify({ kind, item: path.join(' / '), test: assertion, time }));
}

async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    await new Promise((resolve) => {
      newman
        .run(JSON.parse(line))
        .on('assertion', (error, details) => print(error ? 'failed' : 'passed', details))
        .on('script', (error, details) => error && print('threw', details))
        .on('item', (_, details) => print('finished', details))
        .on('done', resolve);
    });
    console.log('end');
  }
}
main();
