// Keeps the statements of concurrent calls in order.

import { type AsyncAdapter, type Results, type Statement, requireTransaction } from "./adapter.js";
import { transactionEnded } from "./guard.js";

/** Calls that run side by side. */
interface Turn {
  previous: Promise<unknown> | undefined;
  calls: Promise<unknown>[];
  running: number;
  isOpen: boolean;
}

/** For each transaction, its last turn that has not ended. */
const turns = new Map<unknown, Turn>();

/** For a driver that runs statements in the order in which it gets them. */
export function executeAtOnce(adapter: Pick<AsyncAdapter, "execute">, statements: Statement[]): Promise<Results> {
  return Promise.allSettled(statements.map((statement) => adapter.execute(statement)));
}

/**
 * For a driver that may reorder concurrent statements. A call waits for the earlier ones, and stops at a failure.
 * Single statements of the same tick do not wait for each other, so that all of them precede a later COMMIT.
 *
 * `identify` returns a value that is unique to the transaction for which the handle currently stands.
 */
export function executeInTurn(
  adapter: AsyncAdapter,
  statements: Statement[],
  identify: () => unknown,
): Promise<Results> {
  const transaction = identify();
  function checkTransaction(): void {
    requireTransaction(adapter);
    if (identify() !== transaction) throw transactionEnded();
  }

  const last = turns.get(transaction);
  const isSingle = statements.length === 1;
  const turn = last?.isOpen && isSingle ? last : nextTurn(last, isSingle);
  turns.set(transaction, turn);

  turn.running++;
  const call = executeAfter(turn.previous, adapter, statements, checkTransaction).finally(() => {
    turn.running--;
    if (turn.running === 0 && turns.get(transaction) === turn) turns.delete(transaction);
  });
  turn.calls.push(call);
  return call;
}

function nextTurn(last: Turn | undefined, isOpen: boolean): Turn {
  const turn = { previous: last && Promise.allSettled(last.calls), calls: [], running: 0, isOpen };
  process.nextTick(() => {
    turn.isOpen = false;
  });
  return turn;
}

async function executeAfter(
  previous: Turn["previous"],
  adapter: AsyncAdapter,
  statements: Statement[],
  checkTransaction: () => void,
): Promise<Results> {
  if (previous) await previous;

  const results: Results = [];
  for (const statement of statements) {
    const last = results.at(-1);
    if (last?.status === "rejected" && !statement.isCleanup) {
      results.push(last);
      continue;
    }

    checkTransaction();
    results.push(...(await executeAtOnce(adapter, [statement])));
  }
  return results;
}
