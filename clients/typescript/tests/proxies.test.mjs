// The state that single adapters keep, when a proxy stands for several transactions.
import assert from "node:assert/strict";
import { test } from "node:test";

import Sqlite from "better-sqlite3";
import { drizzle as drizzleSqlite } from "drizzle-orm/better-sqlite3";
import { drizzle as drizzlePg } from "drizzle-orm/node-postgres";
import pg from "pg";
import { NoTransaction, Outbox, fromBetterSqlite3, fromDrizzle, fromMysql2 } from "posthaste-client";

import { withDriver } from "./drivers.mjs";
import { RequestScope, proxyFor } from "./request-scope.mjs";
import { rolledBack, withDatabase } from "./support.mjs";

const outbox = new Outbox();
const EVENT = { eventType: "e" };
const KEYED = { eventType: "e", idempotencyKey: "k" };

test("a request of Prisma does not wait for one that it blocks", () =>
  withDriver("Prisma", "postgres", async ({ root, transaction, from, sql }, db) => {
    await db.migrate();
    const scope = new RequestScope(root);
    const enqueue = (tx, message) => scope.run(tx, () => outbox.enqueue(from(scope.proxy), message));

    await transaction(async (repeated) => {
      await sql(repeated, "SET LOCAL lock_timeout = '60s'");
      let refusal;
      await transaction(async (first) => {
        await enqueue(first, KEYED);
        refusal = assert.rejects(enqueue(repeated, KEYED), { name: "DuplicateKey" });
        await new Promise(setImmediate);
        await enqueue(first, EVENT);
      });
      await refusal;
    });
    assert.deepEqual(await db.counts("outbox"), [2]);
  }));

test("a waiting call does not follow its proxy into another transaction", () =>
  withDriver("Prisma", "mariadb", async ({ root, transaction, from }, db) => {
    await db.migrate();
    const scope = new RequestScope(root);
    async function enqueueBefore(next) {
      const call = outbox.enqueueAll(from(scope.proxy), [EVENT, EVENT]);
      scope.replace(next);
      await assert.rejects(call, NoTransaction);
    }

    await transaction((next) => rolledBack(transaction, (tx) => scope.run(tx, () => enqueueBefore(next))));
    assert.deepEqual(await db.counts("outbox"), [0]);
  }));

test("an adapter follows a proxy with the callback API of mysql2", () =>
  withDriver("mysql2", "mariadb", async ({ root, transaction }, db) => {
    await db.migrate();
    const scope = new RequestScope(root.pool);

    await transaction(async (first) => {
      const adapter = scope.run(first.connection, () => fromMysql2(scope.proxy));
      await rolledBack(transaction, (second) => scope.run(second.connection, () => outbox.enqueue(adapter, EVENT)));
    });
    assert.deepEqual(await db.counts("outbox"), [0]);
  }));

test("Drizzle tells the transactions of an unpooled client apart", () =>
  withDatabase("postgres", async (db) => {
    await db.migrate();
    const client = new pg.Client(db.url);
    await client.connect();
    const root = drizzlePg(client);
    const scope = new RequestScope(root);
    const enqueue = (tx) => scope.run(tx, () => outbox.enqueue(fromDrizzle(scope.proxy), EVENT));

    try {
      await root.transaction(enqueue);
      await root.transaction(enqueue);
    } finally {
      await client.end();
    }
    assert.deepEqual(await db.counts("outbox"), [2]);
  }));

for (const [from, wrap] of [
  [fromBetterSqlite3, (database) => database],
  [fromDrizzle, drizzleSqlite],
]) {
  test(`${from.name} follows a proxy to another SQLite database`, () => {
    const tenants = [new Sqlite(":memory:"), new Sqlite(":memory:")];
    const scope = new RequestScope(wrap(tenants[0]));
    const adapter = from(scope.proxy);

    for (const database of tenants) {
      outbox.install(fromBetterSqlite3(database));
      const enqueue = database.transaction(() => outbox.enqueue(adapter, EVENT));
      scope.run(wrap(database), enqueue);
      assert.equal(outbox.enqueued(fromBetterSqlite3(database)).length, 1);
    }
  });
}

const SQLITE_HANDLES = {
  "a proxy that binds methods": proxyFor,
  "a proxy without a target": (current) => new Proxy({}, { get: (_, name) => current()[name] }),
  "a wrapper": (current) => ({ inTransaction: true, prepare: (sql) => current().prepare(sql) }),
};

for (const [name, createHandle] of Object.entries(SQLITE_HANDLES)) {
  test(`${name} prepares the INSERT once for each SQLite database`, (t) => {
    const tenants = [new Sqlite(":memory:"), new Sqlite(":memory:")];
    for (const database of tenants) outbox.install(fromBetterSqlite3(database));
    let current = tenants[0];
    const handle = createHandle(() => current);

    const { mock } = t.mock.method(Sqlite.prototype, "prepare");
    for (current of [...tenants, ...tenants]) {
      current.transaction(() => outbox.enqueue(fromBetterSqlite3(handle), EVENT))();
    }

    assert.equal(mock.calls.filter((call) => call.arguments[0].startsWith("INSERT")).length, 2);
    for (const database of tenants) assert.equal(outbox.enqueued(fromBetterSqlite3(database)).length, 2);
  });
}

/** Wraps each object that it returns anew. */
function deepProxy(object) {
  function get(target, name) {
    const value = target[name];
    if (typeof value === "function") return value.bind(target);
    return typeof value === "object" && value !== null ? deepProxy(value) : value;
  }
  return new Proxy(object, { get });
}

test("a proxy of Prisma can wrap each object that it returns", () =>
  withDriver("Prisma", "sqlite", async ({ transaction, from }, db) => {
    await db.migrate();
    await transaction((tx) => outbox.enqueue(from(deepProxy(tx)), EVENT));
    assert.deepEqual(await db.counts("outbox"), [1]);
  }));

test("a proxy of pg that wraps each object does not accumulate listeners", () =>
  withDriver("pg", "postgres", async ({ root, transaction, from }) => {
    await outbox.install(from(root));
    await transaction(async (client) => {
      await outbox.enqueue(from(deepProxy(client)), EVENT);
      const listeners = client.connection.listenerCount("readyForQuery");
      await outbox.enqueue(from(deepProxy(client)), EVENT);
      assert.equal(client.connection.listenerCount("readyForQuery"), listeners);
    });
  }));

test("a wrapper's prepare decides which SQLite database gets the event", () => {
  const tenants = [new Sqlite(":memory:"), new Sqlite(":memory:")];
  let current;
  const handle = { inTransaction: true, prepare: (sql) => current.prepare(sql), exec: (sql) => tenants[0].exec(sql) };

  for (current of tenants) {
    outbox.install(fromBetterSqlite3(current));
    current.transaction(() => outbox.enqueue(fromBetterSqlite3(handle), EVENT))();
    assert.equal(outbox.enqueued(fromBetterSqlite3(current)).length, 1);
  }
});

for (const [name, createHandle] of Object.entries({ "no proxy": (current) => current(), ...SQLITE_HANDLES })) {
  test(`a SQLite double and a verbose logger see only the INSERT, with ${name}`, () => {
    const seen = [];
    const database = new Sqlite(":memory:", { verbose: (sql) => seen.push(sql) });
    const double = {
      inTransaction: true,
      prepare(sql) {
        seen.push(sql);
        return { all: (values) => database.prepare(sql).all(values) };
      },
    };
    outbox.install(fromBetterSqlite3(database));
    database.exec("BEGIN");
    seen.length = 0;

    for (const target of [database, double]) {
      const adapter = fromBetterSqlite3(createHandle(() => target));
      outbox.enqueue(adapter, EVENT);
      outbox.enqueue(adapter, EVENT);
    }
    assert.deepEqual(new Set(seen.map((sql) => sql.split(" ")[0])), new Set(["INSERT"]));
  });
}
