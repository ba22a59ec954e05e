// The adapters' types are structural. Compiling this file checks them against the drivers' own types.
import type Sqlite from "better-sqlite3";
import type { BetterSQLite3Database } from "drizzle-orm/better-sqlite3";
import type { MySql2Database } from "drizzle-orm/mysql2";
import type { NodePgDatabase } from "drizzle-orm/node-postgres";
import type { Request as ExpressRequest } from "express";
import type { Knex } from "knex";
import type { ControlledTransaction, Kysely, Transaction } from "kysely";
import type mysql from "mysql2";
import type mysqlPromise from "mysql2/promise";
import type pg from "pg";
import * as client from "posthaste-client";
import type { PrismaClient } from "prisma-for-postgres";
import type { DataSource, EntityManager, QueryRunner } from "typeorm";

declare function given<T>(): T;
type Tables = { orders: { id: number } };

const outbox = new client.Outbox();
const message: client.Message = { eventType: "order.paid", payload: { id: 7 }, aggregate: ["order", 7] };

export const asynchronous: Promise<string>[] = [
  outbox.enqueue(client.fromPg(given<pg.Client | pg.PoolClient | pg.Pool>()), message),
  outbox.enqueue(
    client.fromMysql2(given<mysql.Connection | mysqlPromise.PoolConnection | mysqlPromise.Pool>()),
    message,
  ),
  outbox.enqueue(client.fromKnex(given<Knex | Knex.Transaction>()), message),
  outbox.enqueue(
    client.fromKysely(given<Kysely<unknown> | Transaction<Tables> | ControlledTransaction<Tables>>()),
    message,
  ),
  outbox.enqueue(client.fromTypeOrm(given<DataSource | EntityManager | QueryRunner>()), message),
  given<PrismaClient>().$transaction((tx) => outbox.enqueue(client.fromPrisma(tx), message)),
  given<NodePgDatabase>().transaction((tx) => outbox.enqueue(client.fromDrizzle(tx), message)),
  given<MySql2Database>().transaction((tx) => outbox.enqueue(client.fromDrizzle(tx), message)),
];

export const synchronous: string[] = [
  outbox.enqueue(client.fromBetterSqlite3(given<Sqlite.Database>()), message),
  given<BetterSQLite3Database>().transaction((tx) => outbox.enqueue(client.fromDrizzle(tx), message)),
];

client.parseWebhook(given<Buffer>(), given<ExpressRequest>().headers, "secret");
client.parseWebhook(await given<Request>().arrayBuffer(), given<Request>().headers, ["old", "new"]);

// @ts-expect-error A transaction needs its adapter.
outbox.enqueue(given<pg.Client>(), message);
