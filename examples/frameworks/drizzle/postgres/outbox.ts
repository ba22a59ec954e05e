import { pgSequence } from "drizzle-orm/pg-core";

export const outboxSequence = pgSequence("outbox_seq_seq");
