import assert from "node:assert/strict";

import mysql from "mysql2/promise";
import { Inbox, NoTransaction, Outbox } from "posthaste-client";

import { TABLES, rolledBack } from "../support.mjs";

const outbox = new Outbox();
const inbox = new Inbox();
const LINES = [0, 1, 2, 3, 4];

/** Each kind of write. One message has a number that needs the check of MySQL's layout. */
function writes(reminder) {
  return [
    (tx) => outbox.enqueue(tx, { eventType: "e" }),
    (tx, line) => outbox.enqueue(tx, { eventType: "e", idempotencyKey: `a${line}`, payload: [2n ** 70n] }),
    (tx, line) => outbox.enqueueAll(tx, [{ eventType: "e", idempotencyKey: `b${line}` }, { eventType: "e" }]),
    (tx, line) => inbox.firstTime(tx, "invoicing", line).then?.(assert.ok),
    (tx) => outbox.withdraw(tx, reminder),
  ];
}

function scheduleReminder({ transaction, from }) {
  return transaction(async (tx) => outbox.enqueue(from(tx), { eventType: "reminder", delayMs: 3_600_000 }));
}

export const CONCURRENT_CALLS = {
  async "no write commits after a sibling has caused a rollback"(driver, db) {
    const { transaction, from, sql, name } = driver;
    for (const write of writes(await scheduleReminder(driver))) {
      const errors = [];
      async function handle(tx, line) {
        await sql(tx, "INSERT INTO orders VALUES (1)");
        if (line === 0) throw new Error("roll back");
        try {
          await write(from(tx), line);
        } catch (error) {
          errors.push(error);
        }
      }

      let calls;
      await rolledBack(transaction, (tx) => Promise.all((calls = LINES.map((line) => handle(tx, line)))));
      // This version never settles a statement that it has queued behind its ROLLBACK.
      if (!name.endsWith("Postgres.js 3.4")) await Promise.allSettled(calls);

      assert.deepEqual(await db.counts(...TABLES), [1, 0, 0], String(write));
      for (const error of errors)
        assert.match(
          String(error.cause ?? error),
          /NoTransaction|transaction (is|has|query|API|back)|TRANSACTION_|released/i,
        );
    }
  },

  async "no write commits at any moment of a rollback"({ transaction, from, name }, db) {
    async function enqueueAfter(tx, ticks) {
      for (let tick = 0; tick < ticks; tick++) await Promise.resolve();
      await outbox.enqueue(from(tx), { eventType: "e", idempotencyKey: ticks });
    }

    let calls;
    await rolledBack(transaction, (tx) => {
      calls = Promise.allSettled(Array.from({ length: 40 }, (_, ticks) => enqueueAfter(tx, ticks)));
    });
    if (!name.endsWith("Postgres.js 3.4")) await calls;
    assert.deepEqual(await db.counts(...TABLES), [0, 0, 0]);
  },

  async "concurrent calls keep their order"({ root, transaction, from }) {
    const ids = await transaction((tx) =>
      Promise.all(
        LINES.flatMap((line) =>
          writes()
            .slice(0, 3)
            .map((write) => write(from(tx), line)),
        ),
      ),
    );
    const stored = await outbox.enqueued(from(root));
    assert.deepEqual(
      stored.map(({ id }) => id),
      ids.flat(),
    );
  },

  async "a later call does not overtake running ones"({ root, transaction, from }) {
    const ids = await transaction(async (tx) => {
      const calls = [];
      while (calls.length < 30) {
        calls.push(...LINES.map(() => outbox.enqueue(from(tx), { eventType: "e" })));
        await new Promise(setImmediate);
      }
      return Promise.all(calls);
    });
    const stored = await outbox.enqueued(from(root));
    assert.deepEqual(
      stored.map(({ id }) => id),
      ids,
    );
  },

  async "calls before the commit are committed without being awaited"({ transaction, from }, db) {
    // Prisma commits without waiting for the statements that it has queued.
    const count = from.name === "fromPrisma" ? 1 : 4;
    let calls;
    await transaction(async (tx) => {
      calls = Promise.all(
        writes()
          .slice(0, count)
          .map((write) => write(from(tx), 1)),
      );
      // These start a statement a moment after the call, and refuse it if the callback has returned.
      if (["fromPrisma", "fromKnex"].includes(from.name)) await new Promise(setImmediate);
    });
    await calls;
    assert.deepEqual(await db.counts(...TABLES), count === 1 ? [1, 0, 0] : [4, 2, 1]);
  },
};

export const DEADLOCKS = {
  async "no write commits after a deadlock"(driver, db) {
    const { transaction, from, sql } = driver;
    const reminder = await scheduleReminder(driver);
    const lock = (id) => `UPDATE locks SET count = count + 1 WHERE id = ${id}`;
    const other = await mysql.createConnection({ uri: db.url, multipleStatements: true, connectTimeout: 120_000 });
    await other.query("CREATE TABLE locks (id int PRIMARY KEY, count int); INSERT INTO locks VALUES (1, 0), (2, 0)");
    // The server ends the transaction that has written less.
    await other.query(`BEGIN; ${lock(2)}; INSERT INTO orders VALUES ${Array(50).fill("(1)")}`);

    await rolledBack(transaction, async (tx) => {
      await sql(tx, lock(1));
      await Promise.all([other.query(lock(1)), assert.rejects(async () => sql(tx, lock(2)))]);
      for (const write of writes(reminder)) await assert.rejects(write(from(tx), 1), NoTransaction);
    }).finally(() => other.end());

    assert.deepEqual(await db.counts(...TABLES), [1, 0, 0]);
  },
};
