export type { AsyncAdapter, SyncAdapter } from "./adapter.js";
export { fromBetterSqlite3 } from "./adapters/better-sqlite3.js";
export { fromDrizzle } from "./adapters/drizzle.js";
export { fromKnex } from "./adapters/knex.js";
export { fromKysely } from "./adapters/kysely.js";
export { fromMysql2 } from "./adapters/mysql2.js";
export { fromPg } from "./adapters/pg.js";
export { fromPrisma } from "./adapters/prisma.js";
export { fromTypeOrm } from "./adapters/typeorm.js";
export { drizzleTablesFilter } from "./drizzle-kit.js";
export {
  DuplicateKey,
  InvalidMessage,
  InvalidWebhook,
  NoTransaction,
  PayloadTooLarge,
  PosthasteError,
} from "./errors.js";
export { EnqueuedMessage, WebhookEvent } from "./event.js";
export { Inbox } from "./inbox.js";
export type { Message } from "./message.js";
export { Outbox, type OutboxOptions } from "./outbox.js";
export { parseWebhook, type WebhookOptions } from "./webhook.js";
