const { execFileSync } = require("node:child_process");
const { pgSequence } = require("drizzle-orm/pg-core");
const { Client } = require("pg");

async function printSequences() {
  const client = new Client(process.env.DATABASE_URL);
  await client.connect();
  const { rows } = await client.query(`
    SELECT owned.relname FROM pg_class AS owned
    JOIN pg_depend ON objid = owned.oid AND deptype = 'i'
    JOIN pg_class AS parent ON parent.oid = refobjid
    WHERE owned.relkind = 'S' AND parent.relnamespace = 'public'::regnamespace AND parent.relname ~ '^outbox(_to_.+__branch)?$'`);
  await client.end();
  console.log(JSON.stringify(rows.map((row) => row.relname)));
}

// Drizzle Kit loads a schema synchronously, so a child process runs the query.
if (require.main === module) {
  printSequences();
} else {
  const names = JSON.parse(execFileSync(process.execPath, [__filename], { encoding: "utf8" }));
  for (const name of names) Object.assign(module.exports, { [name]: pgSequence(name) });
}
