import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";

import { InvalidMessage, NoTransaction, Outbox } from "posthaste-client";

import { rolledBack } from "../support.mjs";

const outbox = new Outbox();
const HOUR = 3_600_000;

export const SCHEDULES = {
  async "a message is not due before its time"({ root, transaction, from }) {
    const start = Date.now();
    const schedules = [{ dueAt: "1960-01-01T00:00+02:00" }, { dueAt: new Date(start + HOUR) }, { delayMs: HOUR }];
    const messages = schedules.map((schedule) => ({ eventType: "e", ...schedule }));
    await transaction(async (tx) => {
      for (const message of messages) await outbox.enqueue(from(tx), message);
      await outbox.enqueueAll(from(tx), messages);
    });

    const stored = await outbox.enqueued(from(root));
    const isOnTime = ({ dueAt }) => dueAt && start <= dueAt - HOUR && dueAt - HOUR <= Date.now() + 1;
    assert.deepEqual(stored.map(isOnTime), [null, true, true, null, true, true]);
  },

  async "only an untried message that is not yet due is withdrawn"({ root, transaction, from, sql }, db) {
    const changes = {
      ready: "next_attempt_at = NULL",
      due: `next_attempt_at = ${db.dialect === "sqlite" ? 1 : "'2020-01-01'"}`,
      tried: `${db.dialect === "mysql" ? "attempt_count" : "attempts"} = 1`,
      failed: "last_error = 'HTTP 500'",
      dead: "status = -1",
    };
    const messages = ["reminder", ...Object.keys(changes)].map((name) => ({
      eventType: name,
      idempotencyKey: name,
      delayMs: HOUR,
    }));
    const [reminder, ...others] = await transaction(async (tx) => outbox.enqueueAll(from(tx), messages));
    for (const [name, change] of Object.entries(changes))
      await sql(root, `UPDATE outbox SET ${change} WHERE event_type = '${name}'`);

    async function withdraw(tx) {
      await assert.rejects(async () => outbox.withdraw(from(tx), "reminder"), InvalidMessage);
      assert.equal(await outbox.withdraw(from(tx), reminder.toUpperCase()), true);
      for (const id of [reminder, randomUUID(), ...others]) assert.equal(await outbox.withdraw(from(tx), id), false);
    }
    await assert.rejects(async () => outbox.withdraw(from(root), reminder), NoTransaction);
    await rolledBack(transaction, withdraw);
    await transaction(withdraw);
    assert.deepEqual(await db.counts("outbox", "outbox_key"), [others.length, messages.length]);
  },
};
