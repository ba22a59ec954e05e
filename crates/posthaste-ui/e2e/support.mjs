// Starts the posthaste binary and Chromium for the browser tests.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";

import { chromium } from "playwright-core";

export const TIMEOUT_MS = 120_000;
const BINARY = process.env.POSTHASTE_TEST_BINARY ?? "target/debug/posthaste";

/** Runs a command and returns its output. @param {string[]} args */
export function run(args) {
  return execFileSync(BINARY, args, { encoding: "utf8", stdio: "pipe", maxBuffer: Infinity, timeout: TIMEOUT_MS });
}

/**
 * Starts `ui` or `demo --ui` on a free port. It has no password, unless `env` sets one.
 * @param {string[]} args
 * @param {Record<string, string>} [env]
 */
export async function serve(args, env) {
  const access = env?.POSTHASTE_UI_PASSWORD ? [] : ["--no-password"];
  const child = spawn(BINARY, [...args, ...access, "--listen", "0"], { env: { ...process.env, ...env } });
  const closed = once(child, "close");
  const kill = () => child.kill("SIGKILL");
  process.once("exit", kill);
  let log = "";
  child.stderr.on("data", (chunk) => (log += chunk));
  const [line] = await Promise.race([once(createInterface(child.stdout), "line"), closed]);
  assert.match(String(line), /^dashboard: /, log);
  return {
    url: String(line).replace("dashboard: ", ""),
    async stop() {
      child.kill("SIGTERM");
      const [code] = await closed;
      process.off("exit", kill);
      assert.equal(code, 0, log);
    },
  };
}

export function launchBrowser() {
  const executablePath =
    process.env.POSTHASTE_TEST_CHROMIUM ?? execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();
  return chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic"], timeout: TIMEOUT_MS });
}
