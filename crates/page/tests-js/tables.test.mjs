import assert from "node:assert/strict";
import test from "node:test";
import { sortedRows } from "../files/data-table.js";
import { isExampleOf } from "../files/run-errors.js";
import { rankedSeries } from "../files/target-rank.js";

test("numbers sort by value, and missing values come last in both directions", () => {
  const cells = [{ text: "–", value: null }, { text: "1.20 s", value: 1200 }, { text: "90 ms", value: 90 }];
  const table = { columns: [{ kind: "extra_number" }], rows: cells.map(cell => [cell]) };

  const sorted = isDescending => sortedRows(table, { column: 0, isDescending }).map(([{ text }]) => text);

  assert.deepEqual(sorted(false), ["90 ms", "1.20 s", "–"]);
  assert.deepEqual(sorted(true), ["1.20 s", "90 ms", "–"]);
});

test("an example appears only under its own step and cause", () => {
  const row = [{ text: "shop/pay" }, { text: "HTTP 503" }];
  const withoutCause = { step: "shop/pay", outcome: "http_5xx" };

  assert(isExampleOf({ ...withoutCause, cause: "HTTP 503" }, row));
  assert(!isExampleOf({ ...withoutCause, cause: "HTTP 502" }, row));
  assert(!isExampleOf({ ...withoutCause, cause: "HTTP 503", step: "shop/cart" }, row));
  assert(!isExampleOf(withoutCause, row));
});

test("the exporter's own metrics come last, unless a finding names them", () => {
  const series = {
    pg_exporter_last_scrape_duration_seconds: [1, 2],
    "mean(go_gc_duration_seconds)": [1, 2],
    pg_database_size_bytes: [null, 5, 5],
    'pg_locks_count{job="pg_exporter_1"}': [0, 9],
    process_open_fds: [1, 900],
  };

  const names = rankedSeries(series, ["`process_open_fds` went from 1 to 900."]);

  assert.deepEqual(names, Object.keys(series).reverse());
});

test("an example appears under the row with its server's message, or with its outcome", () => {
  const row = text => [{ text: "shop/pay" }, { text }];
  const example = { step: "shop/pay", outcome: "rejected", cause: "GraphQL error", message: "out of stock" };

  assert(isExampleOf(example, row("rejected: GraphQL error: out of stock")));
  assert(!isExampleOf(example, row("rejected: GraphQL error: not signed in")));
  assert(!isExampleOf(example, row("rejected: GraphQL error")));
});
