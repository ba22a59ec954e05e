// These tests empty the tables in TEST_DATABASE_URL. They need `posthaste` on the PATH.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { after, beforeEach, test } from "node:test";
import { promisify } from "node:util";

import pg from "pg";
import { NoTransaction, fromPg } from "posthaste-client";

import { createTables, outbox, transaction } from "../dist/database.js";
import { createShop } from "../dist/server.js";

const url = process.env.TEST_DATABASE_URL;
assert.ok(url, "set TEST_DATABASE_URL");
const secret = `whsec_${"test".repeat(8)}`;

const pool = new pg.Pool({ connectionString: url });
await createTables(pool);
const server = createShop(pool, secret).listen(0, "127.0.0.1");
await once(server, "listening");
const address = `http://127.0.0.1:${server.address().port}`;

function post(path) {
  return fetch(address + path, { method: "POST" });
}

function posthaste(...args) {
  const env = { ...process.env, POSTHASTE_DATABASE_URL: url, POSTHASTE_DESTINATION_SECRET: secret };
  return promisify(execFile)("posthaste", args, { env });
}

async function deliverAloneAndInABatch() {
  const relay = ["relay", "--to", `${address}/events`, "--drain", "--strict"];
  await posthaste(...relay);
  await posthaste("replay", "--event-type", "order.paid", "--yes");
  await posthaste(...relay, "--set", "batch_size=10");

  const { rows } = await pool.query("SELECT order_id FROM invoices");
  return rows.map((invoice) => invoice.order_id);
}

beforeEach(() => outbox.clear(fromPg(pool)));
beforeEach(() => pool.query("TRUNCATE orders, invoices"));
after(() => server.close(() => pool.end()));

test("a repeated payment produces one event", async () => {
  const order = await (await post("/orders")).json();
  await Promise.all([post(`/orders/${order.id}/pay`), post(`/orders/${order.id}/pay`)]);

  const [created, paid, ...others] = await outbox.enqueued(fromPg(pool));
  assert.deepEqual(
    [created.eventType, paid.eventType, paid.json(), others],
    ["order.created", "order.paid", order, []],
  );
});

test("a redelivered payment is invoiced once", async () => {
  const order = await (await post("/orders")).json();
  await post(`/orders/${order.id}/pay`);

  assert.deepEqual(await deliverAloneAndInABatch(), [order.id]);
});

test("a tombstone and the largest message are accepted", async () => {
  await transaction(pool, async (client) => {
    const largest = { payload: '{"id": 7}'.padEnd(1024 * 1024), headers: { a: "x".repeat(64 * 1024 - 1) } };
    await outbox.enqueue(fromPg(client), { eventType: "order.paid", ...largest });
    await outbox.enqueue(fromPg(client), { eventType: "order.deleted" });
  });

  assert.deepEqual(await deliverAloneAndInABatch(), [7]);
});

test("a late branch of a failed request writes nothing in the connection's next transaction", async () => {
  let resume;
  const resumed = new Promise((resolve) => (resume = resolve));
  let branches;
  const failing = transaction(pool, (client) => {
    const adapter = fromPg(client);
    branches = [
      resumed.then(() => outbox.enqueue(adapter, { eventType: "late" })),
      resumed.then(() => outbox.enqueue(fromPg(client), { eventType: "late" })),
      resumed.then(() => client.query("INSERT INTO orders (state) VALUES ('late')")),
    ];
    return Promise.all([...branches, Promise.reject(new Error("out of stock"))]);
  });
  await assert.rejects(failing, /out of stock/);

  // The pool hands out the connection that was released last.
  await transaction(pool, async () => {
    resume();
    await Promise.all(branches.map((branch) => assert.rejects(branch, NoTransaction)));
  });
  assert.deepEqual(await outbox.enqueued(fromPg(pool)), []);
});

test("a transaction fails if its function has caught the error of a statement", async () => {
  const catching = transaction(pool, (client) => client.query("SELECT 1 / 0").catch(() => {}));
  await assert.rejects(catching, /rolled back/);
});

test("a lost connection fails only its transaction", async () => {
  const losing = transaction(pool, (client) => client.query("SELECT pg_terminate_backend(pg_backend_pid())"));
  await assert.rejects(losing, { code: "57P01" });
  assert.equal((await post("/orders")).status, 201);
});

test("an unsigned request is refused", async () => {
  assert.equal((await post("/events")).status, 401);
});
