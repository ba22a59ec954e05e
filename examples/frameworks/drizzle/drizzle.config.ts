import { defineConfig } from "drizzle-kit";

// DATABASE_URL is a postgres:// or mysql:// URL.
const url = process.env.DATABASE_URL ?? "";
const isMysql = url.startsWith("mysql");

// Only `push` may see the sequence. `generate` would create it a second time.
const sequence = process.argv.includes("push") ? ["postgres/outbox.ts"] : [];

export default defineConfig({
  dialect: isMysql ? "mysql" : "postgresql",
  dbCredentials: { url },
  schema: isMysql ? ["mysql/orders.ts"] : ["postgres/orders.ts", ...sequence],
  tablesFilter: ["!outbox{,_lane,_relay,_destination,_key,_inbox,_wake,_migrations,_adopted}"],
});
