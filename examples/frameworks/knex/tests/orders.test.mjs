import assert from "node:assert/strict";
import { after, beforeEach, test } from "node:test";
import connect from "knex";
import config from "../knexfile.mjs";
import { createOrder } from "../orders.mjs";

const knex = connect(config);
const note = "it's \"C:\\new\" 100% :name ? 🦀";
after(() => knex.destroy());

beforeEach(async () => {
  for (const table of ["orders", "outbox", "outbox_key", "outbox_inbox"]) await knex(table).delete();
});

const enqueued = async () => (await knex("outbox").orderBy("seq")).map((row) => [row.event_type, JSON.parse(row.payload)]);

test("a rollback enqueues nothing", async () => {
  const trx = await knex.transaction();
  await createOrder(trx, note, "request-1");
  await trx.rollback();
  assert.deepEqual(await enqueued(), []);
});

test("a repeated request commits no second order", async () => {
  const id = await createOrder(knex, note, "request-1");
  assert.equal(await createOrder(knex, note, "request-1"), undefined);
  assert.deepEqual((await knex("orders").pluck("id")).map(String), [id]);
  assert.equal((await enqueued()).length, 1);
});

test("a repeated request keeps the outer transaction", async () => {
  await knex.transaction(async (trx) => {
    await createOrder(trx, "first", "request-1");
    assert.equal(await createOrder(trx, "second", "request-1"), undefined);
  });
  assert.deepEqual(await knex("orders").pluck("note"), ["first"]);
  assert.deepEqual(await enqueued(), [["order.created", { note: "first" }]]);
});

test("enqueues an event", async () => {
  await createOrder(knex, note, "request-1");
  assert.deepEqual(await enqueued(), [["order.created", { note }]]);
});
