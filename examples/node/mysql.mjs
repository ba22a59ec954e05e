// Creates one order per note, and enqueues its event in the same transaction.
import mysql from "mysql2/promise";
import { delaySeconds, idempotencyKey, notes, rollback, url } from "./options.mjs";

const connection = await mysql.createConnection(url);
try {
  await connection.query("CREATE TABLE IF NOT EXISTS orders (id SERIAL, note TEXT NOT NULL) CHARSET utf8mb4");
  await connection.beginTransaction();
  let isRepeated = false;
  for (const [index, note] of notes.entries()) {
    /** @type {[mysql.ResultSetHeader, unknown]} */
    const [{ insertId: id }] = await connection.execute("INSERT INTO orders (note) VALUES (?)", [note]);
    /** @type {[mysql.RowDataPacket[][], unknown]} */
    const [[rows]] = await connection.execute(
      "CALL outbox_enqueue('order.created', ?, 'order', ?, NULL, 'application/json', ?, ?)",
      [JSON.stringify({ id, note }), String(id), idempotencyKey(index), delaySeconds],
    );
    isRepeated = rows[0].id === null;
    if (isRepeated) break;
    console.log(rows[0].id);
  }
  if (isRepeated) console.error("repeated request: nothing was changed");
  await (rollback || isRepeated ? connection.rollback() : connection.commit());
} finally {
  await connection.end();
}
