import type { Pool, PoolClient } from "pg";
import { NoTransaction } from "posthaste-client";

/** Lends a handle to a function. Once that has ended, the handle's methods throw. */
export async function lend<H extends object, T>(handle: H, use: (handle: H) => Promise<T>): Promise<T> {
  let isRevoked = false;
  function get(target: H, name: PropertyKey): unknown {
    const member: unknown = Reflect.get(target, name);
    if (typeof member !== "function" || name === "constructor") return member;
    return (...args: unknown[]): unknown => {
      if (isRevoked) throw new NoTransaction("the transaction has ended");
      return member.apply(target, args);
    };
  }

  try {
    return await use(new Proxy(handle, { get }));
  } finally {
    isRevoked = true;
  }
}

/** Commits if the function returns, and rolls back if it throws. */
export async function transaction<T>(pool: Pool, use: (client: PoolClient) => Promise<T>): Promise<T> {
  const client = await pool.connect();
  let isBroken = false;
  const markBroken = (): void => {
    isBroken = true;
  };
  client.on("error", markBroken); // Without a listener, a lost connection ends the process.

  try {
    await client.query("BEGIN");
    const result = await lend(client, use);
    const { command } = await client.query("COMMIT");
    if (command !== "COMMIT") throw new Error("the transaction was rolled back, because one of its statements failed");
    return result;
  } catch (error) {
    await client.query("ROLLBACK").catch(markBroken);
    throw error;
  } finally {
    client.off("error", markBroken);
    client.release(isBroken);
  }
}
