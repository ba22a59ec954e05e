// Installing through each migration tool, and the names of an outbox's tables.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { Migrator } from "kysely/migration";
import { Inbox, Outbox, drizzleTablesFilter } from "posthaste-client";

import { render } from "../dist/install.js";
import { OutboxName } from "../dist/names.js";
import { withDriver } from "./drivers.mjs";
import { BRANCHES, DEFAULT_ADDITIONS, KINDS, RUNS_REPEATS, SERVERS, posthaste, run } from "./support.mjs";

const SIMILAR_TABLES = ["bank__branch", "outbox_notes", "outbox_p1", "outbox_to_a__branch_notes", "outbox_to_do_key"];

function testOn(kinds, title, check, driver = "Knex") {
  for (const kind of kinds) test(`${title} on ${kind}`, () => withDriver(driver, kind, check));
}

/** For each tool, functions that apply and revert a migration. */
const TOOLS = {
  Knex(knex, migration) {
    const migrationSource = {
      getMigrations: async () => ["1"],
      getMigrationName: String,
      getMigration: async () => migration,
    };
    return [() => knex.migrate.latest({ migrationSource }), () => knex.migrate.down({ migrationSource })];
  },
  Kysely(db, migration) {
    const migrator = new Migrator({ db, provider: { getMigrations: async () => ({ 1: migration }) } });
    const check = ({ error }) => assert.ifError(error);
    return [() => migrator.migrateUp().then(check), () => migrator.migrateDown().then(check)];
  },
  TypeORM(source, migration) {
    source.migrations.push({ name: "Outbox1700000000000", ...migration });
    return [() => source.runMigrations().then(() => source.synchronize()), () => source.undoLastMigration()];
  },
};

/** Each tool and each database once. */
const DISTINCT = { Knex: ["mysql"], Kysely: ["postgres"], TypeORM: ["mariadb", "sqlite"] };

for (const [tool, prepare] of Object.entries(TOOLS)) {
  async function check({ root, from }, db) {
    const outbox = new Outbox("events");
    const [up, down] = prepare(root, {
      up: (tx) => outbox.install(from(tx)),
      down: (tx) => outbox.uninstall(from(tx)),
    });

    await up();
    await db.assertComplete("events");
    await db.migrate("--table=events", BRANCHES);
    await down();
    assert.deepEqual(
      (await db.tables()).filter((table) => table.startsWith("events")),
      [],
    );
  }
  testOn(RUNS_REPEATS ? KINDS : DISTINCT[tool], `a migration of ${tool}`, check, tool);
}

test("the scripts are those that the binary prints", async () => {
  for (const kind of KINDS) {
    const dialect = kind.replace("mariadb", "mysql");
    const url = kind === "sqlite" ? "sqlite:unused.db" : `${kind}://root@127.0.0.1:1/unused`;

    for (const table of ["public_outbox", "My-Events", "x".repeat(47)]) {
      const name = kind === "postgres" ? `outbox.${table}` : table;
      for (const [action, options] of [
        ["install", []],
        ["uninstall", ["--uninstall"]],
      ]) {
        const printed = await posthaste([
          "migrate",
          "--print",
          "--portable",
          "--database-url",
          url,
          "--table",
          name,
          ...options,
        ]);
        assert.equal(render(action, new OutboxName(name).tableIn(dialect), kind), printed);
      }
    }
  }
});

testOn(KINDS, "an unsupported or used name changes nothing", async ({ root, from }, db) => {
  const install = async (name) => new Outbox(name).install(from(root));
  const names = ["x".repeat(48), "it's", "a b", "a--b", "é", "outbox_to_a__branch", "", "a?", "a\n"];
  if (db.dialect === "mysql") names.push("other.outbox");
  for (const name of names) await assert.rejects(install(name), /RangeError: outbox name/);

  await db.sql("CREATE TABLE mail_inbox (id integer, lane integer)");
  for (const name of ["mail", "mail_inbox"]) await assert.rejects(install(name), /mail_inbox. exists/);
  assert.deepEqual(await db.tables(), ["mail_inbox"]);
});

testOn(SERVERS, "an existing outbox stays intact, and gets its routine", async ({ root, from }, db) => {
  const script = await db.migrate("--lanes=8", "--print", "--portable", "--no-enqueue-function");
  await root.transaction(async (trx) => {
    for (const sql of script.split("\n\n")) await trx.raw(sql);
  });
  await db.cli(["enqueue", "--event-type=e"]);

  await new Outbox().install(from(root));
  await new Outbox().install(from(root));
  assert.deepEqual(await db.counts("outbox", "outbox_lane"), [1, 9]);
  await db.assertComplete();
});

testOn(KINDS, "a lean outbox and its branches get only relay-health", async ({ root, from }, db) => {
  await db.migrate("--lean", BRANCHES);
  const relayTables = (await db.tables()).filter((table) => table.endsWith("_relay"));
  assert.ok(relayTables.length > 1);
  for (const table of relayTables) await root.raw("ALTER TABLE ?? DROP COLUMN report", [table]);

  await new Outbox().install(from(root));
  assert.equal(await db.migrate("--check"), "up to date\n");
  const planned = await db.migrate("--dry-run", "--add", DEFAULT_ADDITIONS);
  assert.equal(planned.trimEnd().split("\n").length, 4 * relayTables.length);
});

testOn(["postgres"], "the schema comes from the name or the search path", async ({ transaction, from }, db) => {
  await transaction(async (trx) => {
    await new Outbox("billing.events").install(from(trx));
    await trx.raw("SET LOCAL search_path = billing, public");
    await new Outbox().install(from(trx));
  });
  await db.assertComplete("billing.events");
  await db.assertComplete("billing.outbox");
  assert.deepEqual(await db.tables(), []);
});

testOn(["postgres"], "only a full name uninstalls another schema's outbox", async ({ transaction, from }, db) => {
  await db.migrate();
  await db.sql("CREATE SCHEMA tenant");
  const uninstall = (name) =>
    transaction(async (trx) => {
      await trx.raw("SET LOCAL search_path = tenant, public");
      await new Outbox(name).uninstall(from(trx));
    });

  const warning = once(process, "warning");
  await uninstall("outbox");
  await db.assertComplete();
  assert.match(String(await warning), /public.outbox is outside the current schema/);

  await uninstall("public.outbox");
  assert.deepEqual(await db.tables(), []);
});

for (const name of ['It\'s "a" `b` $& %', "é".repeat(10) + "x".repeat(42)]) {
  testOn(
    ["postgres", "mysql", "sqlite"],
    `the names of ${name} match the binary's`,
    async ({ transaction, from }, db) => {
      const outbox = new Outbox(name);
      await db.migrate("--table", name, BRANCHES, ...(db.kind === "postgres" ? ["--partition=day"] : []));
      assert.deepEqual(
        (await db.tables()).filter((table) => !outbox.ownsTable(table)),
        [],
      );

      await transaction(async (trx) => {
        assert.ok(await outbox.enqueue(from(trx), { eventType: "e", idempotencyKey: "k" }));
        assert.ok(await new Inbox(name).firstTime(from(trx), "c", "k"));
      });
    },
  );
}

test("similar tables are not ours", () => {
  assert.deepEqual(
    SIMILAR_TABLES.filter((table) => new Outbox().ownsTable(table)),
    [],
  );

  const outbox = new Outbox("billing.events");
  assert.deepEqual(
    [undefined, "billing", "public"].map((schema) => outbox.ownsTable("events_key", schema)),
    [true, true, false],
  );
});

testOn(["sqlite"], "clear empties only the outbox's own branches", async ({ root, from }, db) => {
  for (const name of ["outbox", "outbox_to_eu"]) {
    await db.migrate("--table", name, "--add-branch=a");
    await db.sql(`INSERT INTO ${name}_to_a__branch (event_type) VALUES ('e')`);
  }
  await new Outbox().clear(from(root));
  assert.deepEqual(await db.counts("outbox_to_a__branch", "outbox_to_eu_to_a__branch"), [0, 1]);
});

/** Runs `drizzle-kit push --force` with a schema that has no tables. */
async function push(db, schema = "export {};") {
  const cwd = mkdtempSync(`${tmpdir()}/drizzle`);
  const dialect = db.kind.replace("postgres", "postgresql");
  const config = { dialect, schema: "schema.ts", dbCredentials: { url: db.path }, tablesFilter: drizzleTablesFilter() };
  writeFileSync(`${cwd}/drizzle.config.ts`, `export default ${JSON.stringify(config)};`);
  writeFileSync(`${cwd}/schema.ts`, schema);
  symlinkSync(fileURLToPath(new URL("../../node_modules", import.meta.url)), `${cwd}/node_modules`);

  return run("node_modules/.bin/drizzle-kit", ["push", "--force"], { cwd }).finally(() =>
    rmSync(cwd, { recursive: true }),
  );
}

testOn(["mysql", "sqlite"], "drizzle-kit push drops only the application's tables", async (_, db) => {
  await db.migrate(BRANCHES);
  const ours = await db.tables();
  for (const table of SIMILAR_TABLES) await db.sql(`CREATE TABLE ${table} (id integer)`);

  assert.match(await push(db), /Changes applied/);
  assert.deepEqual(await db.tables(), ours);
});

testOn(["postgres"], "drizzle-kit push leaves another schema and declared sequences alone", async (_, db) => {
  await db.sql("CREATE SCHEMA posthaste");
  await db.migrate("--table=posthaste.outbox", BRANCHES);
  await db.migrate("--partition=day", "--add-branch=audit");

  const schema = `
    import { pgSequence } from "drizzle-orm/pg-core";
    export const outbox = pgSequence("outbox_seq_seq");
    export const audit = pgSequence("outbox_to_audit__branch_seq_seq");`;
  assert.match(await push(db, schema), /No changes detected/);
});
