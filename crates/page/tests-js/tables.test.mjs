import assert from "node:assert/strict";
import test from "node:test";
import { sortedRows } from "../files/data-table.js";
import { isExampleOf } from "../files/run-errors.js";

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

test("an example appears under the row with its server's message, or with its outcome", () => {
  const row = text => [{ text: "shop/pay" }, { text }];
  const example = { step: "shop/pay", outcome: "rejected", cause: "GraphQL error", message: "out of stock" };

  assert(isExampleOf(example, row("rejected: GraphQL error: out of stock")));
  assert(!isExampleOf(example, row("rejected: GraphQL error: not signed in")));
  assert(!isExampleOf(example, row("rejected: GraphQL error")));
});
