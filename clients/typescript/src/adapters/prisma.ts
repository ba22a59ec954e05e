import { type AsyncAdapter, dialectNamed, hasMethod, nativeSql } from "../adapter.js";
import { PosthasteError } from "../errors.js";
import { ONLY_MARIADB } from "../guard.js";
import { executeInTurn } from "../queue.js";

export interface PrismaTransaction {
  $queryRawUnsafe(sql: string, ...values: unknown[]): PromiseLike<unknown>;
  $executeRawUnsafe(sql: string, ...values: unknown[]): PromiseLike<number>;
}

const SCOPE = Symbol.for("prisma.client.transaction.scope_context");
/** The versions without nested transactions have this instead. */
const TRANSACTION_ID = Symbol.for("prisma.client.transaction.id");

/** Adapts the `tx` of `prisma.$transaction(async (tx) => …)`. */
export function fromPrisma(tx: PrismaTransaction): AsyncAdapter {
  if (!hasMethod(tx, "$queryRawUnsafe")) throw new TypeError("fromPrisma takes the client of a Prisma transaction");
  const dialect = dialectNamed((tx as { _activeProvider?: string })._activeProvider);

  return {
    dialect,
    advice: "pass the tx of prisma.$transaction(async (tx) => …)",
    // Prisma removes this method from the client of a transaction.
    inTransaction: () => !hasMethod(tx, "$connect"),

    async execute(statement) {
      const sql = nativeSql(statement, dialect);
      // Prisma starts a statement at `then`. `await` would call that later, and so reorder the statements.
      if (!statement.returnsRows)
        return tx.$executeRawUnsafe(sql, ...statement.values).then((affected) => ({ rows: [], affected }));

      const rows = (await tx.$queryRawUnsafe(sql, ...statement.values).then(undefined, explain)) as object[];
      // Prisma returns nothing if a concurrent statement has failed.
      if (!rows || !sql.startsWith("CALL")) return { rows };

      // The MariaDB adapter returns each result of a CALL as a row, with the actual rows as its values.
      return { rows: [Object.values(rows[0] ?? {}).flat()] };
    },

    // Prisma combines concurrent statements, and fails all of them if one fails.
    executeAll(statements) {
      return executeInTurn(this, statements, () => scopeOf(tx));
    },

    // Prisma refuses a statement after its own ROLLBACK, but does not know that a MySQL deadlock ends the transaction.
    guard: () => (dialect === "mysql" ? ONLY_MARIADB : undefined),

    async pin(use) {
      if (dialect !== "mysql") return use(this);
      throw new PosthasteError("Prisma cannot run the outbox's scripts on MySQL; use `posthaste migrate`");
    },
  };
}

/** Prefers a string, because a proxy may wrap an object anew at each access. */
function scopeOf(tx: object): unknown {
  const scope = Reflect.get(tx, SCOPE) as { scopeId?: string } | undefined;
  return scope?.scopeId ?? scope ?? Reflect.get(tx, TRANSACTION_ID) ?? tx;
}

function explain(cause: unknown): never {
  if (!String(cause).includes("row.map is not a function")) throw cause;
  throw new PosthasteError(
    "@prisma/adapter-mariadb cannot read the result of a CALL before version 7.4; roll back, and upgrade it",
    { cause },
  );
}
