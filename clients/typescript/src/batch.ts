// Decodes the body of a webhook batch, which is a JSON array of CloudEvents.

import { InvalidWebhook } from "./errors.js";
import { WebhookEvent } from "./event.js";
import { decodeUtf8, kindOf } from "./fields.js";
import { lowerCaseHeaders, percentDecode } from "./headers.js";

/** The members of an event are inside the array and the event's own braces. */
const MEMBER_DEPTH = 2;

export function decodeBatch(body: Buffer): WebhookEvent[] {
  const items = parse(body, "it is not JSON");
  if (!Array.isArray(items) || !items.every((item) => kindOf(item) === "Object")) {
    throw malformed("it is not an array of events");
  }

  const data = rawData(body.toString());
  return items.map((item, index) => decodeEvent(item, data[index]));
}

function decodeEvent(item: Record<string, unknown>, data: string | undefined): WebhookEvent {
  const encoded = String(item.outboxencoded ?? "").split(",");
  function attribute(name: string): string {
    const value = item[name] ?? "";
    if (typeof value !== "string") throw malformed(`an event's ${name} is not a string`);
    return encoded.includes(name) ? percentDecode(value) : value;
  }

  if (!attribute("id")) throw malformed("an event has no id");

  let payload = null;
  if (data !== undefined) payload = Buffer.from(data);
  else if ("data_base64" in item) payload = decodeBase64(attribute("data_base64"));

  const { "x-outbox-name": ownOutbox, ...headers } = decodeHeaders(attribute("outboxheaders"));
  delete headers["content-type"];
  return new WebhookEvent({
    id: attribute("id"),
    eventType: attribute("type"),
    aggregate: attribute("subject") ? [attribute("outboxaggregatetype"), attribute("subject")] : null,
    headers,
    payload,
    contentType: attribute("datacontenttype") || null,
    outbox: attribute("outboxname") || ownOutbox || null,
  });
}

function decodeBase64(text: string): Buffer {
  const bytes = Buffer.from(text, "base64");
  if (bytes.toString("base64") !== text) throw malformed("an event's data_base64 is not Base64");
  return bytes;
}

/** Gives the names the form that they have when a message is sent alone. */
function decodeHeaders(text: string): Record<string, string> {
  const problem = "an event's outboxheaders is not an object";
  const given = parse(Buffer.from(text || "{}"), problem);
  if (kindOf(given) !== "Object") throw malformed(problem);
  return Object.fromEntries(lowerCaseHeaders(Object.entries(given as Record<string, string>)));
}

/** The source of each event's `data` in a valid batch. Parsing and serializing it would round its numbers. */
function rawData(text: string): (string | undefined)[] {
  const sources = [];
  let data;
  let memberStart = 0;
  let dataStart;

  for (const position of memberPunctuation(text)) {
    if (text[position] === ":") {
      if (JSON.parse(text.slice(memberStart, position)) === "data") dataStart = position + 1;
      continue;
    }

    if (dataStart !== undefined) data = text.slice(dataStart, position);
    dataStart = undefined;
    memberStart = position + 1;

    if (text[position] === "}") {
      sources.push(data);
      data = undefined;
    }
  }
  return sources;
}

/** Yields the positions of each event's braces, and of the colons and commas between its members. */
function* memberPunctuation(text: string): Generator<number> {
  let depth = 0;
  let isInString = false;

  for (let position = 0; position < text.length; position++) {
    const character = text.charAt(position);
    if (character === "\\") position++;
    if (character === '"') isInString = !isInString;
    if (isInString) continue;

    if (character === "{" || character === "[") depth++;
    if (depth === MEMBER_DEPTH && "{:,}".includes(character)) yield position;
    if (character === "}" || character === "]") depth--;
  }
}

function parse(json: Buffer, problem: string): unknown {
  try {
    return JSON.parse(decodeUtf8(json));
  } catch {
    throw malformed(problem);
  }
}

function malformed(problem: string): InvalidWebhook {
  return new InvalidWebhook(`the batch is malformed: ${problem}`);
}
