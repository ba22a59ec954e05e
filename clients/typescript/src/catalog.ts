// Finds out which objects exist in an outbox's schema.

import { BRANCH_SUFFIX, Table } from "./names.js";
import { type Script, query } from "./script.js";

const COLUMNS = {
  postgres: "SELECT attname::text FROM pg_attribute WHERE attrelid = to_regclass(?::text)",
  mysql: "SELECT COLUMN_NAME FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME = ?",
  sqlite: "SELECT name FROM pragma_table_info(?)",
};
const ROUTINES = {
  postgres:
    "SELECT proname::text FROM pg_proc WHERE pronamespace = (SELECT oid FROM pg_namespace WHERE nspname = ?::text)",
  mysql: "SELECT ROUTINE_NAME FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA = DATABASE()",
};

export function listTables(table: Table): Script<string[]> {
  switch (table.dialect) {
    case "postgres":
      return names(
        `SELECT relname::text FROM pg_class WHERE relkind IN ('r', 'p')
          AND relnamespace = (SELECT relnamespace FROM pg_class WHERE oid = to_regclass(?::text))`,
        [table.sql("inbox")],
      );
    case "mysql":
      return names(table.schema === null ? "SHOW TABLES" : `SHOW TABLES FROM ${table.quote(table.schema)}`);
    case "sqlite":
      return names("SELECT name FROM sqlite_master WHERE type = 'table'");
  }
}

/** The outbox's branches, without those of another outbox that has a name such as `outbox_to_eu`. */
export function ownBranches(table: Table, existing: string[]): string[] {
  const others = existing
    .filter((name) => name.startsWith(`${table.name}_to_`) && !name.endsWith(BRANCH_SUFFIX))
    .map((name) => new Table(table.dialect, table.schema, name))
    .filter((other) => existing.includes(other.derived("lane")));
  return existing.filter((name) => table.hasBranch(name) && !others.some((other) => other.hasBranch(name)));
}

/** The columns of a table beside the outbox. The list is empty if there is no such table. */
export function listColumns(table: Table, name: string): Script<string[]> {
  return names(COLUMNS[table.dialect], [table.dialect === "postgres" ? table.qualify(name) : name]);
}

export function* hasRoutine(table: Table): Script<boolean> {
  if (table.dialect === "sqlite") return false;
  const routines = yield* names(ROUTINES[table.dialect], table.dialect === "postgres" ? [table.schema] : []);
  return routines.includes(table.derived("enqueue"));
}

function* names(sql: string, values: (string | null)[] = []): Script<string[]> {
  const rows = yield* query(sql, values);
  return rows.map(([name]) => String(name));
}
