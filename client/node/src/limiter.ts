import { allow, type AllowOptions, check, type CheckOptions, WARN, type Window } from "./commands.js";
import { bucket, type BucketOptions, pause, type PauseOptions, refund, type RefundOptions } from "./commands.js";
import { Lines } from "./lines.js";
import { Hold, type Reservation } from "./reservation.js";
import type { Decision, Usage } from "./results.js";
import { type LimiterOptions, Server } from "./server.js";
import { type WaitCheckOptions, Waiter, type WaitOptions } from "./waiting.js";

interface Peek {
  /** Decide without charging. */
  peek?: boolean;
}

interface All {
  /** List each of the client's own buckets, whatever the endpoint. */
  all?: boolean;
}

/** A client of one cluster. It connects at its first call. */
export class Limiter {
  readonly #server: Server;
  readonly #lines = new Lines();

  /**
   * `address` is host:port, a URL such as redis://user:password@host:7379, or a list of these for the cluster's nodes or
   * gateways. The URLs must agree with each other and with the options. The first lookup of a name needs libuv's thread
   * pool, so create the limiter at startup.
   */
  constructor(address: string | readonly string[] = "127.0.0.1:7379", options: LimiterOptions = {}) {
    this.#server = new Server(address, options);
  }

  /** Decides with `limit` units per `window`. */
  async allow(key: string, limit: number, window: Window, options: AllowOptions & Peek = {}): Promise<Decision> {
    return this.#server.decide(allow(key, limit, window, options, "peek"), options.peek);
  }

  /** Decides with the server's policies. */
  async check(client: string, options: CheckOptions & Peek = {}): Promise<Decision> {
    return await this.#server.decide(check(client, options, "peek"), options.peek);
  }

  /** Lists the policies that apply to a request, without charging them. An outage throws an UnavailableError. */
  async usage(client: string, options: CheckOptions & All = {}): Promise<Usage[]> {
    return this.#server.usage(check(client, options, "all"), options.all);
  }

  /**
   * Waits until the request may start, and charges it. Throws a DeniedError once that is known to take too long.
   * Without a limit, policies decide.
   */
  wait(client: string, options?: WaitCheckOptions): Promise<Decision>;
  wait(key: string, limit: number, window: Window, options?: WaitOptions): Promise<Decision>;
  async wait(key: string, second?: number | WaitCheckOptions, window?: Window, options: WaitOptions = {}) {
    const own = ["timeoutMs", "signal", "failOpen"];
    const hasLimit = typeof second === "number" || window !== undefined;
    const ask = hasLimit ? allow(key, second, window, options, ...own) : check(key, second ?? {}, ...own);
    return new Waiter(this.#server, ask, hasLimit ? options : (second ?? {})).wait(this.#lines);
  }

  /** Lets no request for `key` pass for `duration`. Pauses do not add up, so one may be repeated after an error. */
  async pause(key: string, limit: number, window: Window, duration: Window, options: PauseOptions = {}): Promise<void> {
    await this.#server.pause(...pause(key, limit, window, duration, options));
  }

  /**
   * Gives units back to a key, or to a client of `policy`, and returns how many of them were in use.
   * Do not repeat a refund after an UnavailableError, because it may have been executed.
   */
  async refund(key: string, units: number, options: RefundOptions = {}): Promise<number> {
    const reply = await this.#server.call(refund(key, units, options));
    return (reply as [number])[0];
  }

  /** Fills the bucket of a key, or of a client of `policy`, which may be "*". Returns how many buckets changed. */
  async reset(key: string, options: BucketOptions = {}): Promise<number> {
    return (await this.#server.call(["RL.RESET", ...bucket(key, options)])) as number;
  }

  /** Holds the estimated costs until `settle`, or throws a DeniedError. Without a limit, policies decide. */
  reserve(client: string, options?: CheckOptions): Promise<Reservation>;
  reserve(key: string, limit: number, window: Window, options?: AllowOptions): Promise<Reservation>;
  async reserve(key: string, second?: number | CheckOptions, window?: Window, options: AllowOptions = {}) {
    const hasLimit = typeof second === "number" || window !== undefined;
    const ask = hasLimit ? allow(key, second, window, options) : check(key, second ?? {});
    return new Hold(this.#server, ask).begin();
  }

  /** Closes the connections, and stops renewals and retries. */
  close(): void {
    this.#server.close();
  }

  [WARN](what: string, cause: Error): void {
    this.#server.warn(what, cause);
  }
}
