// Installs and uninstalls an outbox with the scripts that `posthaste migrate --print --portable` generates.

import { hasRoutine, listColumns, listTables, ownBranches } from "./catalog.js";
import { PosthasteError } from "./errors.js";
import { SCRIPTS } from "./generated/sql.js";
import { BRANCH_SUFFIX, Table, invalidName } from "./names.js";
import { type Script, change, query } from "./script.js";

type Server = keyof typeof SCRIPTS;

// With these limits, no name in the scripts needs to be escaped, and only that of one index to be shortened.
const MAX_TABLE_CHARACTERS = 47;
const MAX_CHANNEL_CHARACTERS = 63;
const PLAIN_NAME = /^\w+([-.]\w+)*$/;

/** For the suffix of each of our tables, a column that an application's table of the same name is unlikely to have. */
const OWN_COLUMNS = {
  _migrations: ["applied_at"],
  "": ["lane", "status_at"],
  _lane: ["leased_until"],
  _relay: ["leased_until"],
  _destination: ["paused_at"],
  _key: ["key", "idempotency_key"],
  _inbox: ["seen_at"],
};

const REPORT_TYPES = { postgres: "text", mysql: "MEDIUMBLOB NULL", sqlite: "TEXT" };

export function* install(named: Table): Script<void> {
  const [table, server] = yield* locate(named);
  const statements = split(render("install", table, server));
  const existing = yield* existingTables(table);

  if (table.dialect === "postgres" && !existing.has(table.name)) yield* createSchema(table);

  // The routine is installed last. Without it, the script continues an interrupted installation.
  const isComplete = existing.has(table.name) && (yield* hasRoutine(table));
  if (!isComplete) {
    for (const sql of statements) {
      if (isNeeded(sql, table, existing)) yield* change(sql);
    }
  }

  if (existing.has(table.name)) yield* addRelayHealth(table);
}

/** Whether to run a statement of the install script, given the tables that existed before it. */
function isNeeded(sql: string, table: Table, existing: Set<string>): boolean {
  // The lanes are created before the table of relays, and their number may differ from the script's.
  if (sql.startsWith(`INSERT IGNORE INTO ${table.sql("lane")}`)) return !existing.has(table.derived("relay"));
  // SQLite's script cannot skip the search indexes of an existing outbox, so its first statement refuses one.
  if (sql.startsWith(`CREATE INDEX IF NOT EXISTS main."${table.name}_by_`)) return !existing.has(table.derived("lane"));
  return !sql.includes("this script is for a new outbox");
}

/** Adds the column for the relays' reports to the outbox and its branches, where it is missing. */
function* addRelayHealth(outbox: Table): Script<void> {
  const branches = ownBranches(outbox, yield* listTables(outbox));
  for (const name of [outbox.name, ...branches]) {
    const table = new Table(outbox.dialect, outbox.schema, name);
    const columns = yield* listColumns(table, table.derived("relay"));
    if (columns.includes("leased_until") && !columns.includes("report")) {
      yield* change(`ALTER TABLE ${table.sql("relay")} ADD COLUMN report ${REPORT_TYPES[table.dialect]}`);
    }
  }
}

export function* uninstall(named: Table): Script<void> {
  const [table, server] = yield* locate(named);
  if (named.dialect === "postgres" && named.schema === null && !(yield* isInCurrentSchema(table))) {
    const name = `${table.schema}.${table.name}`;
    const text = `the outbox ${name} is outside the current schema, and was not uninstalled; name it in full to drop it`;
    process.emitWarning(text, "PosthasteWarning");
    return;
  }

  let statements = split(render("uninstall", table, server));
  if (table.dialect === "sqlite") {
    const existing = yield* listTables(table);
    statements = nameBranches(statements, table.name, ownBranches(table, existing));
  }

  for (const sql of statements) yield* sql.startsWith("SELECT") ? query(sql) : change(sql);
}

/** An outbox that comes later in the search path may be shared, as by the tenants of an application. */
function* isInCurrentSchema({ schema }: Table): Script<boolean> {
  const rows = yield* query("SELECT current_schema()::text");
  return rows[0]?.[0] === schema;
}

/** Returns those of the outbox's tables that exist. Refuses to take over a table of the application. */
function* existingTables(table: Table): Script<Set<string>> {
  const existing = new Set<string>();
  for (const [suffix, ownColumns] of Object.entries(OWN_COLUMNS)) {
    const name = table.name + suffix;
    const columns = yield* listColumns(table, name);
    if (columns.length === 0) continue;

    // The scripts create the table of migrations first.
    existing.add(name);
    if (!ownColumns.some((column) => columns.includes(column)) || !existing.has(table.derived("migrations"))) {
      throw new PosthasteError(`the table ${table.qualify(name)} exists, and is not Posthaste's; use another name`);
    }
  }
  return existing;
}

/** With IF NOT EXISTS, the statement would need a privilege even for an existing schema. */
function* createSchema({ schema }: Table): Script<void> {
  const found = yield* query("SELECT 1 FROM pg_namespace WHERE nspname = ?::text", [schema]);
  if (found.length === 0) yield* change(`CREATE SCHEMA "${schema}"`);
}

/** SQLite has no dynamic SQL, so its script must name each table that it drops. */
function nameBranches(statements: string[], outbox: string, branches: string[]): string[] {
  const names = [outbox, ...branches.filter((name) => PLAIN_NAME.test(name))];
  const listed = names.map((name) => `'${name}'`).join(", ");

  return statements.flatMap((sql) => {
    if (sql.startsWith("DROP TABLE IF EXISTS main.")) return names.map((name) => sql.replace(`"${outbox}`, `"${name}`));
    return sql.replaceAll(`IN ('${outbox}')`, `IN (${listed})`);
  });
}

/** Returns the table as the scripts name it, and the kind of server whose scripts apply. */
function* locate(table: Table): Script<[Table, Server]> {
  if (table.dialect === "postgres" && table.schema === null) {
    const rows = yield* query(
      `SELECT coalesce(min(nspname::text), current_schema()::text)
      FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace WHERE pg_class.oid = to_regclass(?::text)`,
      [table.sql()],
    );
    const schema = rows[0]?.[0];
    if (!schema) throw new PosthasteError("the search_path has no usable schema; name the outbox as `schema.table`");
    return [new Table("postgres", schema, table.name), "postgres"];
  }

  if (table.dialect === "mysql") {
    const rows = yield* query("SELECT DATABASE(), VERSION()");
    const [database, version] = rows[0] ?? [];
    const located = table.schema === database ? new Table("mysql", null, table.name) : table;
    return [located, version?.includes("MariaDB") ? "mariadb" : "mysql"];
  }

  return [table, table.dialect];
}

/** Returns a script with the outbox's name in place of the default. */
export function render(action: "install" | "uninstall", table: Table, server: Server): string {
  checkName(table);
  const script = SCRIPTS[server][action];
  if (table.dialect !== "postgres") return script.replace(/(?<=["`'])outbox/g, table.name);

  return script.replace(/"public"|"outbox_by_idempotency_key|"outbox|public\.outbox/g, (found) => {
    if (found === '"public"') return `"${table.schema}"`;
    if (found === '"outbox_by_idempotency_key') return `"${table.derived("by_idempotency_key")}`;
    return found === '"outbox' ? `"${table.name}` : `${table.schema}.${table.name}`;
  });
}

function checkName({ dialect, schema, name }: Table): void {
  const qualified = schema === null ? name : `${schema}.${name}`;
  function unsupported(supported: string): RangeError {
    return invalidName(qualified, `needs \`posthaste migrate\`, because the installer supports ${supported}`);
  }

  if (name.endsWith(BRANCH_SUFFIX)) {
    throw invalidName(qualified, `ends with ${BRANCH_SUFFIX}, which is reserved for fan-out`);
  }
  if (!PLAIN_NAME.test(qualified)) throw unsupported("only ASCII letters, digits, underscores and single hyphens");
  if (name.length > MAX_TABLE_CHARACTERS || qualified.length > MAX_CHANNEL_CHARACTERS) {
    throw unsupported(`${MAX_TABLE_CHARACTERS} characters, or ${MAX_CHANNEL_CHARACTERS} with the schema`);
  }
  if (dialect === "mysql" && schema !== null) throw unsupported("only the connection's own database");
}

function split(script: string): string[] {
  const statements = script.split("\n\n").filter((sql) => !sql.startsWith("DELIMITER"));
  return statements.map((sql) => sql.replace(/[;\n]+$/, ""));
}
