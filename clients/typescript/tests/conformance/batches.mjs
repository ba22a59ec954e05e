import assert from "node:assert/strict";

import { Outbox } from "posthaste-client";

import { CASES, TABLES, assertMatches, messageOf } from "../support.mjs";

const outbox = new Outbox();

/** The keys differ only after the part that MySQL's error would quote. */
function numbered(count) {
  return Array.from({ length: count }, (_, number) => ({
    eventType: "e",
    payload: [number],
    idempotencyKey: `${"é".repeat(100)}${number}`,
  }));
}

export const BATCHES = {
  async "a batch stores what the loop would"({ root, transaction, from }) {
    const messages = [...CASES.accepted.map(messageOf), ...numbered(200)];
    const ids = await transaction(async (tx) => {
      assert.deepEqual(await outbox.enqueueAll(from(tx), []), []);
      return outbox.enqueueAll(from(tx), messages.values());
    });

    const stored = await outbox.enqueued(from(root));
    assert.deepEqual(
      stored.map(({ id }) => id),
      ids,
    );
    for (const [index, each] of CASES.accepted.entries()) assertMatches(stored[index], each);
    assert.deepEqual(
      stored.map((message) => message.idempotencyKey),
      messages.map((message) => message.idempotencyKey ?? null),
    );
  },

  async "an invalid batch writes nothing"({ transaction, from }, db) {
    await transaction(async (tx) => {
      const enqueueWith = async (last) => outbox.enqueueAll(from(tx), [...numbered(3), last]);
      await assert.rejects(enqueueWith({ eventType: "" }), /InvalidMessage: messages\[3\]: eventType/);
      await assert.rejects(enqueueWith(numbered(1)[0]), { name: "DuplicateKey" });
    });
    assert.deepEqual(await db.counts(...TABLES), [0, 0, 0]);
  },

  async "a batch names its first used key, and does not repeat that message"({ transaction, from }) {
    const messages = numbered(200);
    const key = messages[120].idempotencyKey;
    await transaction(async (tx) => outbox.enqueueAll(from(tx), [messages[190], messages[120]]));

    await transaction(async (tx) => {
      await assert.rejects(async () => outbox.enqueueAll(from(tx), messages), { name: "DuplicateKey", key });
      const stored = await outbox.enqueued(from(tx));
      assert.equal(stored.filter((message) => message.idempotencyKey === key).length, 1);
    });
  },
};
