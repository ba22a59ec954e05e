// The manual's advice on transactions, with each driver that it names.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { transformSync } from "esbuild";
import { NoTransaction, Outbox } from "posthaste-client";

import { withDriver } from "./drivers.mjs";

const outbox = new Outbox();
const page = readFileSync(new URL("../../../docs/typescript.md", import.meta.url), "utf8");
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
