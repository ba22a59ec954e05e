import { defineConfig } from "drizzle-kit";

// DATABASE_URL is a postgres:// or mysql:// URL.
const url = process.env.DATABASE_URL ?? "";
const isMysql = url.startsWith("mysql");

// Only `push` may see the sequences. `generate` would create them a second time.
const sequence = process.argv.includes("push") ? ["postgres/outbox.cjs"] : [];

const sideTable = "_{lane,relay,destination,key,inbox,wake,migrations,adopted}";
// The side tables of a branch with a long name are shortened, and have a hash.
const shortened = `outbox_to_*_${"[0-9a-f]".repeat(8)}${sideTable}`;

export default defineConfig({
  dialect: isMysql ? "mysql" : "postgresql",
  dbCredentials: { url },
  schema: isMysql ? ["mysql/orders.ts"] : ["postgres/orders.ts", ...sequence],
  tablesFilter: [`!outbox{,_to_*__branch}{,${sideTable}}`, `!${shortened}`],
});
