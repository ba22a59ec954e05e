// The programs of the TypeScript page, and its advice on transactions with each driver that it names.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { transformSync } from "esbuild";
import * as client from "posthaste-client";

import { withDriver } from "./drivers.mjs";

const { DuplicateKey, NoTransaction, Outbox, fromPrisma } = client;
const AsyncFunction = (async () => {}).constructor;

/** The directory with the README and the manual whose programs are tested. */
const PROGRAMS = process.env.POSTHASTE_TEST_PROGRAMS ?? join(import.meta.dirname, "../../..");

const outbox = new Outbox();
const readme = readFileSync(join(PROGRAMS, "README.md"), "utf8");
const page = readFileSync(join(PROGRAMS, "docs/typescript.md"), "utf8");
const [source] = page.match(/async function lend.*?^}/ms);
const lend = new Function("NoTransaction", `return ${transformSync(source, { loader: "ts" }).code}`)(NoTransaction);

for (const [name, kind] of [
  ["pg", "postgres"],
  ["mysql2", "mysql"],
  ["Drizzle", "postgres"],
  ["Drizzle", "mysql"],
  ["Drizzle with Postgres.js 3.4", "postgres"],
  ["Kysely 0.28.8", "postgres"],
  ["Kysely 0.28.8", "mysql"],
]) {
  test(`${name} on ${kind}: a revoked handle does not write in the next transaction`, () =>
    withDriver(name, kind, async (driver, db) => {
      await db.migrate();
      const transaction = (use) => driver.transaction((handle) => lend(handle, use));

      let adapters;
      const failing = transaction(async (handle) => {
        const early = driver.from(handle);
        adapters = [() => early, () => driver.from(handle)];
        throw new Error("out of stock");
      });
      await assert.rejects(failing, /out of stock/);

      await transaction(async (handle) => {
        for (const adapter of adapters) {
          await assert.rejects(async () => outbox.enqueue(adapter(), { eventType: "late" }), NoTransaction);
        }
        await outbox.enqueue(driver.from(handle), { eventType: "next" });
      });
      assert.deepEqual(await db.sql("SELECT event_type FROM outbox"), ["next"]);
    }));
}

function beginWithWrite(driver, use) {
  return driver.transaction(async (handle) => {
    await driver.sql(handle, "UPDATE orders SET id = id WHERE false");
    return use(handle);
  });
}

for (const [name, immediate] of Object.entries({
  "better-sqlite3": ({ root }, use) => root.transaction(use).immediate(root),
  Drizzle: ({ root }, use) => root.transaction(use, { behavior: "immediate" }),
  "Drizzle with libSQL": ({ root }, use) => root.transaction(use),
  Prisma: beginWithWrite,
  Kysely: beginWithWrite,
  Knex: beginWithWrite,
  TypeORM: beginWithWrite,
})) {
  test(`${name} on SQLite: the transaction holds the write lock from its start`, () =>
    withDriver(name, "sqlite", async (driver, db) => {
      await db.migrate();
      await db.sql("CREATE TABLE orders (id integer)");

      await immediate(driver, (handle) => {
        const other = spawnSync("sqlite3", ["-init", "/dev/null", db.path, "BEGIN IMMEDIATE"], { encoding: "utf8" });
        assert.match(other.stderr, /locked/);
        return outbox.enqueue(driver.from(handle), { eventType: "e" });
      });
      assert.deepEqual(await db.counts("outbox"), [1]);
    }));
}

/** Runs a page's only program that contains this text, with the names that it assumes. */
function execute(markdown, text, names) {
  const programs = [...markdown.matchAll(/```ts\n(.*?)```/gs)].filter(([, code]) => code.includes(text));
  assert.equal(programs.length, 1, text);

  const typescript = programs[0][1].replace(/^import (.*) from "posthaste-client";$/m, "const $1 = client;");
  const { code } = transformSync(typescript, { loader: "ts" });
  const scope = { client, DuplicateKey, fromPrisma, outbox, ...names };
  // In a block, the program can declare a name of the scope again.
  return new AsyncFunction(...Object.keys(scope), `{ ${code} }`)(...Object.values(scope));
}

/** Runs a function with an outbox, and a Prisma client that has the page's model. */
function withPrisma(use) {
  return withDriver("Prisma", "postgres", async (driver, db) => {
    await db.migrate();
    // The generated client has no models, and no test reads the orders.
    const order = { create: async () => ({ id: 7 }), update: async () => ({ id: 7 }) };
    const prisma = driver.root.$extends({ client: { order } });
    const $transaction = (run) => prisma.$transaction(run, { maxWait: 120_000, timeout: 600_000 });
    await use({ $transaction, root: prisma }, db);
  });
}

function eventTypes(db) {
  return db.sql("SELECT event_type FROM outbox ORDER BY seq");
}

test("the README's program enqueues", () =>
  withPrisma(async (prisma, db) => {
    await prisma.$transaction((tx) => execute(readme, "enqueue", { tx }));
    assert.deepEqual(await eventTypes(db), ["order.created"]);
  }));

test("the first program passes the test on the page", () =>
  withPrisma(async (prisma, db) => {
    const steps = [];
    await execute(page, "beforeEach", {
      assert,
      prisma: prisma.root,
      beforeEach: (step) => steps.push(step),
      test: (_, step) => steps.push(step),
      payOrder: () => execute(page, "tx.order.update", { prisma }),
    });

    for (const step of [...steps, ...steps]) await step();
    assert.deepEqual(await eventTypes(db), ["order.paid"]);
  }));

test("the program for batches and reminders withdraws its reminder", () =>
  withPrisma(async (prisma, db) => {
    const names = { orders: [{ id: 7 }, { id: 8 }], payBy: new Date(Date.now() + 86_400_000) };
    await prisma.$transaction((tx) => execute(page, "enqueueAll", { tx, ...names }));
    assert.deepEqual(await eventTypes(db), ["order.exported", "order.exported"]);
  }));

test("the program for repeated requests enqueues once", () =>
  withPrisma(async (prisma, db) => {
    const request = () => execute(page, "instanceof DuplicateKey", { prisma, requestId: "request" });
    await request();
    await request();
    assert.deepEqual(await eventTypes(db), ["order.created", "stock.reserved"]);
  }));

// A change to these lists needs an upgrade step in the changelog.
test("the names that the page shows only in prose exist", () => {
  const adapters = ["fromBetterSqlite3", "fromDrizzle", "fromKnex", "fromKysely", "fromMysql2", "fromTypeOrm"];
  for (const name of [...adapters, "drizzleTablesFilter", "InvalidMessage", "PayloadTooLarge"]) {
    assert.equal(typeof client[name], "function", name);
  }
  for (const name of ["install", "uninstall", "ownsTable"]) {
    assert.equal(typeof outbox[name], "function", name);
  }
});
