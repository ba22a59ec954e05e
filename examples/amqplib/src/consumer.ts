// Keeps the state of each order, from its events in RabbitMQ. It applies each event once, and in order.
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

import { type Channel, type Message, connect } from "amqplib";
import pg from "pg";
import { Inbox, InvalidMessage, fromPg } from "posthaste-client";

import { transaction } from "./transaction.js";

const { AMQP_URL, DATABASE_URL, EXCHANGE = "events", QUEUE = "tracking" } = process.env;
if (!AMQP_URL || !DATABASE_URL) throw new Error("set AMQP_URL and DATABASE_URL");

const RETRY_MS = 1000;
const STATES = new Map([
  ["order.created", "created"],
  ["order.paid", "paid"],
  ["order.shipped", "shipped"],
]);

const inbox = new Inbox();
const pool = new pg.Pool({ connectionString: DATABASE_URL });
pool.on("error", (error) => console.warn(`an idle connection failed: ${error.message}`));

/** No retry can help with this message. */
class PoisonMessage extends Error {}

function parseOrderId(body: Buffer): number {
  let id: unknown;
  try {
    id = JSON.parse(body.toString()).id;
  } catch (cause) {
    throw new PoisonMessage("the payload is not a JSON object", { cause });
  }
  if (typeof id !== "number" || !Number.isSafeInteger(id))
    throw new PoisonMessage("the order's id is not a safe integer");
  return id;
}

async function apply({ content, fields, properties }: Message): Promise<void> {
  const state = STATES.get(properties.type ?? fields.routingKey);
  if (state === undefined) return;
  const orderId = parseOrderId(content);

  // An id is unique only within its outbox.
  const outbox = properties.headers?.["x-outbox-name"];
  const consumer = outbox ? `tracking/${outbox}` : "tracking";

  await transaction(pool, async (client) => {
    if (await inbox.firstTime(fromPg(client), consumer, properties.messageId ?? "")) {
      await client.query(
        "INSERT INTO order_states (id, state) VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET state = excluded.state",
        [orderId, state],
      );
    }
  });
}

/** Keeps the message between attempts, because a requeued one can lose its place. */
async function handle(channel: Channel, message: Message, signal: AbortSignal): Promise<void> {
  while (true) {
    try {
      await apply(message);
      break;
    } catch (error) {
      if (error instanceof PoisonMessage || error instanceof InvalidMessage) {
        console.error(`rejected ${message.properties.messageId}: ${error.message}`);
        return channel.reject(message, false);
      }
      console.warn(`retrying ${message.properties.messageId}: ${error}`);
      await sleep(RETRY_MS, undefined, { signal });
    }
  }
  channel.ack(message);
}

async function declareQueue(channel: Channel): Promise<void> {
  await channel.assertExchange(EXCHANGE, "topic");
  await channel.assertQueue(`${QUEUE}.rejected`, { arguments: { "x-queue-type": "quorum" } });
  await channel.assertQueue(QUEUE, {
    arguments: {
      "x-queue-type": "quorum",
      "x-single-active-consumer": true,
      "x-delivery-limit": 1_000_000,
      "x-dead-letter-exchange": "",
      "x-dead-letter-routing-key": `${QUEUE}.rejected`,
    },
  });
  await channel.bindQueue(QUEUE, EXCHANGE, "order.#");
}

/** Runs until the channel closes, or the broker cancels the subscription. It then throws the reason. */
async function consume(url: string): Promise<never> {
  const subscription = new AbortController();
  const end = (reason: unknown): void => subscription.abort(reason);
  const ended = once(subscription.signal, "abort");

  const connection = await connect(url);
  connection.on("error", end);
  try {
    const channel = await connection.createChannel();
    channel.on("error", end);
    channel.on("close", () => end(new Error("the channel was closed")));

    await declareQueue(channel);
    await channel.prefetch(1); // With more, amqplib runs several handlers at once.
    await channel.consume(QUEUE, (message) => {
      if (message) handle(channel, message, subscription.signal).catch(end);
      else end(new Error("the subscription was cancelled"));
    });
    console.log(`consuming ${QUEUE}`);

    await ended;
    throw subscription.signal.reason;
  } finally {
    await connection.close().catch(() => {}); // It may be closed already.
  }
}

while (true) {
  await consume(AMQP_URL).catch((error) => console.warn(`the connection to the broker failed: ${error}`));
  await sleep(RETRY_MS);
}
