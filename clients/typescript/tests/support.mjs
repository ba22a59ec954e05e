// Databases on the servers that ./test starts, the real relay, and the shared cases.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { buffer } from "node:stream/consumers";
import { promisify } from "node:util";

import mysql from "mysql2/promise";
import pg from "pg";

export const SERVERS = ["postgres", "mysql", "mariadb"];
export const DEFAULT_ADDITIONS = "aggregate-index,idempotency-key-index,time-index,history";
export const KINDS = [...SERVERS, "sqlite"];
export const TABLES = ["outbox", "outbox_key", "outbox_inbox"];
export const SECRET = `whsec_${randomBytes(32).toString("base64")}`;
// Their tables have plain names, a hash, shortened side tables, and shortened names.
export const BRANCHES = `--add-branch=audit,Audit-log,${"x".repeat(40)},${"x".repeat(46)},${"x".repeat(64)}`;
export const RUNS_REPEATS = process.env.POSTHASTE_TEST_REPEATS === "1";

export async function run(program, args, { env, cwd } = {}) {
  const { stdout } = await promisify(execFile)(program, args, {
    cwd,
    env: { ...process.env, ...env },
    timeout: 600_000,
  });
  return stdout;
}

export function posthaste(args, env) {
  return run(process.env.POSTHASTE_TEST_BINARY, args, { env });
}

class Database {
  constructor(kind, url) {
    this.kind = kind;
    this.dialect = kind === "mariadb" ? "mysql" : kind;
    this.url = url;
    this.path = url.replace(/^sqlite:/, "");
  }

  /** Commits a statement on another connection, and returns its first column. */
  async sql(sql) {
    let rows;
    if (this.dialect === "sqlite") {
      // Two copies of SQLite in one process do not see each other's locks, and libSQL is such a copy.
      rows = JSON.parse((await run("sqlite3", ["-init", "/dev/null", "-json", this.path, sql])) || "[]");
    } else if (this.dialect === "mysql") {
      const connection = await mysql.createConnection({ uri: this.url, connectTimeout: 120_000 });
      [rows] = await connection.query(sql).finally(() => connection.end());
    } else {
      const connection = new pg.Client(this.url);
      await connection.connect();
      ({ rows } = await connection.query(sql).finally(() => connection.end()));
    }
    return Array.from(rows, (row) => Object.values(row)[0]);
  }

  async counts(...tables) {
    const counts = [];
    for (const table of tables) counts.push(Number(await this.sql(`SELECT count(*) FROM ${table}`)));
    return counts;
  }

  tables() {
    const queries = {
      postgres: "SELECT tablename FROM pg_tables WHERE schemaname = 'public' ORDER BY 1",
      mysql: "SHOW TABLES",
      sqlite: "SELECT name FROM sqlite_master WHERE type = 'table' AND name <> 'sqlite_sequence' ORDER BY 1",
    };
    return this.sql(queries[this.dialect]);
  }

  cli(args, env) {
    const url = this.kind === "sqlite" ? this.url : `${this.url}?connect_timeout=120`;
    return posthaste(args, { POSTHASTE_DATABASE_URL: url, ...env });
  }

  migrate(...args) {
    return this.cli(["migrate", ...args]);
  }

  async assertComplete(name = "outbox") {
    const additions = this.kind === "sqlite" ? DEFAULT_ADDITIONS : `${DEFAULT_ADDITIONS},enqueue-function`;
    const report = await this.cli(["migrate", "--table", name, "--check", "--add", additions]);
    assert.equal(report, "up to date\n");
  }

  /** Drains the outbox, and returns the body and headers of each request. */
  async webhooks(args = [], secret = SECRET) {
    const requests = [];
    const server = createServer(async (request, response) => {
      requests.push([await buffer(request), request.headers]);
      response.writeHead(204).end();
    });
    await once(server.listen(0, "127.0.0.1"), "listening");

    const to = `--to=http://127.0.0.1:${server.address().port}`;
    const relay = ["relay", "--drain", "--strict", "--lease=5m", "--publish-timeout=2m", to, ...args];
    await this.cli(relay, { POSTHASTE_DESTINATION_SECRET: secret }).finally(() => server.close());
    return requests;
  }
}

/** Runs a function on an empty database. */
export async function withDatabase(kind, use) {
  if (kind === "sqlite") {
    const directory = mkdtempSync(`${tmpdir()}/client`);
    return use(new Database(kind, `sqlite:${directory}/shop.db`)).finally(() => rmSync(directory, { recursive: true }));
  }

  const server = new Database(kind, process.env[`POSTHASTE_TEST_${kind.toUpperCase()}`]);
  const name = `client${randomBytes(8).toString("hex")}`;
  const isPostgres = kind === "postgres";
  await server.sql(`CREATE DATABASE ${name} ${isPostgres ? "TEMPLATE template0 ENCODING UTF8" : "CHARSET utf8mb4"}`);
  await use(new Database(kind, new URL(name, server.url).href));
  await server.sql(`DROP DATABASE ${name}`);
}

export function rolledBack(transaction, use) {
  const done = transaction(async (tx) => {
    await use(tx);
    throw new Error("roll back");
  });
  return assert.rejects(done, { message: "roll back" });
}

function expand(_, value) {
  if (value?.$repeat) return value.$repeat[0].repeat(value.$repeat[1]);
  return value?.$integer ? BigInt(value.$integer) : value;
}

export const CASES = JSON.parse(readFileSync(new URL("../../cases.json", import.meta.url), "utf8"), expand);

export function messageOf({ message }) {
  const entries = Object.entries(message).map(([name, value]) => {
    if (name === "json" || name === "text") return ["payload", value];
    if (name === "hex") return ["payload", Buffer.from(value, "hex")];
    return [name.replace(/_(.)/, (_, letter) => letter.toUpperCase()), value];
  });
  return Object.fromEntries(entries);
}

export function assertMatches(event, { name, message, received }) {
  const payload = received.text ?? received.hex;
  const aggregate = message.aggregate?.map(String);
  const expected = {
    eventType: message.event_type,
    aggregate: aggregate?.[1] ? aggregate : null,
    headers: message.headers ?? {},
    payload: payload === undefined ? null : Buffer.from(payload, "hex" in received ? "hex" : "utf8"),
    contentType: received.content_type ?? null,
  };
  for (const [field, value] of Object.entries(expected)) assert.deepEqual(event[field], value, `${name}: ${field}`);
}

/** Checks that the events are the accepted cases, which were enqueued with these ids. */
export function assertDelivered(events, ids) {
  const byId = new Map(events.map((event) => [event.id, event]));
  assert.equal(byId.size, ids.length);
  for (const [index, each] of CASES.accepted.entries()) {
    assertMatches(byId.get(each.message.idempotency_key ?? ids[index]), each);
  }
}
