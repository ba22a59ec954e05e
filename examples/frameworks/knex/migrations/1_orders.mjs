/** @param {import("knex").Knex} knex */
export const up = (knex) => knex.raw("CREATE TABLE orders (id SERIAL PRIMARY KEY, note TEXT NOT NULL)");

/** @param {import("knex").Knex} knex */
export const down = (knex) => knex.schema.dropTable("orders");
