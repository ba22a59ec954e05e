/** @type {(knex: import("knex").Knex, note: string, requestId: string) => Promise<string | undefined>} */
export const createOrder = (knex, note, requestId) =>
  knex.transaction(async (/** @type {import("knex").Knex.Transaction} */ trx) => {
    const isPostgres = trx.client.dialect === "postgresql";
    const insert = trx("orders").insert({ note });
    const id = String(isPostgres ? (await insert.returning("id"))[0].id : (await insert)[0]);
    const result = await trx.raw(
      `${isPostgres ? "SELECT" : "CALL"} outbox_enqueue('order.created', ?, 'order', ?, NULL, 'application/json', ?, NULL)`,
      [JSON.stringify({ note }), id, requestId],
    );
    const messageId = isPostgres ? result.rows[0].outbox_enqueue : result[0][0][0].id;
    if (messageId !== null) return id;
    await trx.rollback(); // A repeated request
  });
