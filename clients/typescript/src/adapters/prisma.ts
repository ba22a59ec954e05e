import { type AsyncAdapter, dialectNamed, hasMethod, nativeSql } from "../adapter.js";
import { PosthasteError } from "../errors.js";

export interface PrismaTransaction {
  $queryRawUnsafe(sql: string, ...values: unknown[]): PromiseLike<unknown>;
  $executeRawUnsafe(sql: string, ...values: unknown[]): PromiseLike<number>;
}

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
      if (!statement.returnsRows) return { rows: [], affected: await tx.$executeRawUnsafe(sql, ...statement.values) };

      const rows = (await tx.$queryRawUnsafe(sql, ...statement.values).then(undefined, explain)) as object[];
      if (!sql.startsWith("CALL")) return { rows };

      // The MariaDB adapter returns each result of a CALL as a row, with the actual rows as its values.
      return { rows: [Object.values(rows[0] ?? {}).flat()] };
    },

    async pin(use) {
      if (dialect !== "mysql") return use(this);
      throw new PosthasteError("Prisma cannot run the outbox's scripts on MySQL; use `posthaste migrate`");
    },
  };
}

function explain(cause: unknown): never {
  if (!String(cause).includes("row.map is not a function")) throw cause;
  throw new PosthasteError(
    "@prisma/adapter-mariadb cannot read the result of a CALL before version 7.4; roll back, and upgrade it",
    { cause },
  );
}
