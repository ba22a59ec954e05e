// Creates one order per note, and enqueues its event in the same transaction.
import pg from "pg";
import { delaySeconds, idempotencyKey, notes, rollback, url } from "./options.mjs";

const client = new pg.Client(url);
await client.connect();
try {
  await client.query("CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY, note text NOT NULL)");
  await client.query("BEGIN");
  let isRepeated = false;
  for (const [index, note] of notes.entries()) {
    const [order] = (await client.query("INSERT INTO orders (note) VALUES ($1) RETURNING id, note", [note])).rows;
    const { rows } = await client.query(
      `SELECT outbox_enqueue(
         event_type => 'order.created', payload => $1, aggregate_type => 'order', aggregate_id => $2,
         content_type => 'application/json', idempotency_key => $3, delay => make_interval(secs => $4)) AS id`,
      [JSON.stringify(order), order.id, idempotencyKey(index), delaySeconds],
    );
    isRepeated = rows[0].id === null;
    if (isRepeated) break;
    console.log(rows[0].id);
  }
  if (isRepeated) console.error("repeated request: nothing was changed");
  await client.query(rollback || isRepeated ? "ROLLBACK" : "COMMIT");
} finally {
  await client.end();
}
