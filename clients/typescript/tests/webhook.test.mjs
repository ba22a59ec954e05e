import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";

import { Inbox, InvalidWebhook, Outbox, parseWebhook } from "posthaste-client";
import { Webhook } from "standardwebhooks";

import { withDriver } from "./drivers.mjs";
import { CASES, SECRET, assertDelivered, messageOf } from "./support.mjs";

const OTHER_SECRET = `whsec_${randomBytes(64).toString("base64")}`;

/** Headers from the official library. */
function signed({ body = "{}", secret = SECRET, minutes = 0 } = {}) {
  const time = new Date(Date.now() + minutes * 60_000);
  return {
    "Webhook-Id": "a%2Eb%",
    "Webhook-Timestamp": String(Math.floor(time / 1000)),
    "Webhook-Signature": new Webhook(secret).sign("a%2Eb%", time, body),
  };
}

function parseBatch(body) {
  return parseWebhook(body, { ...signed({ body }), "content-type": "application/cloudevents-batch+json" }, SECRET);
}

for (const setting of ["batch_size=100", "batch_size=1", "cloudevents=true", "token=secret"]) {
  test(`the relay's encodings are undone during a rotation, with ${setting}`, () =>
    withDriver("better-sqlite3", "sqlite", async ({ transaction, from }, db) => {
      await db.migrate();
      const ids = await transaction((tx) =>
        CASES.accepted.map((each) => new Outbox().enqueue(from(tx), messageOf(each))),
      );
      const requests = await db.webhooks(["--set", setting], `${OTHER_SECRET} ${SECRET}`);

      assertDelivered(
        requests.flatMap(([body, headers]) => parseWebhook(body, headers, SECRET)),
        ids,
      );
      assertDelivered(
        requests.flatMap(([body, headers]) => parseWebhook(body, new Headers(headers), OTHER_SECRET)),
        ids,
      );
      if (setting.startsWith("batch")) assert.ok(requests.every((request) => new Webhook(SECRET).verify(...request)));
    }));
}

test("the inbox rows name the outbox, and do not depend on batches", () =>
  withDriver("better-sqlite3", "sqlite", async ({ transaction, from }, db) => {
    const tenants = ["a_outbox", "b_outbox"];
    await db.migrate();
    for (const tenant of tenants) {
      await db.migrate("--table", tenant);
      await transaction((tx) => new Outbox(tenant).enqueue(from(tx), { eventType: "e", idempotencyKey: "1.0 é%2E" }));
    }

    for (const [options, isNew] of [
      [[], true],
      [["--set=batch_size=10"], false],
    ]) {
      for (const tenant of tenants) await db.sql(`UPDATE ${tenant} SET status = 0`);
      const requests = await db.webhooks(["--outboxes=?_outbox", ...options]);
      const events = requests.flatMap((request) => parseWebhook(...request, SECRET));
      const answers = await transaction((tx) =>
        events.map((event) => new Inbox().firstTime(from(tx), "example", event)),
      );
      assert.deepEqual(answers, [isNew, isNew]);
    }

    const rows = await db.sql("SELECT consumer || '|' || message_id FROM outbox_inbox ORDER BY 1");
    assert.deepEqual(rows, ["example/a_outbox|a_outbox:1.0 é%2E", "example/b_outbox|b_outbox:1.0 é%2E"]);
  }));

test("the formats of a secret", () => {
  const secrets = [
    OTHER_SECRET.replaceAll(/whsec_|=/g, ""),
    Buffer.from(`\ufeff${SECRET}\r\n${OTHER_SECRET}\r\n`),
    `"${OTHER_SECRET}", "${SECRET}"`,
    `${OTHER_SECRET.slice(0, 70)}\n${OTHER_SECRET.slice(70)}\n${SECRET}`,
    [SECRET, OTHER_SECRET],
  ];
  for (const secret of secrets)
    assert.equal(parseWebhook("{}", signed({ secret: OTHER_SECRET }), secret)[0].id, "a.b%");
});

test("a bad secret is a configuration error", () => {
  for (const secret of ["", undefined, [], "whsec_", "whsec_c2hvcnQ=", `${SECRET}!`]) {
    assert.throws(() => parseWebhook("{}", signed(), secret), /(Range|Type)Error: .*secret/);
  }
});

test("forged and old requests are refused", () => {
  const valid = signed();
  const forged = [{ body: "{ }" }, { secret: OTHER_SECRET }, { minutes: -60 }, { minutes: 60 }].map(signed);
  for (const name of Object.keys(valid)) {
    const values = [undefined, "", "é", "NaN", "9".repeat(5000), "v1,", `${valid[name]}0`];
    forged.push(...values.map((value) => ({ ...valid, [name]: value })));
  }
  forged.push({ ...valid, "Webhook-Signature": valid["Webhook-Signature"].replace("v1,", "v2,") });

  for (const headers of forged) assert.throws(() => parseWebhook("{}", headers, SECRET), InvalidWebhook);
  assert.ok(parseWebhook("{}", signed({ minutes: -60 }), SECRET, { toleranceMs: 7_200_000 }));
  assert.throws(() => parseWebhook("{}", signed({ minutes: -60 }), SECRET, { toleranceMs: NaN }), RangeError);
});

test("only an empty body can be a tombstone", () => {
  const tombstone = { "x-outbox-tombstone": "true", "content-length": "0" };
  assert.equal(parseWebhook(undefined, { ...signed({ body: "" }), ...tombstone }, SECRET)[0].payload, null);
  assert.equal(parseWebhook("{}", { ...signed(), ...tombstone }, SECRET)[0].text(), "{}");
});

test("a parsed or unread body is a configuration error", () => {
  for (const body of [{}, undefined]) {
    assert.throws(() => parseWebhook(body, { ...signed(), "content-length": "2" }, SECRET), /express\.raw/);
  }
});

test("an unsigned request without a body is invalid, however the framework passes it", () => {
  for (const body of [{}, undefined]) assert.throws(() => parseWebhook(body, {}, SECRET), InvalidWebhook);
});

test("a batch can have any layout", () => {
  const body = JSON.stringify(
    [
      { data: { a: [1] }, id: "1" },
      { id: "2", data_base64: "Mg==" },
    ],
    null,
    2,
  );
  assert.deepEqual(
    parseBatch(body).map((event) => event.json()),
    [{ a: [1] }, 2],
  );
});

test("a malformed batch is refused", () => {
  const events = ["1", "{}", '{"id":[]}', '{"id":"1","data_base64":"!"}', '{"id":"1","outboxheaders":"1"}'];
  for (const body of ["", "{}", ...events.map((event) => `[${event}]`)])
    assert.throws(() => parseBatch(body), /malformed/);
});
