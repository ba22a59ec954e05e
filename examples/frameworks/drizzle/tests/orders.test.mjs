import assert from "node:assert/strict";
import { after, beforeEach, test } from "node:test";
import { sql, TransactionRollbackError } from "drizzle-orm";

const url = process.env.DATABASE_URL;
const isMysql = url.startsWith("mysql");
const { drizzle } = await import(isMysql ? "drizzle-orm/mysql2" : "drizzle-orm/node-postgres");
const { createOrder, orders } = await import(isMysql ? "../mysql/orders.ts" : "../postgres/orders.ts");

const db = drizzle(url);
const note = "it's \"C:\\new\" 100% :name ? 🦀";
after(() => db.$client.end());

beforeEach(async () => {
  for (const table of ["orders", "outbox", "outbox_key", "outbox_inbox"]) await db.execute(`DELETE FROM ${table}`);
});

async function enqueued() {
  const rows = await db.select({ type: sql`event_type`, payload: sql`payload` }).from(sql`outbox`).orderBy(sql`seq`);
  return rows.map((row) => [row.type, JSON.parse(row.payload)]);
}

test("a rollback enqueues nothing", async () => {
  const rolledBack = db.transaction(async (tx) => {
    await createOrder(tx, note, "request-1");
    tx.rollback();
  });
  await assert.rejects(rolledBack, TransactionRollbackError);
  assert.deepEqual(await enqueued(), []);
});

test("a repeated request keeps the outer transaction", async () => {
  await db.transaction(async (tx) => {
    await createOrder(tx, "first", "request-1");
    assert.equal(await createOrder(tx, "second", "request-1"), null);
  });
  assert.deepEqual(await db.select({ note: orders.note }).from(orders), [{ note: "first" }]);
});

test("another error is not taken for a repeated request", async () => {
  await assert.rejects(createOrder(db, note, "k".repeat(256)), /outbox_enqueue/);
  assert.deepEqual(await db.select().from(orders), []);
});

test("concurrent copies of a request commit one order and one event", async () => {
  const ids = await Promise.all([1, 2, 3].map(() => createOrder(db, note, "request-1")));
  assert.deepEqual(await db.select().from(orders), ids.filter((id) => id !== null).map((id) => ({ id, note })));
  assert.equal(ids.filter((id) => id === null).length, 2);
  assert.deepEqual(await enqueued(), [["order.created", { note }]]);
});
