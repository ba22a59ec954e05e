import { AsyncLocalStorage } from "node:async_hooks";

/** Forwards only the reading of properties, and binds methods. */
export function proxyFor(current) {
  return new Proxy(current(), {
    get(_, name) {
      const target = current();
      const value = target[name];
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}

/** One proxy for the transactions of all requests, as `@InjectTransaction()` of nestjs-cls provides it. */
export class RequestScope {
  #storage = new AsyncLocalStorage();

  /** Outside a request, the proxy stands for `root`. */
  constructor(root) {
    this.proxy = proxyFor(() => this.#storage.getStore()?.tx ?? root);
  }

  run(tx, use) {
    return this.#storage.run({ tx }, use);
  }

  /** Changes the transaction of the current request, also for the calls that are waiting. */
  replace(tx) {
    this.#storage.getStore().tx = tx;
  }
}
