// Keeps statements in order on TypeORM's SQLite drivers.
//
// With better-sqlite3, a statement that is in TypeORM's cache overtakes one that is not.

/** The driver for node-sqlite3 discards the rows of a statement that starts with INSERT. */
const PREFIX = "/* posthaste */ ";

let runningUncached = 0;
let uniqueStatements = 0;

/** Runs a statement that returns rows. `cache` is the query runner's private cache of statements. */
export async function queryInOrder<T>(sql: string, cache: unknown, query: (sql: string) => Promise<T>): Promise<T> {
  const mayUseCache = cache instanceof Map && runningUncached === 0;
  const text = mayUseCache ? PREFIX + sql : `/* posthaste ${++uniqueStatements} */ ${sql}`;
  if (mayUseCache && keep(cache, text)) return query(text);

  runningUncached++;
  try {
    return await query(text);
  } finally {
    runningUncached--;
  }
}

/** Makes a statement the last that the cache would evict. Returns whether it is there. */
function keep(cache: Map<string, unknown>, sql: string): boolean {
  const statement = cache.get(sql);
  if (!cache.delete(sql)) return false;

  cache.set(sql, statement);
  return true;
}
