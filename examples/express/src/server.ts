import { type Server, createServer } from "node:http";

import express from "express";
import type { Pool } from "pg";

import { consumer } from "./consumer.js";
import { producer } from "./producer.js";

export function createShop(pool: Pool, secret: string): Server {
  const app = express();
  app.use(consumer(pool, secret));
  app.use(producer(pool));

  // A message can have 64 KiB of headers, and Node.js allows 16 KiB by default.
  return createServer({ maxHeaderSize: 80 * 1024 }, app);
}
