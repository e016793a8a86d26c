// Runs the collections whose options come as lines of JSON, and prints what has passed and failed.
const newman = require('newman');
const readline = require('node:readline');

async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const events = [];
    await new Promise((resolve) => {
      newman
        .run(JSON.parse(line))
        .on('assertion', (error, { assertion, item }) => events.push([item.name, assertion, !error]))
        .on('script', (error, { item }) => error && events.push([item.name, null, false]))
        .on('done', resolve);
    });
    console.log(JSON.stringify(events));
  }
}
main();
