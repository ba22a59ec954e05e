import { BRANCH_SUFFIX, OutboxName, SIDE_TABLES, invalidName } from "./names.js";

/** With a longer name, the name of a partition can be shortened in a way that these patterns do not match. */
const MAX_CHARACTERS = 36;

/**
 * The tables of `Outbox.ownsTable` as a `tablesFilter` for Drizzle Kit, which takes patterns instead of a predicate.
 * Without it, `drizzle-kit push` offers to drop them.
 */
export function drizzleTablesFilter(name = "outbox"): string[] {
  const table = new OutboxName(name).tableIn("postgres").name;
  if (!/^[\w-]+$/.test(table) || table.length > MAX_CHARACTERS) {
    throw invalidName(name, `has no pattern; use at most ${MAX_CHARACTERS} letters, digits, underscores and hyphens`);
  }

  const sideTable = `_{${SIDE_TABLES.join(",")}}`;
  const hash = "[0-9a-f]".repeat(8);
  const month = "[0-9]".repeat(6);
  const patterns = [
    `${table}{,_to_*${BRANCH_SUFFIX}}{,${sideTable}}`,
    `${table}_to_*_${hash}${sideTable}`,
    `${table}_{default,p${month}{,[0-9][0-9]}{,_${hash}${hash}}}`,
  ];
  return patterns.map((pattern) => `!${pattern}`);
}
