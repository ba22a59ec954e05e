import { sql, TransactionRollbackError } from "drizzle-orm";
import { int, mysqlTable, text } from "drizzle-orm/mysql-core";
import type { MySql2Database } from "drizzle-orm/mysql2";

export const orders = mysqlTable("orders", { id: int().autoincrement().primaryKey(), note: text().notNull() });

export async function createOrder(db: MySql2Database, note: string, requestId: string): Promise<number | null> {
  try {
    return await db.transaction(async (tx) => {
      const [{ id }] = await tx.insert(orders).values({ note }).$returningId();
      const [result] = await tx.execute(sql`CALL outbox_enqueue(
        'order.created', ${JSON.stringify({ note })}, 'order', ${id}, NULL, 'application/json', ${requestId}, NULL)`);
      // Drizzle's types do not describe the rows of a CALL.
      const [rows] = result as unknown as [{ id: string | null }[]];
      if (rows[0].id === null) tx.rollback(); // A repeated request
      return id;
    });
  } catch (error) {
    if (error instanceof TransactionRollbackError) return null;
    throw error;
  }
}
