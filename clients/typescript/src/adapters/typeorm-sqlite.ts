// Keeps statements in order on TypeORM's driver for better-sqlite3.
//
// A statement that is in TypeORM's cache overtakes one that is not. Each of ours is therefore cached before it starts.

import type { BetterSqlite3Database } from "./better-sqlite3.js";

/** The private state of that driver's query runner. */
export interface StatementCache {
  stmtCache?: unknown;
  cacheSize?: number;
}

/** Makes a statement the last that the cache would evict. */
export function cacheStatement({ stmtCache, cacheSize }: StatementCache, database: unknown, sql: string): void {
  if (!(stmtCache instanceof Map) || cacheSize === 0) return;

  try {
    const statement: unknown = stmtCache.get(sql) ?? (database as BetterSqlite3Database).prepare(sql);
    stmtCache.delete(sql);
    stmtCache.set(sql, statement);
  } catch {
    // TypeORM prepares the statement again, and reports the error with its own type.
  }
}
