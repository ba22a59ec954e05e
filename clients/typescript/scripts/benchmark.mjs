// Compares `enqueue` with the hand-written call, and with `enqueueAll`: node scripts/benchmark.mjs DATABASE_URL…
// It installs an outbox in each PostgreSQL or MySQL database, and rolls its messages back.
import mysql from "mysql2/promise";
import pg from "pg";
import { Outbox, fromMysql2, fromPg } from "posthaste-client";

const ROUNDS = 200;
const CALLS = 100;
const BATCH_ROUNDS = 5;
const BATCH = 10_000;
const payload = { id: 7, state: "paid", total: "12.50", note: "x".repeat(450) };
/** @type {import("posthaste-client").Message} */
const message = { eventType: "order.paid", payload, aggregate: ["order", 7] };
const outbox = new Outbox();

/** @param {() => Promise<unknown>} call */
async function microseconds(call, calls = CALLS) {
  const start = performance.now();
  for (let count = 0; count < calls; count++) await call();
  return ((performance.now() - start) / calls) * 1000;
}

/** @param {number[]} values */
function median(values) {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)];
}

/**
 * @param {{ query(sql: string, values?: string[]): Promise<unknown>, end(): Promise<void> }} connection
 * @param {() => import("posthaste-client").AsyncAdapter} adapt
 * @param {string} sql
 */
async function compare(connection, adapt, sql) {
  const byHand = () => connection.query(sql, [JSON.stringify(payload), "7"]);
  const byClient = () => outbox.enqueue(adapt(), message);
  const byBatch = () => outbox.enqueueAll(adapt(), Array(BATCH).fill(message));
  await outbox.install(adapt());
  await connection.query("BEGIN");

  const rounds = [];
  while (rounds.length < ROUNDS) rounds.push([await microseconds(byHand), await microseconds(byClient)]);

  const gains = [];
  while (gains.length < BATCH_ROUNDS) {
    const loop = BATCH * (await microseconds(byClient, BATCH));
    gains.push(loop / (await microseconds(byBatch, 1)));
  }
  await connection.end();

  const baseline = median(rounds.map(([hand]) => hand));
  const ratio = median(rounds.map(([hand, client]) => client / hand));
  console.log(`${adapt().dialect}: ${baseline.toFixed(0)} µs by hand, ratio ${ratio.toFixed(2)}`);
  console.log(`${adapt().dialect}: enqueueAll is ${median(gains).toFixed(1)} times as fast as the loop`);
}

for (const url of process.argv.slice(2)) {
  if (url.startsWith("mysql")) {
    const connection = await mysql.createConnection(url);
    const sql = "CALL outbox_enqueue('order.paid', ?, 'order', ?, NULL, 'application/json', NULL, NULL)";
    await compare(connection, () => fromMysql2(connection), sql);
  } else {
    const client = new pg.Client(url);
    await client.connect();
    const sql = "SELECT outbox_enqueue('order.paid', $1, 'order', $2, NULL, 'application/json', NULL, NULL)";
    await compare(client, () => fromPg(client), sql);
  }
}
