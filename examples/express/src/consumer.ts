import express, { Router } from "express";
import type { Pool } from "pg";
import { Inbox, InvalidWebhook, type WebhookEvent, fromPg, parseWebhook } from "posthaste-client";

import { transaction } from "./database.js";

const inbox = new Inbox();

/** The route that the relay posts to. It invoices each payment once. */
export function consumer(pool: Pool, secret: string): Router {
  const router = Router();

  router.post("/events", express.raw({ type: () => true, limit: "2mb" }), async (request, response) => {
    let events: WebhookEvent[];
    try {
      events = parseWebhook(request.body, request.headers, secret);
    } catch (error) {
      if (!(error instanceof InvalidWebhook)) throw error;
      response.status(401).json({ error: error.message });
      return;
    }

    await transaction(pool, async (client) => {
      for (const event of events) {
        if (event.eventType === "order.paid" && (await inbox.firstTime(fromPg(client), "invoicing", event))) {
          await client.query("INSERT INTO invoices (order_id) VALUES ($1)", [event.json<{ id: number }>().id]);
        }
      }
    });
    response.sendStatus(204);
  });

  return router;
}
