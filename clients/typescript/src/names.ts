// An outbox's name, and the names that Posthaste derives from it. The rules match those of the Rust library.

import { StringDecoder } from "node:string_decoder";

import type { Dialect } from "./adapter.js";
import { kindOf } from "./fields.js";

export const BRANCH_SUFFIX = "__branch";
export const SIDE_TABLES = ["lane", "relay", "destination", "key", "inbox", "wake", "migrations", "adopted"];

const PARTITIONS = String.raw`default|p(?:\d{6}|\d{8})(?:_[0-9a-f]{16})?`;
const RELATED_TABLE = new RegExp(`^(.+)_(${SIDE_TABLES.join("|")}|${PARTITIONS})$`);
/** A shortened name has 63 bytes, or up to three fewer if the cut falls inside a character. */
const MIN_SHORTENED_BYTES = 60;
/** How much of its name a shortened branch keeps before the hash. */
const KEPT_BRANCH_BYTES = 46;

/** The outbox's table in one kind of database. */
export class Table {
  constructor(
    readonly dialect: Dialect,
    readonly schema: string | null,
    readonly name: string,
  ) {}

  /** The name `<table>_<suffix>`. If that is too long, the table's name is shortened and a hash is added. */
  derived(suffix: string): string {
    const name = `${this.name}_${suffix}`;
    if (this.dialect === "sqlite" || fits(name, this.dialect)) return name;

    const head = Array.from(this.name);
    const tail = `_${fnv1a(this.name)}_${suffix}`;
    while (!fits(head.join("") + tail, this.dialect)) head.pop();
    return head.join("") + tail;
  }

  quote(name: string): string {
    const quote = quoteOf(this.dialect);
    return quote + name.replaceAll(quote, quote + quote) + quote;
  }

  /** Quotes the name of an object in the outbox's schema. */
  qualify(name: string): string {
    return this.schema === null ? this.quote(name) : `${this.quote(this.schema)}.${this.quote(name)}`;
  }

  /** The quoted name of the table, or of the related object with this suffix. */
  sql(suffix?: string): string {
    return this.qualify(suffix === undefined ? this.name : this.derived(suffix));
  }

  hasBranch(table: string): boolean {
    if (!table.endsWith(BRANCH_SUFFIX)) return false;
    const stem = table.slice(0, -BRANCH_SUFFIX.length);
    return stem.startsWith(`${this.name}_to_`) || this.isShortenedBranch(table, stem);
  }

  owns(table: string): boolean {
    if (table === this.name || this.hasBranch(table)) return true;

    const [, stem, suffix] = RELATED_TABLE.exec(table) ?? [];
    if (stem === undefined || suffix === undefined) return false;
    return table === this.derived(suffix) || this.hasBranch(stem) || this.isShortenedBranch(table, stem);
  }

  private isShortenedBranch(table: string, stem: string): boolean {
    const head = /^(.+)_[0-9a-f]{8}$/.exec(stem)?.[1];
    if (head === undefined || Buffer.byteLength(table) < MIN_SHORTENED_BYTES) return false;
    const prefix = new StringDecoder().write(Buffer.from(`${this.name}_to_`).subarray(0, KEPT_BRANCH_BYTES));
    return head.startsWith(prefix) || prefix.startsWith(head);
  }
}

/** An outbox's name as each kind of database understands it. At least one of them accepts it. */
export class OutboxName {
  readonly tables: Table[] = [];

  constructor(private readonly name: string) {
    if (typeof name !== "string") throw new TypeError(`outbox name must be a string, not ${kindOf(name)}`);

    const errors = [];
    for (const dialect of ["postgres", "mysql", "sqlite"] as const) {
      try {
        this.tables.push(parseTable(name, dialect));
      } catch (error) {
        errors.push(error);
      }
    }
    if (this.tables.length === 0) throw errors[0];
  }

  /** Throws if this database does not accept the name. */
  tableIn(dialect: Dialect): Table {
    return this.tables.find((table) => table.dialect === dialect) ?? parseTable(this.name, dialect);
  }
}

/** Parses `table` or `schema.table` as `posthaste --table` does. On SQLite, a dot is a part of the table's name. */
function parseTable(name: string, dialect: Dialect): Table {
  const [schema, table] = dialect === "sqlite" ? [null, name] : split(name, quoteOf(dialect));
  for (const part of schema === null ? [table] : [schema, table]) {
    if (part === "") throw invalidName(name, "is empty, or has an empty part");
    if (!fits(part, dialect)) throw invalidName(name, "is longer than the database allows");
    // Drivers take ? for a placeholder, even in a quoted name.
    if (/[\p{Cc}?]/u.test(part)) throw invalidName(name, "contains a control character or ?");
  }
  return new Table(dialect, schema, table);
}

function split(name: string, quote: string): [schema: string | null, table: string] {
  const identifier = `(${quote}(?:[^${quote}]|${quote}${quote})*${quote}|(?!${quote})[^.]*)`;
  const [, schema, table] = new RegExp(`^(?:${identifier}\\.)?${identifier}$`).exec(name) ?? [];
  if (table === undefined) throw invalidName(name, "must be `table` or `schema.table`");

  function unquote(part: string): string {
    return part.startsWith(quote) ? part.slice(1, -1).replaceAll(quote + quote, quote) : part;
  }
  return [schema === undefined ? null : unquote(schema), unquote(table)];
}

export function invalidName(name: string, problem: string): RangeError {
  return new RangeError(`outbox name ${JSON.stringify(name)} ${problem}`);
}

function quoteOf(dialect: Dialect): string {
  return dialect === "mysql" ? "`" : '"';
}

function fits(name: string, dialect: Dialect): boolean {
  return dialect === "mysql" ? name.length <= 64 : Buffer.byteLength(name) <= 63;
}

/** The 32-bit FNV-1a hash, as eight hexadecimal digits. */
function fnv1a(text: string): string {
  let hash = 0x811c9dc5;
  for (const byte of Buffer.from(text)) hash = Math.imul(hash ^ byte, 0x01000193);
  return (hash >>> 0).toString(16).padStart(8, "0");
}
