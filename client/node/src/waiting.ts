// Waits until a request may go.
import { inspect } from "node:util";
import { type AllowOptions, type Ask, type CheckOptions, command, flag, present, readDecision } from "./commands.js";
import type { Lines, Place } from "./lines.js";
import { CLOSED_WAIT_MS } from "./local.js";
import { type Decision, DeniedError, InvalidError, UnavailableError } from "./results.js";
import type { Server } from "./server.js";

const ASK_AGAIN_MS = 1000; // the longest sleep of a denied call; it holds up later calls, so it must notice a reset
const NAP_MS = 1000; // how soon a sleeping call notices that the limiter is closed

interface Patience {
  /** The longest wait. By default there is none. */
  timeoutMs?: number;
  /**
   * Ends the wait, which then throws the signal's reason. Node.js can warn of a leak if more than ten sleeping calls
   * share a signal. `events.setMaxListeners` raises that number.
   */
  signal?: AbortSignal;
  /** Whether the request may go in an outage, within a given limit. The default is false, whatever the limiter's is. */
  failOpen?: boolean;
}

export interface WaitOptions extends AllowOptions, Patience {}
export interface WaitCheckOptions extends CheckOptions, Patience {}

/** One call of `wait`. */
export class Waiter {
  readonly #deadline: number;
  readonly #signal?: AbortSignal;
  readonly #failOpen: boolean;

  constructor(
    private readonly server: Server,
    private readonly ask: Ask,
    options: Patience,
  ) {
    const { timeoutMs = Infinity, signal, failOpen = false } = present(options);
    if (!(typeof timeoutMs === "number" && timeoutMs >= 0)) {
      throw new InvalidError(`timeoutMs must be a number of 0 or more, got ${inspect(timeoutMs)}`);
    }
    if (signal !== undefined && !(signal instanceof AbortSignal)) {
      throw new InvalidError(`signal must be an AbortSignal, got ${typeof signal}`);
    }
    this.#deadline = performance.now() + timeoutMs;
    this.#signal = signal;
    this.#failOpen = flag("failOpen", failOpen);
  }

  async wait(lines: Lines): Promise<Decision> {
    for (;;) {
      const decision = await this.#takePermit(lines);
      await this.#sleep(decision.waitMs);
      if (decision.waitMs === 0 || !(await this.#paused())) return { ...decision, waitMs: 0 };
    }
  }

  async #takePermit(lines: Lines): Promise<Decision> {
    let decision = await lines.join(this.ask, { denied: false }, (place) => this.#takeTurn(place));
    if (decision.allowed) return decision;
    return lines.join(this.ask, { denied: true }, async (place) => {
      while (!decision.allowed) {
        await this.#sleep(Math.min(decision.waitMs, ASK_AGAIN_MS));
        decision = await this.#takeTurn(place);
      }
      return decision;
    });
  }

  async #takeTurn(place: Place): Promise<Decision> {
    let decision: Decision;
    try {
      await this.#awaitTurn(place);
      // A place in a leaky bucket cannot be given back. Callers that took one and left would keep its queue full.
      const mayQueue = this.ask.leaky === true || this.ask.name === "RL.CHECK";
      if (mayQueue && this.#deadline < Infinity) this.#refuseFutile(await this.#decide(this.ask, "PEEK"));
      decision = await this.#decide(this.ask);
    } catch (error) {
      this.#signal?.throwIfAborted();
      decision = this.server.fallBack(this.ask, error, this.#failOpen);
    }
    this.#refuseFutile(decision);
    return decision;
  }

  /** Peeks meanwhile, so that a futile call fails without its turn, and failOpen applies in an outage. */
  async #awaitTurn(place: Place): Promise<void> {
    while (!place.hasTurn) {
      const peeked = await this.#decide(this.ask, "PEEK");
      this.#refuseFutile(peeked);
      if (this.#timeLeft() === 0) throw new DeniedError({ ...peeked, allowed: false, waitMs: CLOSED_WAIT_MS });
      await this.#sleep(Math.min(Math.max(peeked.waitMs, ASK_AGAIN_MS), this.#timeLeft()), place);
    }
  }

  #refuseFutile(decision: Decision): void {
    let { waitMs } = decision;
    const { limit, policy, perWindow } = decision;
    if (waitMs < 0 && policy && perWindow === 0) throw new DeniedError(decision); // a block
    if (waitMs < 0 && policy) {
      throw new InvalidError(`the cost must be at most ${limit}, the capacity of the policy ${policy}`);
    }
    if (waitMs < 0) {
      throw new InvalidError(`cost must be at most ${limit}, the bucket's capacity, got ${this.ask.cost}`);
    }
    if (this.ask.leaky && !decision.allowed) waitMs = Math.max(waitMs, decision.resetMs); // the whole queue comes first
    if (waitMs > this.#timeLeft()) throw new DeniedError({ ...decision, allowed: false, waitMs });
  }

  /** A queue that is only full has room after one unit's share of its length. waitMs is rounded up. */
  async #paused(): Promise<boolean> {
    if (!this.ask.leaky) return false; // a policy cannot be paused
    try {
      const peeked = await this.#decide({ ...this.ask, cost: 1 }, "PEEK");
      return !peeked.allowed && (peeked.waitMs - 1) * peeked.limit > peeked.resetMs;
    } catch (error) {
      this.#signal?.throwIfAborted();
      if (error instanceof UnavailableError) return this.server.local.pauseLeft(this.ask) > 0;
      throw error;
    }
  }

  async #decide(ask: Ask, ...options: string[]): Promise<Decision> {
    this.#signal?.throwIfAborted();
    return readDecision(await this.server.call(command(ask, ...options)));
  }

  /** Ends early if `place` gets its turn. */
  async #sleep(ms: number, place?: Place): Promise<void> {
    const end = performance.now() + ms;
    for (let left = ms; left > 0 && !place?.hasTurn; left = end - performance.now()) {
      this.#signal?.throwIfAborted();
      if (this.server.closed) throw new InvalidError("the limiter is closed");
      await this.#nap(Math.min(left, NAP_MS), place);
    }
  }

  #nap(ms: number, place?: Place): Promise<void> {
    return new Promise((resolve) => {
      const wake = () => {
        clearTimeout(timer);
        this.#signal?.removeEventListener("abort", wake);
        resolve();
      };
      const timer = setTimeout(wake, ms);
      this.#signal?.addEventListener("abort", wake);
      if (place) place.wake = wake;
    });
  }

  #timeLeft(): number {
    return Math.max(this.#deadline - performance.now(), 0);
  }
}
