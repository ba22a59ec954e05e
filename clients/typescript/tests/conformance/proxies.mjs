import assert from "node:assert/strict";

import { Inbox, NoTransaction, Outbox } from "posthaste-client";

import { RequestScope } from "../request-scope.mjs";
import { TABLES, rolledBack } from "../support.mjs";

const outbox = new Outbox();
const inbox = new Inbox();
const REQUESTS = [0, 1, 2, 3, 4, 5];

/** Serves requests that make each kind of write. Those with an odd number roll back. */
async function checkRequests({ transaction, from }, db, scope, adapter) {
  const scheduled = REQUESTS.map((number) => ({ eventType: `reminder${number}`, delayMs: 3_600_000 }));
  const reminders = await transaction(async (tx) => outbox.enqueueAll(from(tx), scheduled));

  async function write(number) {
    await Promise.all([
      outbox.enqueue(adapter(), { eventType: `single${number}` }),
      outbox.enqueueAll(adapter(), [{ eventType: `batch${number}`, idempotencyKey: number }]),
    ]);
    assert.ok(await inbox.firstTime(adapter(), "invoicing", number));
    assert.ok(await outbox.withdraw(adapter(), reminders[number]));
  }

  function serve(number) {
    const handle = (tx) => scope.run(tx, () => write(number));
    return number % 2 ? rolledBack(transaction, handle) : transaction(handle);
  }

  if (db.dialect === "sqlite") {
    for (const number of REQUESTS) await serve(number);
  } else {
    for (const { reason } of await Promise.allSettled(REQUESTS.map(serve))) assert.ifError(reason);
  }

  const events = await db.sql("SELECT event_type FROM outbox ORDER BY 1");
  assert.equal(events.join(" "), "batch0 batch2 batch4 reminder1 reminder3 reminder5 single0 single2 single4");
  const entries = await db.sql("SELECT message_id FROM outbox_inbox ORDER BY 1");
  assert.equal(entries.join(" "), "0 2 4");
}

export const PROXIES = {
  async "a proxy writes in each request's own transaction"(driver, db) {
    const scope = new RequestScope(driver.root);
    await checkRequests(driver, db, scope, () => driver.from(scope.proxy));
  },

  async "all requests can share the adapter of a proxy"(driver, db) {
    const scope = new RequestScope(driver.root);
    const adapter = driver.from(scope.proxy);
    await checkRequests(driver, db, scope, () => adapter);
  },

  async "the adapter of a proxy is refused outside a request"({ root, transaction, from }, db) {
    const scope = new RequestScope(root);
    const adapter = await transaction(async (tx) => scope.run(tx, () => from(scope.proxy)));

    await assert.rejects(async () => outbox.enqueue(adapter, { eventType: "e" }), NoTransaction);
    assert.deepEqual(await db.counts(...TABLES), [0, 0, 0]);
  },
};
