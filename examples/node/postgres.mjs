// Creates one order per note, and enqueues its event in the same transaction.
import pg from "pg";
import { delaySeconds, notes, rollback, url } from "./options.mjs";

const client = new pg.Client(url);
await client.connect();
try {
  await client.query("CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY, note text NOT NULL)");
  await client.query("BEGIN");
  for (const note of notes) {
    const [order] = (await client.query("INSERT INTO orders (note) VALUES ($1) RETURNING id, note", [note])).rows;
    const { rows } = await client.query(
      `SELECT outbox_enqueue(
         event_type => 'order.created', payload => $1, aggregate_type => 'order', aggregate_id => $2,
         content_type => 'application/json', delay => make_interval(secs => $3)) AS id`,
      [JSON.stringify(order), order.id, delaySeconds],
    );
    console.log(rows[0].id);
  }
  await client.query(rollback ? "ROLLBACK" : "COMMIT");
} finally {
  await client.end();
}
