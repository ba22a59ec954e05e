import { sql, TransactionRollbackError } from "drizzle-orm";
import type { NodePgDatabase } from "drizzle-orm/node-postgres";
import { pgTable, serial, text } from "drizzle-orm/pg-core";

export const orders = pgTable("orders", { id: serial().primaryKey(), note: text().notNull() });

export async function createOrder(db: NodePgDatabase, note: string, requestId: string): Promise<number | null> {
  try {
    return await db.transaction(async (tx) => {
      const [{ id }] = await tx.insert(orders).values({ note }).returning();
      const { rows } = await tx.execute(sql`SELECT outbox_enqueue(
        'order.created', ${JSON.stringify({ note })}, 'order', ${id}, NULL, 'application/json', ${requestId}, NULL) AS id`);
      if (rows[0].id === null) tx.rollback(); // A repeated request
      return id;
    });
  } catch (error) {
    if (error instanceof TransactionRollbackError) return null;
    throw error;
  }
}
