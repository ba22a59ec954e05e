// Gives every driver one interface, so that the conformance suite can run on all of them:
//
//   root          the pool or database, which is not a transaction
//   from          the adapter
//   transaction   runs a function on the driver's own transaction, and rolls back if it throws
//   sql           runs a statement of the application
import { createRequire } from "node:module";

import { PrismaBetterSqlite3 } from "@prisma/adapter-better-sqlite3";
import { PrismaMariaDb } from "@prisma/adapter-mariadb";
import { PrismaPg } from "@prisma/adapter-pg";
import Sqlite from "better-sqlite3";
import { drizzle as drizzleSqlite } from "drizzle-orm/better-sqlite3";
import { drizzle as drizzleLibsql } from "drizzle-orm/libsql";
import { drizzle as drizzleMysql } from "drizzle-orm/mysql2";
import { drizzle as drizzlePg } from "drizzle-orm/node-postgres";
import { drizzle as drizzlePostgresJs } from "drizzle-orm/postgres-js";
import createKnex from "knex";
import * as kysely from "kysely";
import * as oldKysely from "kysely-0.28.8";
import mysql from "mysql2";
import pg from "pg";
import postgres from "postgres";
import oldPostgres from "postgres-3.4";
import * as client from "posthaste-client";
import { DataSource } from "typeorm";

import { proxyFor } from "./request-scope.mjs";
import { KINDS, withDatabase } from "./support.mjs";

const MYSQL = ["mysql", "mariadb"];

async function explicitTransaction(execute, use) {
  await execute("BEGIN");
  try {
    const result = await use();
    await execute("COMMIT");
    return result;
  } catch (error) {
    await execute("ROLLBACK");
    throw error;
  }
}

function pooled(root, from, borrow) {
  return {
    root,
    from,
    async transaction(use) {
      const connection = await borrow();
      const done = explicitTransaction(
        (text) => connection.query(text),
        () => use(connection),
      );
      return done.finally(() => connection.release());
    },
    sql: (connection, text) => connection.query(text),
    close: () => root.end(),
  };
}

/** Before 8.21, a client does not report its transaction. */
class OldPgClient extends pg.Client {
  getTransactionStatus = undefined;
}

function openPg(db, options) {
  const pool = new pg.Pool({ connectionString: db.url, options: "-c timezone=America/Lima", ...options });
  return pooled(pool, client.fromPg, () => pool.connect());
}

function openMysql2(db) {
  const pool = mysql.createPool(db.url).promise();
  return pooled(pool, client.fromMysql2, () => pool.getConnection());
}

/** The callback API, with options that change how values are sent and returned. */
function openUnusualMysql2(db) {
  const options = { charset: "latin1", nestTables: true, namedPlaceholders: true, typeCast: false };
  const pool = mysql.createPool({ uri: db.url, ...options }).promise();
  pool.on("connection", (each) => each.query("SET time_zone = '-05:00', sql_mode = 'NO_BACKSLASH_ESCAPES'"));
  // Each access asks the handle, which can be a proxy.
  const callbackApi = (handle) => proxyFor(() => handle.connection ?? handle.pool);
  return pooled(
    pool,
    (handle) => client.fromMysql2(callbackApi(handle)),
    () => pool.getConnection(),
  );
}

function openBetterSqlite3(db, wrap = (database) => database, from = client.fromBetterSqlite3) {
  const database = new Sqlite(db.path).defaultSafeIntegers();
  const root = wrap(database);
  return {
    root,
    from,
    transaction: (use) =>
      explicitTransaction(
        (text) => database.exec(text),
        () => use(root),
      ),
    sql: (_, text) => database.exec(text),
    close: () => database.close(),
  };
}

function openPrisma(db, options) {
  const adapters = {
    postgres: () => new PrismaPg({ connectionString: db.url }),
    mysql: () => new PrismaMariaDb(`${db.url}?connectTimeout=120000&acquireTimeout=130000`, options),
    sqlite: () => new PrismaBetterSqlite3({ url: `file:${db.path}` }),
  };
  // ci/tools/clients/install generates these.
  const { PrismaClient } = createRequire(import.meta.url)(`prisma-for-${db.dialect}`);
  const prisma = new PrismaClient({ adapter: adapters[db.dialect]() });
  const root = options ? prisma.$extends({}) : prisma;
  return {
    root,
    from: client.fromPrisma,
    transaction: (use) => root.$transaction(use, { maxWait: 120_000, timeout: 600_000 }),
    sql: (tx, text) => tx.$executeRawUnsafe(text),
    close: () => root.$disconnect(),
  };
}

function drizzled(root) {
  return {
    root,
    from: client.fromDrizzle,
    transaction: (use) => root.transaction(use),
    sql: (tx, text) => tx.execute(text),
    close: () => root.$client.end(),
  };
}

function openDrizzle(db) {
  if (db.dialect === "sqlite") return openBetterSqlite3(db, drizzleSqlite, client.fromDrizzle);
  return drizzled(db.dialect === "mysql" ? drizzleMysql(db.url) : drizzlePg(db.url));
}

function openLibsql(db) {
  const root = drizzleLibsql(`file:${db.path}`);
  return { ...drizzled(root), sql: (tx, text) => tx.run(text), close: () => root.$client.close() };
}

function openKysely(db, library = kysely) {
  const { CamelCasePlugin, Kysely, MysqlDialect, PostgresDialect, SqliteDialect, sql } = library;
  const dialects = {
    postgres: () => new PostgresDialect({ pool: new pg.Pool({ connectionString: db.url }) }),
    mysql: () => new MysqlDialect({ pool: mysql.createPool(db.url) }),
    sqlite: () => new SqliteDialect({ database: new Sqlite(db.path) }),
  };
  const root = new Kysely({ dialect: dialects[db.dialect](), plugins: [new CamelCasePlugin()] });
  return {
    root,
    from: client.fromKysely,
    transaction: (use) => root.transaction().execute(use),
    sql: (trx, text) => sql.raw(text).execute(trx),
    close: () => root.destroy(),
  };
}

function openKnex(db) {
  const root = createKnex({
    client: { postgres: "pg", mysql: "mysql2", sqlite: "better-sqlite3" }[db.dialect],
    connection: db.dialect === "sqlite" ? { filename: db.path } : db.url,
    useNullAsDefault: true,
  });
  return {
    root,
    from: client.fromKnex,
    transaction: (use) => root.transaction(use),
    sql: (trx, text) => trx.raw(text),
    close: () => root.destroy(),
  };
}

async function openTypeOrm(db) {
  const options = db.kind === "sqlite" ? { type: "better-sqlite3", database: db.path } : { type: db.kind, url: db.url };
  const root = await new DataSource(options).initialize();
  return {
    root,
    from: client.fromTypeOrm,
    transaction: (use) => root.transaction(use),
    sql: (manager, text) => manager.query(text),
    close: () => root.destroy(),
  };
}

export const DRIVERS = {
  pg: [["postgres"], openPg],
  "pg without a status": [["postgres"], (db) => openPg(db, { Client: OldPgClient })],
  "pg in pipeline mode": [["postgres"], (db) => openPg(db, { pipeline: true })],
  mysql2: [MYSQL, openMysql2],
  "mysql2 with unusual options": [MYSQL, openUnusualMysql2],
  "better-sqlite3": [["sqlite"], openBetterSqlite3],
  Prisma: [KINDS, openPrisma],
  "Prisma with an extension and the text protocol": [MYSQL, (db) => openPrisma(db, { useTextProtocol: true })],
  Drizzle: [KINDS, openDrizzle],
  "Drizzle with Postgres.js": [["postgres"], (db) => drizzled(drizzlePostgresJs(postgres(db.url, { onnotice() {} })))],
  "Drizzle with Postgres.js 3.4": [
    ["postgres"],
    (db) => drizzled(drizzlePostgresJs(oldPostgres(db.url, { onnotice() {} }))),
  ],
  "Drizzle with libSQL": [["sqlite"], openLibsql],
  Kysely: [KINDS, openKysely],
  "Kysely 0.28.8": [KINDS, (db) => openKysely(db, oldKysely)],
  Knex: [KINDS, openKnex],
  TypeORM: [KINDS, openTypeOrm],
};

/** Runs a function with a driver on an empty database. */
export function withDriver(name, kind, use) {
  return withDatabase(kind, async (db) => {
    const driver = await DRIVERS[name][1](db);
    await use(driver, db).finally(driver.close);
  });
}
