import { CountQueuingStrategy, ReadableStream, ReadableStreamDefaultReader } from 'k6/experimental/streams';
import { record, settled } from './lib/record.js';

const nameOfError = (work) => {
  try {
    work();
    return 'no error';
  } catch (error) {
    return error.name;
  }
};
// Timers run after all promises that can settle have done so.
const idle = () => new Promise((resolve) => setTimeout(resolve, 0));

async function drain(stream) {
  const [reader, chunks] = [stream.getReader(), []];
  for (let read = await reader.read(); !read.done; read = await reader.read()) chunks.push(read.value);
  return [chunks, await reader.closed, await reader.read()];
}

function controlled(source, strategy) {
  const made = {};
  made.stream = new ReadableStream({ ...source, start: (controller) => (made.controller = controller) }, strategy);
  return made;
}

async function pulling() {
  for (const highWaterMark of [0, 1, 3]) {
    const sizes = [];
    const pull = (controller) =>
      sizes.push(controller.desiredSize) > 5 ? controller.close() : controller.enqueue(sizes.length);
    const stream = new ReadableStream({ pull }, new CountQueuingStrategy({ highWaterMark }));
    await idle();
    record(`pulls ahead for ${highWaterMark}`, sizes);
    record(`chunks for ${highWaterMark}`, await drain(stream));
  }
  const source = {
    left: ['a', { b: 1 }],
    start: idle,
    async pull(controller) {
      await idle();
      if (this.left.length > 0) controller.enqueue(this.left.shift());
      else controller.close();
    },
  };
  record('asynchronous source', await drain(new ReadableStream(source)));
}

async function sizes() {
  const { stream, controller } = controlled({}, { highWaterMark: 10, size: (chunk) => chunk.length });
  controller.enqueue('abc');
  record('room after a chunk', controller.desiredSize);
  controller.close();
  record('enqueue after close', [nameOfError(() => controller.enqueue('d')), nameOfError(() => controller.close())]);
  record('queued chunks', [await drain(stream), controller.desiredSize]);
  const negative = controlled({}, { size: () => -1 }).controller;
  record('negative size', [nameOfError(() => negative.enqueue('a')), negative.desiredSize]);
}

async function locks() {
  const { stream, controller } = controlled();
  const reader = new ReadableStreamDefaultReader(stream);
  record('locked', [stream.locked, nameOfError(() => stream.getReader()), await settled(stream.cancel())]);
  const waiting = settled(reader.read());
  reader.releaseLock();
  record('released', [stream.locked, await waiting, await settled(reader.closed), await settled(reader.read())]);
  controller.enqueue('later');
  record('next reader', await stream.getReader().read());
}

async function ends() {
  const reasons = [];
  const reader = new ReadableStream({ cancel: (reason) => reasons.push(reason) }).getReader();
  const waiting = reader.read();
  record('cancelled', [await reader.cancel('enough'), await reader.cancel('again'), reasons, await waiting]);
  record('cancel throws', await settled(new ReadableStream({ cancel: () => JSON.parse('') }).cancel()));

  const { stream, controller } = controlled();
  controller.enqueue('lost');
  controller.error(new RangeError('broken'));
  const late = stream.getReader();
  record('failed', [await settled(late.read()), await settled(late.closed), await settled(late.cancel())]);
  record('pull throws', await settled(new ReadableStream({ pull: () => JSON.parse('') }).getReader().read()));
  const rejecting = { start: async () => JSON.parse(await idle()) };
  record('start rejects', await settled(new ReadableStream(rejecting).getReader().read()));
}

export default async function () {
  for (const part of [pulling, sizes, locks, ends]) await part();
  const mistakes = [
    () => new ReadableStream(null),
    () => new ReadableStream({ type: 'other' }),
    () => new ReadableStream({ pull: 1 }),
    () => new ReadableStream({ start: () => JSON.parse('') }),
    () => new ReadableStream({}, { highWaterMark: -1 }),
    () => new ReadableStream({}, { size: 1 }),
    () => new ReadableStream().getReader({ mode: 'other' }),
    () => new ReadableStreamDefaultReader({}),
    () => new CountQueuingStrategy({}),
  ];
  record('mistakes', mistakes.map(nameOfError));
  const missing = [() => new ReadableStream().tee(), () => new ReadableStream({ type: 'bytes' })];
  record('not supported', missing.map((work) => nameOfError(work) !== 'no error'));
}
