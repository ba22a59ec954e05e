// DATABASE_URL is a postgres:// or mysql:// URL.
const url = process.env.DATABASE_URL ?? "";

export default {
  client: url.startsWith("mysql") ? "mysql2" : "pg",
  connection: url,
  migrations: { loadExtensions: [".mjs"] },
};
