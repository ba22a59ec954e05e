import pg from "pg";

import { createTables } from "./database.js";
import { createShop } from "./server.js";

const { DATABASE_URL, WEBHOOK_SECRET, PORT = "8000" } = process.env;
if (!DATABASE_URL || !WEBHOOK_SECRET) throw new Error("set DATABASE_URL and WEBHOOK_SECRET");

const pool = new pg.Pool({ connectionString: DATABASE_URL });
pool.on("error", (error) => console.error(`an idle connection failed: ${error.message}`));
await createTables(pool);

const shop = createShop(pool, WEBHOOK_SECRET.trim());
shop.listen(Number(PORT), "127.0.0.1", () => console.log(`listening on port ${PORT}`));
