// What the guards and batches cost, and what they do on unusual tables and connections.
import assert from "node:assert/strict";
import { test } from "node:test";

import { Inbox, NoTransaction, Outbox, fromPg } from "posthaste-client";

import { DRIVERS, withDriver } from "./drivers.mjs";
import { SERVERS, TABLES } from "./support.mjs";

const outbox = new Outbox();
const inbox = new Inbox();
const EVENT = { eventType: "e" };

for (const [name, kind] of [
  ["pg", "postgres"],
  ["mysql2", "mariadb"],
]) {
  test(`a call takes one round trip with ${name} on ${kind}`, (t) =>
    withDriver(name, kind, async ({ transaction, from }, db) => {
      await db.migrate();
      await transaction(async (connection) => {
        const { mock } = t.mock.method(connection, "query");
        await inbox.firstTime(from(connection), "invoicing", "k");
        await outbox.enqueue(from(connection), EVENT);
        assert.equal(mock.callCount(), 2);
      });
    }));
}

for (const kind of SERVERS) {
  const name = kind === "postgres" ? "pg" : "mysql2";

  test(`no statement runs in the connection's next transaction on ${kind}`, () =>
    withDriver(name, kind, async ({ transaction, from }, db) => {
      await db.migrate();
      // They take several statements on each server.
      const large = Array(kind === "postgres" ? 34 : 3).fill({ ...EVENT, payload: Buffer.alloc(1e6) });
      await transaction((connection) =>
        Promise.all([
          outbox.enqueueAll(from(connection), large),
          outbox.enqueue(from(connection), { ...EVENT, payload: [2n ** 70n] }),
          connection.query("ROLLBACK"),
          assert.rejects(outbox.enqueueAll(from(connection), large), NoTransaction),
          assert.rejects(inbox.firstTime(from(connection), "invoicing", "k"), NoTransaction),
          connection.query("BEGIN"),
        ]),
      );
      assert.deepEqual(await db.counts(...TABLES), [0, 0, 0]);
    }));

  test(`the printed grants are enough on ${kind}`, () =>
    withDriver(name, kind, async (_, db) => {
      const url = new URL(db.url);
      const user = url.pathname.slice(1);
      Object.assign(url, { username: user, password: "test", search: "allowPublicKeyRetrieval=true" });
      async function grant(role) {
        const script = await db.cli(["migrate", "--print", `--grant=${role}=${user}`]);
        for (const statement of script.trim().split("\n")) await db.sql(statement);
      }
      await db.migrate();
      await db.sql(`CREATE USER ${user} ${kind === "postgres" ? "PASSWORD" : "IDENTIFIED BY"} 'test'`);

      const { transaction, from, close } = DRIVERS[name][1]({ url: url.href });
      try {
        await grant("producer");
        const messages = [{ ...EVENT, payload: [2n ** 70n], idempotencyKey: "k", delayMs: 3_600_000 }];
        const [id] = await transaction((tx) => outbox.enqueueAll(from(tx), messages));
        await assert.rejects(
          transaction((tx) => outbox.enqueueAll(from(tx), messages)),
          { key: "k" },
        );
        await assert.rejects(
          transaction((tx) => outbox.withdraw(from(tx), id)),
          /denied/,
        );

        await grant("withdrawer");
        assert.ok(await transaction((tx) => outbox.withdraw(from(tx), id)));
        await grant("consumer");
        assert.ok(await transaction((tx) => inbox.firstTime(from(tx), "invoicing", "k")));
      } finally {
        await close();
        if (kind === "postgres") await db.sql(`DROP OWNED BY ${user}`);
        await db.sql(`DROP USER ${user}`);
      }
    }));
}

for (const name of ["Drizzle", "Drizzle with Postgres.js 3.4", "Kysely 0.28.8"]) {
  test(`a used transaction of ${name} cannot write in the next one`, () =>
    withDriver(name, "postgres", async ({ transaction, from }, db) => {
      await db.migrate();
      const ended = await transaction((tx) => outbox.enqueue(from(tx), EVENT).then(() => from(tx)));
      await transaction(async (tx) => {
        await outbox.enqueue(from(tx), EVENT);
        await assert.rejects(outbox.enqueue(ended, EVENT), NoTransaction);
      });
      assert.deepEqual(await db.counts("outbox"), [2]);
    }));
}

for (const kind of ["mysql", "mariadb"]) {
  test(`a batch suits the JSON layout without a sequence, and keeps LAST_INSERT_ID() on ${kind}`, () =>
    withDriver("mysql2", kind, async ({ transaction, from }, db) => {
      await db.cli(["migrate", "--payload=json"]);
      const messages = Array.from({ length: 300 }, (_, number) => ({
        ...EVENT,
        payload: [number, "🦀"],
        idempotencyKey: number,
      }));

      async function check(connection) {
        await outbox.clear(from(connection));
        await connection.query("DO LAST_INSERT_ID(77)");
        if (kind === "mysql") {
          await assert.rejects(
            outbox.enqueueAll(from(connection), [...messages, { ...EVENT, payload: [2n ** 70n] }]),
            /would round/,
          );
        }
        await outbox.enqueueAll(from(connection), [...messages, EVENT]);

        assert.deepEqual((await connection.query("SELECT LAST_INSERT_ID() AS id"))[0], [{ id: 77 }]);
        const stored = await outbox.enqueued(from(connection));
        assert.deepEqual(
          stored.map((message) => message.payload && message.json()),
          [...messages.map(({ payload }) => payload), null],
        );
      }
      await transaction(check);
      await db.sql("ALTER TABLE outbox DROP COLUMN seq");
      await transaction(check);
    }));

  test(`a withdrawal locks no other row or gap on ${kind}`, () =>
    withDriver("mysql2", kind, async ({ transaction, from }, db) => {
      await db.migrate();
      const ids = await transaction((tx) => outbox.enqueueAll(from(tx), [EVENT, { ...EVENT, delayMs: 3_600_000 }]));
      await transaction(async (tx) => {
        assert.deepEqual(await Promise.all(ids.map((id) => outbox.withdraw(from(tx), id))), [false, true]);
        await transaction((other) => outbox.enqueue(from(other), EVENT));
        assert.equal((await db.sql("SELECT payload FROM outbox FOR UPDATE SKIP LOCKED")).length, 2);
      });
    }));
}

test("the statement cache of TypeORM does not make a new key a duplicate", () =>
  withDriver("TypeORM", "sqlite", async ({ transaction, from }, db) => {
    await db.migrate();
    // Both calls record their key with the same statement, but insert their message with different ones.
    await transaction(async (tx) => {
      await outbox.enqueue(from(tx), { ...EVENT, idempotencyKey: "a" });
      await outbox.enqueue(from(tx), { ...EVENT, idempotencyKey: "b", dueAt: new Date() });
    });
    assert.deepEqual(await db.counts(...TABLES), [2, 2, 0]);
  }));

test("concurrent calls share a prepared statement of TypeORM", (t) =>
  withDriver("TypeORM", "sqlite", async ({ root, transaction, from }, db) => {
    await db.migrate();
    await transaction(async (tx) => {
      const { mock } = t.mock.method(root.driver.databaseConnection, "prepare");
      const enqueueMany = () => Promise.all(Array.from({ length: 150 }, () => outbox.enqueue(from(tx), EVENT)));
      await enqueueMany();
      mock.resetCalls();
      await enqueueMany();
      assert.equal(mock.callCount(), 0);
    });
  }));

test("an automatic mock of a pg client is not taken for a pool", async () => {
  const id = "0190f3a0-0000-7000-8000-000000000000";
  // As in jest-mock-extended, every other property is a function.
  const mock = new Proxy(
    { query: async () => ({ rows: [{ id }] }) },
    { get: (target, name) => target[name] ?? (() => undefined) },
  );
  assert.equal(await outbox.enqueue(fromPg(mock), EVENT), id);
});
