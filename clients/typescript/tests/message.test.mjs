// JavaScript's own values as parts of a message, and the handles that an application may pass.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";
import { runInNewContext } from "node:vm";

import { context, createTraceState, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import Sqlite from "better-sqlite3";
import { drizzle } from "drizzle-orm/better-sqlite3";
import { buildSync } from "esbuild";
import mysql from "mysql2";
import * as client from "posthaste-client";

import { withDriver } from "./drivers.mjs";
import { withDatabase } from "./support.mjs";

const { DuplicateKey, NoTransaction, Outbox, PayloadTooLarge, fromBetterSqlite3, fromDrizzle, fromMysql2 } = client;
const database = new Sqlite();
const adapter = fromBetterSqlite3(database);
new Outbox().install(adapter);

const stored = database.transaction((message, outbox = new Outbox()) => {
  outbox.clear(adapter);
  outbox.enqueue(adapter, { eventType: "e", ...message });
  return outbox.enqueued(adapter)[0];
});

test("values keep their precision", () => {
  const shared = { a: 1 };
  const cases = [
    [
      { id: 2n ** 64n, absent: undefined, at: new Date(1) },
      '{"id":18446744073709551616,"at":"1970-01-01T00:00:00.001Z"}',
    ],
    [[{ toJSON: () => "1.10" }, shared, shared], '["1.10",{"a":1},{"a":1}]'],
    [
      new (class Order {
        id = 7;
      })(),
      '{"id":7}',
    ],
    [runInNewContext("({ a: [0.1] })"), '{"a":[0.1]}'],
    [new TextEncoder().encode("abc").subarray(1), "bc"],
    [runInNewContext("Uint8Array.of(97).buffer"), "a"],
  ];
  for (const [payload, text] of cases) assert.equal(stored({ payload }).text(), text);
  assert.equal(stored({ payload: null }).payload, null);
});

test("a large integer is read without rounding", () => {
  const payload = {
    ids: [2n ** 53n + 1n, -(2n ** 64n), 2 ** 53 - 1, 1e300, 0.1 + 0.2],
    text: '\\"9007199254740993',
    lines: "\n".repeat(500_000),
  };
  assert.deepEqual(stored({ payload }).json(), payload);
});

test("values that would change are refused", () => {
  const cyclic = {};
  cyclic.self = cyclic;
  const values = [NaN, -Infinity, [undefined], new Date(NaN), new Map(), new Set(), new Error(), Promise.resolve()];
  for (const total of [
    ...values,
    () => {},
    new (class {
      get id() {
        return 7;
      }
    })(),
    Symbol(),
    Buffer.of(1),
    cyclic,
    "\ud800",
  ]) {
    assert.throws(() => stored({ payload: { total } }), { name: "InvalidMessage", message: /payload/ });
  }

  const messages = [
    [{ payload: "\ud800" }, /surrogate/],
    [{ aggregate: ["order", undefined] }, /aggregate id/],
    [{ aggregate: ["order", 2 ** 53] }, /safe integer/],
    [{ aggregate: "o7" }, /a type and an id/],
    [{ headers: { a: undefined } }, /must be a string/],
    [{ headers: new Map([["a", "b"]]) }, /plain object/],
    [{ delayMs: NaN }, /finite/],
    [{ delayMs: Date.now() }, /not a timestamp/],
    [{ dueAt: "2020-01-31T09:00:00" }, /with its zone/],
    [{ dueAt: "2020-01-31" }, /with its zone/],
    [{ dueAt: "2020-02-30T09:00:00Z" }, /valid Date/],
    [{ dueAt: new Date(NaN) }, /valid Date/],
    [{ dueAt: new Date(8e15) }, /ten years/],
    [{ dueAt: new Date(), delayMs: 1 }, /not both/],
    [{ idempotency_key: "k" }, /no property "idempotency_key"/],
  ];
  for (const [fields, message] of messages) assert.throws(() => stored(fields), { name: "InvalidMessage", message });
});

test("a number that MySQL's JSON layout would round is refused", () =>
  withDriver("Prisma", "mysql", async ({ transaction, from }, db) => {
    await db.cli(["migrate", "--payload=json"]);
    const exact = [2n ** 64n - 1n, -(2n ** 63n), 0.1 + 0.2, 1e300, '"12345678901234567.89'];
    await transaction(async (tx) => {
      const enqueue = (payload) => new Outbox().enqueue(from(tx), { eventType: "e", payload });
      for (const payload of [
        [2n ** 64n + 1n],
        "1e-400",
        "[12345678901234567.89]",
        Buffer.from("0.10000000000000000001"),
      ]) {
        await assert.rejects(enqueue(payload), /InvalidMessage: .*would round/);
      }
      await enqueue(exact);
      const [message] = await new Outbox().enqueued(from(tx));
      assert.deepEqual(message.json(), exact);
    });
  }));

test("a due time can have any usual form of zone", () => {
  const year = new Date().getFullYear() + 2;
  for (const time of ["T09:00Z", "t09:00:00z", "T14:30:00.000000+05:30", " 04:00:00-05", "T11:00:00+0200"]) {
    assert.deepEqual(stored({ dueAt: `${year}-01-31${time}` }).dueAt, new Date(Date.UTC(year, 0, 31, 9)));
  }
});

test("the payload limit can be changed", () => {
  assert.ok(stored({ payload: Buffer.alloc(2e6) }, new Outbox("outbox", { maxPayloadBytes: 2e6 })));
  assert.throws(() => stored({ payload: "é" }, new Outbox("outbox", { maxPayloadBytes: 1 })), PayloadTooLarge);
});

test("the current trace is added unless the message has one", () => {
  context.setGlobalContextManager(new AsyncLocalStorageContextManager());
  const span = { traceId: "a".repeat(32), spanId: "b".repeat(16), traceFlags: 1, traceState: createTraceState("a=b") };
  const headers = { tenant: "acme" };

  context.with(trace.setSpanContext(context.active(), span), () => {
    const traceparent = `00-${span.traceId}-${span.spanId}-01`;
    assert.deepEqual(stored({ headers }).headers, { tenant: "acme", traceparent, tracestate: "a=b" });
    assert.deepEqual(stored({ headers: { Traceparent: "own" } }).headers, { Traceparent: "own" });
  });
  assert.deepEqual(stored({ headers }).headers, { tenant: "acme" });
});

test("an error rolls back a synchronous transaction", () => {
  const outbox = new Outbox();
  stored({ idempotencyKey: "k" });
  function repeat(tx) {
    outbox.enqueue(tx, { eventType: "rolled back" });
    outbox.enqueue(tx, { eventType: "e", idempotencyKey: "k" });
  }

  assert.throws(() => database.transaction(repeat)(adapter), DuplicateKey);
  assert.throws(() => drizzle(database).transaction((tx) => repeat(fromDrizzle(tx))), DuplicateKey);
  assert.equal(outbox.enqueued(adapter).length, 1);
});

test("a mysql2 connection is refused until autocommit is off", () =>
  withDatabase("mysql", async (db) => {
    await db.migrate();
    const connection = mysql.createConnection(db.url);
    const enqueue = () => new Outbox().enqueue(fromMysql2(connection), { eventType: "e" });
    try {
      await assert.rejects(enqueue, NoTransaction);
      await connection.promise().query("SET autocommit = 0");
      assert.ok(await enqueue());
    } finally {
      await connection.promise().end();
    }
    assert.deepEqual(await db.counts("outbox"), [0]);
  }));

test("a wrong object is named", () => {
  assert.throws(() => new Outbox().enqueue(database, { eventType: "e" }), /through its adapter/);
  for (const name of Object.keys(client).filter((each) => each.startsWith("from"))) {
    for (const handle of [undefined, {}]) assert.throws(() => client[name](handle), new RegExp(`${name} takes`));
  }
});

test("require and import give the same classes", () => {
  assert.equal(createRequire(import.meta.url)("posthaste-client").DuplicateKey, DuplicateKey);
});

test("the package works in an ES module bundle", async () => {
  const stdin = { contents: 'export { Outbox } from "posthaste-client"', resolveDir: import.meta.dirname };
  const [bundle] = buildSync({ stdin, bundle: true, platform: "node", format: "esm", write: false }).outputFiles;
  const bundled = await import(`data:text/javascript,${encodeURIComponent(bundle.text)}`);

  const empty = fromBetterSqlite3(new Sqlite());
  new bundled.Outbox().install(empty);
  assert.deepEqual(new Outbox().enqueued(empty), []);
});
