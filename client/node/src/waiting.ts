// Waits until a request may go.
import { setTimeout } from "node:timers/promises";
import { inspect } from "node:util";
import { type AllowOptions, type Ask, command, flag, present, readDecision } from "./commands.js";
import { type Decision, DeniedError, InvalidError, UnavailableError } from "./results.js";
import type { Server } from "./server.js";

const SPREAD_MS = 1; // for each other denied call of the key, so that a crowd does not ask again all at once
const NAP_MS = 1000; // how soon a sleeping call notices that the limiter is closed

export interface WaitOptions extends AllowOptions {
  /** The longest wait. By default there is none. */
  timeoutMs?: number;
  /** Ends the wait, which then throws the signal's reason. */
  signal?: AbortSignal;
  /** Whether the request may go while no server answers. The default is false, whatever the limiter's option is. */
  failOpen?: boolean;
}

/** Counts the calls that sleep after a denial, by their key. */
export type Crowd = Map<unknown, number>;

/** One call of `wait`. */
export class Waiter {
  readonly #deadline: number;
  readonly #signal?: AbortSignal;
  readonly #failOpen: boolean;

  constructor(
    private readonly server: Server,
    private readonly ask: Ask,
    options: WaitOptions,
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

  async wait(crowd: Crowd): Promise<Decision> {
    for (;;) {
      const decision = await this.#takeTurn();
      if (decision.allowed) {
        await this.#sleep(decision.waitMs);
        if (decision.waitMs === 0 || !(await this.#paused())) return { ...decision, waitMs: 0 };
      } else {
        await this.#sleepAmong(crowd, decision.waitMs);
      }
    }
  }

  async #takeTurn(): Promise<Decision> {
    let decision: Decision;
    try {
      // A place in a queue cannot be given back. Callers that took one and left would keep the queue full.
      if (this.ask.leaky && this.#deadline < Infinity) this.#refuseFutile(await this.#decide(this.ask, "PEEK"));
      decision = await this.#decide(this.ask);
    } catch (error) {
      this.#signal?.throwIfAborted();
      decision = this.server.fallBack(error, this.#failOpen);
    }
    this.#refuseFutile(decision);
    return decision;
  }

  #refuseFutile(decision: Decision): void {
    let { waitMs } = decision;
    if (waitMs < 0) {
      throw new InvalidError(`cost must be at most ${decision.limit}, the bucket's capacity, got ${this.ask.cost}`);
    }
    if (this.ask.leaky && !decision.allowed) waitMs = Math.max(waitMs, decision.resetMs); // the whole queue comes first
    if (waitMs > this.#timeLeft()) throw new DeniedError({ ...decision, allowed: false, waitMs });
  }

  /** A queue that is only full has room after one unit's share of its length. waitMs is rounded up. */
  async #paused(): Promise<boolean> {
    try {
      const peeked = await this.#decide({ ...this.ask, cost: 1 }, "PEEK");
      return !peeked.allowed && (peeked.waitMs - 1) * peeked.limit > peeked.resetMs;
    } catch (error) {
      this.#signal?.throwIfAborted();
      if (error instanceof UnavailableError) return false;
      throw error;
    }
  }

  async #decide(ask: Ask, ...options: string[]): Promise<Decision> {
    this.#signal?.throwIfAborted();
    return readDecision(await this.server.call(command(ask, ...options)));
  }

  async #sleepAmong(crowd: Crowd, ms: number): Promise<void> {
    const [key] = this.ask.words;
    const others = crowd.get(key) ?? 0;
    const spread = Math.min(others * SPREAD_MS, (this.#timeLeft() - ms) / 2);
    crowd.set(key, others + 1);
    await this.#sleep(ms + Math.random() * spread);
    const left = (crowd.get(key) ?? 1) - 1;
    if (left > 0) crowd.set(key, left);
    else crowd.delete(key);
  }

  /** Ends early if the next decision will throw. */
  async #sleep(ms: number): Promise<void> {
    const signal = this.#signal;
    const end = performance.now() + ms;
    for (let left = ms; left > 0 && !this.server.closed && !signal?.aborted; left = end - performance.now()) {
      await setTimeout(Math.min(left, NAP_MS), undefined, { signal }).catch(() => undefined);
    }
  }

  #timeLeft(): number {
    return Math.max(this.#deadline - performance.now(), 0);
  }
}
