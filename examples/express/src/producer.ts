import { Router } from "express";
import type { Pool } from "pg";
import { fromPg } from "posthaste-client";

import { outbox, transaction } from "./database.js";

/** Routes that change an order, and announce the change in the same transaction. */
export function producer(pool: Pool): Router {
  const router = Router();

  router.post("/orders", async (_, response) => {
    const created = await transaction(pool, async (client) => {
      const inserted = await client.query<{ id: number }>("INSERT INTO orders (state) VALUES ('new') RETURNING id");
      const [order] = inserted.rows;
      await outbox.enqueue(fromPg(client), {
        eventType: "order.created",
        payload: order,
        aggregate: ["order", order.id],
      });
      return order;
    });
    response.status(201).json(created);
  });

  router.post("/orders/:id/pay", async (request, response) => {
    const id = Number(request.params.id);
    const wasFound = Number.isSafeInteger(id) && (await payOrder(pool, id));
    response.sendStatus(wasFound ? 204 : 404);
  });

  return router;
}

function payOrder(pool: Pool, id: number): Promise<boolean> {
  return transaction(pool, async (client) => {
    const { rows } = await client.query<{ state: string }>(
      "SELECT state FROM orders WHERE id = $1::bigint FOR UPDATE",
      [id],
    );
    if (rows.length === 0) return false;
    if (rows[0].state === "paid") return true;

    await client.query("UPDATE orders SET state = 'paid' WHERE id = $1", [id]);
    await outbox.enqueue(fromPg(client), {
      eventType: "order.paid",
      payload: { id },
      aggregate: ["order", id],
      idempotencyKey: `order.paid:${id}`,
    });
    return true;
  });
}
