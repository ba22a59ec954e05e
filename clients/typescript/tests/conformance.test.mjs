// What every adapter must do, on each database that its driver supports.
import assert from "node:assert/strict";
import { test } from "node:test";

import { Inbox, InvalidMessage, NoTransaction, Outbox, parseWebhook } from "posthaste-client";

import { BATCHES } from "./conformance/batches.mjs";
import { CONCURRENT_CALLS, DEADLOCKS } from "./conformance/concurrent-calls.mjs";
import { PROXIES } from "./conformance/proxies.mjs";
import { SCHEDULES } from "./conformance/schedules.mjs";
import { DRIVERS, withDriver } from "./drivers.mjs";
import {
  CASES,
  RUNS_REPEATS,
  SECRET,
  TABLES,
  assertDelivered,
  assertMatches,
  messageOf,
  rolledBack,
} from "./support.mjs";

const outbox = new Outbox();
const inbox = new Inbox();
const KEYED = { eventType: "e", idempotencyKey: "k" };

/** Each adapter and database, and each driver or database for which an adapter has its own guard or queue. */
const DISTINCT = {
  pg: ["postgres"],
  "pg without a status": ["postgres"],
  "mysql2 with unusual options": ["mysql"],
  "better-sqlite3": ["sqlite"],
  Prisma: ["postgres", "mariadb"],
  Drizzle: ["postgres", "mariadb"],
  "Drizzle with Postgres.js 3.4": ["postgres"],
  "Drizzle with libSQL": ["sqlite"],
  Kysely: ["mariadb"],
  "Kysely 0.28.8": ["postgres", "sqlite"],
  Knex: ["mariadb"],
  TypeORM: ["postgres", "sqlite"],
};

const SUITE = {
  async "a receiver gets the accepted cases"({ transaction, from }, db) {
    const ids = [];
    const uncommitted = await transaction(async (tx) => {
      for (const each of CASES.accepted) ids.push(await outbox.enqueue(from(tx), messageOf(each)));
      return outbox.enqueued(from(tx));
    });

    assert.deepEqual(
      uncommitted.map((message) => message.id),
      ids,
    );
    for (const [index, message] of uncommitted.entries()) assertMatches(message, CASES.accepted[index]);
    const requests = await db.webhooks();
    assertDelivered(
      requests.flatMap((request) => parseWebhook(...request, SECRET)),
      ids,
    );
  },

  async "the refused cases leave the transaction usable"({ transaction, from, sql }, db) {
    await transaction(async (tx) => {
      await sql(tx, "INSERT INTO orders VALUES (1)");
      for (const each of CASES.refused) {
        const name = each.error === "too_large" ? "PayloadTooLarge" : "InvalidMessage";
        const enqueue = async () => outbox.enqueue(from(tx), { ...KEYED, ...messageOf(each) });
        await assert.rejects(enqueue, { name, message: new RegExp(each.mentions) }, each.name);
      }
      await outbox.enqueue(from(tx), KEYED);
    });
    assert.deepEqual(await db.counts("orders", "outbox"), [1, 1]);
  },

  async "a rollback leaves nothing"({ transaction, from }, db) {
    await rolledBack(transaction, async (tx) => {
      await outbox.enqueue(from(tx), KEYED);
      await inbox.firstTime(from(tx), "invoicing", "k");
    });
    assert.deepEqual(await db.counts(...TABLES), [0, 0, 0]);
  },

  async "a repeated request commits no order without its event"({ transaction, from, sql }, db) {
    async function createOrder(tx) {
      await sql(tx, "INSERT INTO orders VALUES (1)");
      await outbox.enqueue(from(tx), KEYED);
    }
    await transaction(createOrder);
    await assert.rejects(transaction(createOrder), { name: "DuplicateKey", key: "k" });
    assert.deepEqual(await db.counts("orders", "outbox"), [1, 1]);
  },

  async "a repeated key leaves the transaction usable"({ transaction, from, sql }, db) {
    await transaction(async (tx) => {
      const enqueue = async () => outbox.enqueue(from(tx), KEYED);
      const outcomes = await Promise.allSettled([enqueue(), enqueue()]);
      assert.deepEqual(
        outcomes.flatMap((outcome) => outcome.reason?.name ?? []),
        ["DuplicateKey"],
      );
      await sql(tx, "INSERT INTO orders VALUES (1)");
    });
    assert.deepEqual(await db.counts("orders", "outbox"), [1, 1]);
  },

  async "a pool and an ended transaction are refused"({ root, transaction, from }, db) {
    await assert.rejects(async () => outbox.enqueue(from(root), KEYED), NoTransaction);
    await assert.rejects(async () => inbox.firstTime(from(root), "invoicing", "k"), NoTransaction);

    const ended = await transaction(async (tx) => from(tx));
    await assert.rejects(
      async () => outbox.enqueue(ended, KEYED),
      (error) => /transaction/i.test(error.cause ?? error),
    );
    assert.deepEqual(await db.counts(...TABLES), [0, 0, 0]);
  },

  async "a delay is counted from now"({ root, transaction, from }) {
    const delays = [3_600_000.5, 3660 * 86_400_000];
    const before = Date.now() - 1000;
    await transaction(async (tx) => {
      for (const delayMs of [-1, ...delays]) await outbox.enqueue(from(tx), { eventType: "e", delayMs });
    });

    const [due, ...delayed] = await outbox.enqueued(from(root));
    assert.equal(due.dueAt, null);
    for (const [index, delay] of delays.entries()) {
      const start = delayed[index].dueAt - delay;
      assert.ok(before < start && start < Date.now() + 1000);
    }
  },

  async "the inbox tells ids and consumers apart"({ transaction, from }, db) {
    const entries = [
      ["a", "k"],
      ["a", "K"],
      ["a", "k "],
      ["A", "k"],
      ["a", 7],
      ["é", "🦀'\\?"],
      ["a", "日".repeat(85)],
    ];
    const invalid = [
      ["", "k"],
      ["🦀".repeat(64), "k"],
      ["a", ""],
      ["a", "k".repeat(256)],
      ["a", undefined],
    ];
    for (const isNew of [true, false]) {
      await transaction(async (tx) => {
        for (const entry of invalid)
          await assert.rejects(async () => inbox.firstTime(from(tx), ...entry), InvalidMessage);
        for (const entry of entries) assert.equal(await inbox.firstTime(from(tx), ...entry), isNew);
      });
    }
    assert.deepEqual(await db.counts("outbox_inbox"), [entries.length]);
  },

  async "clear is part of the transaction"({ root, transaction, from }, db) {
    await transaction(async (tx) => {
      await outbox.enqueue(from(tx), KEYED);
      await inbox.firstTime(from(tx), "invoicing", "k");
    });
    await rolledBack(transaction, async (tx) => {
      await outbox.clear(from(tx));
      assert.deepEqual(await outbox.enqueued(from(tx)), []);
    });
    assert.deepEqual(await db.counts(...TABLES), [1, 1, 1]);

    await outbox.clear(from(root));
    assert.deepEqual(await db.counts(...TABLES), [0, 0, 0]);
  },

  async "another outbox is installed and uninstalled on a pool"({ root, transaction, from }, db) {
    const events = new Outbox("events");
    const before = await db.tables();
    if (from.name === "fromPrisma" && db.dialect === "mysql") {
      await assert.rejects(events.install(from(root)), /posthaste migrate/);
    } else {
      // This fills the pool, so that consecutive statements can get different connections.
      await Promise.all([outbox.enqueued(from(root)), outbox.enqueued(from(root))]);
      await events.install(from(root));
      await transaction(async (tx) => events.enqueue(from(tx), KEYED));
      assert.deepEqual(await db.counts("events"), [1]);
      await events.uninstall(from(root));
    }
    assert.deepEqual(await db.tables(), before);
  },
};

for (const [name, [kinds]] of Object.entries(DRIVERS)) {
  for (const kind of RUNS_REPEATS ? kinds : (DISTINCT[name] ?? [])) {
    test(`${name} on ${kind}`, (t) =>
      withDriver(name, kind, async (driver, db) => {
        await db.migrate();
        await db.sql("CREATE TABLE orders (id integer)");

        const detectsDeadlocks = kind === "mariadb" || (kind === "mysql" && !name.startsWith("Prisma"));
        const suite = {
          ...SUITE,
          ...BATCHES,
          ...SCHEDULES,
          ...CONCURRENT_CALLS,
          ...PROXIES,
          ...(detectsDeadlocks && DEADLOCKS),
        };
        for (const [behaviour, check] of Object.entries(suite)) {
          for (const table of ["orders", ...TABLES]) await driver.sql(driver.root, `DELETE FROM ${table}`);
          await t.test(behaviour, () => check({ ...driver, name }, db));
        }
      }));
  }
}
