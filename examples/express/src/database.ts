import type { Pool, PoolClient } from "pg";
import { Outbox, fromPg } from "posthaste-client";

export const outbox = new Outbox();

/** Commits if the function returns, and rolls back if it throws. */
export async function transaction<T>(pool: Pool, use: (client: PoolClient) => Promise<T>): Promise<T> {
  const client = await pool.connect();
  try {
    await client.query("BEGIN");
    const result = await use(client);
    await client.query("COMMIT");
    return result;
  } catch (error) {
    await client.query("ROLLBACK");
    throw error;
  } finally {
    client.release();
  }
}

/** A real service does this in its migrations. */
export function createTables(pool: Pool): Promise<void> {
  return transaction(pool, async (client) => {
    await client.query("CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY, state text NOT NULL)");
    await client.query("CREATE TABLE IF NOT EXISTS invoices (id serial PRIMARY KEY, order_id integer NOT NULL)");
    await outbox.install(fromPg(client));
  });
}
