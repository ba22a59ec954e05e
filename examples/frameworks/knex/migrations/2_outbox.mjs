import { readFileSync } from "node:fs";

/** @param {string} name */
const runScript = (name) => async (/** @type {import("knex").Knex} */ knex) => {
  for (const sql of readFileSync(`db/outbox/${name}.sql`, "utf8").split("\n\n")) {
    if (!sql.startsWith("DELIMITER")) await knex.raw(sql);
  }
};

export const up = runScript("install");
export const down = runScript("uninstall");
