/** @type {(knex: import("knex").Knex, note: string, requestId: string) => Promise<string>} */
export const createOrder = (knex, note, requestId) =>
  knex.transaction(async (/** @type {import("knex").Knex} */ trx) => {
    const isPostgres = trx.client.dialect === "postgresql";
    const insert = trx("orders").insert({ note });
    const id = String(isPostgres ? (await insert.returning("id"))[0].id : (await insert)[0]);
    await trx.raw(
      `${isPostgres ? "SELECT" : "CALL"} outbox_enqueue('order.created', ?, 'order', ?, NULL, 'application/json', ?, NULL)`,
      [JSON.stringify({ note }), id, requestId],
    );
    return id;
  });
