// Compares `enqueue` with the hand-written call: node scripts/benchmark.mjs DATABASE_URL…
// It installs an outbox in each PostgreSQL or MySQL database, and rolls its messages back.
import mysql from "mysql2/promise";
import pg from "pg";
import { Outbox, fromMysql2, fromPg } from "posthaste-client";

const ROUNDS = 200;
const CALLS = 100;
const payload = { id: 7, state: "paid", total: "12.50", note: "x".repeat(450) };
const outbox = new Outbox();

/** @param {() => Promise<unknown>} call */
async function microseconds(call) {
  const start = performance.now();
  for (let count = 0; count < CALLS; count++) await call();
  return ((performance.now() - start) / CALLS) * 1000;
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
  const byClient = () => outbox.enqueue(adapt(), { eventType: "order.paid", payload, aggregate: ["order", 7] });
  await outbox.install(adapt());
  await connection.query("BEGIN");

  const rounds = [];
  while (rounds.length < ROUNDS) rounds.push([await microseconds(byHand), await microseconds(byClient)]);
  await connection.end();

  const baseline = median(rounds.map(([hand]) => hand));
  const ratio = median(rounds.map(([hand, client]) => client / hand));
  console.log(`${adapt().dialect}: ${baseline.toFixed(0)} µs by hand, ratio ${ratio.toFixed(2)}`);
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
