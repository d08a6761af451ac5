import { randomUUID } from "node:crypto";
import { type Ask, type Command, command, type Costs, readDecision, readMap } from "./commands.js";
import { subject, withCosts, zeroed } from "./commands.js";
import { AccessError, type Decision, DeniedError, UnavailableError } from "./results.js";
import type { Server } from "./server.js";

const ASSUMED_LEASE_MS = 1000; // until the real one is known
const ID_LEASE_MS = 600_000; // how long a rate limit remembers an ID
const MIN_LEASE_MS = 30; // prevents a busy loop
const RENEWALS_PER_LEASE = 3;
const MAX_HOLD_MS = 24 * 3600_000; // for a reservation that is never settled
const END_RETRY_MS = 5000; // after twice as long, the server would charge a repeated END again
const END_PAUSE_MS = 200;

/** An allowed request in flight. */
export interface Reservation {
  readonly decision: Decision;
  /** Ends the request with its true costs. An omitted one keeps its estimate. Only the first call counts. */
  settle(costs?: Costs): Promise<void>;
}

/** The calls of one reservation, from its decision to its settlement. */
export class Hold {
  readonly #server: Server;
  readonly #ask: Ask;
  readonly #id = randomUUID();
  readonly #began = performance.now();
  #ended = false;
  #answered = false;
  #local = false; // this process has charged its own bucket
  #assumedLease = ASSUMED_LEASE_MS;
  #lease?: number;
  #renewal?: NodeJS.Timeout;

  constructor(server: Server, ask: Ask) {
    this.#server = server;
    this.#ask = ask;
  }

  /** Decides the request and starts to renew it, or throws a DeniedError. */
  async begin(): Promise<Reservation> {
    const decision = await this.#send(command(this.#ask)).catch((error) => this.#server.fallBack(this.#ask, error));
    if (!decision.allowed) {
      if (decision.fallback) this.#undo();
      throw new DeniedError(decision);
    }
    this.#local = decision.error !== undefined && this.#ask.name === "RL.ALLOW";
    const hint = this.#ask.concurrency ? decision.resetMs : decision.windowMs;
    this.#assumedLease = Math.min(hint || ASSUMED_LEASE_MS, ASSUMED_LEASE_MS);
    this.#renewLater();
    return { decision, settle: (costs) => this.#settle(costs) };
  }

  async #settle(final: Costs = {}): Promise<void> {
    if (this.#ended) return;
    this.#ended = true;
    clearTimeout(this.#renewal);
    let ask = this.#ask; // a wrong cost must not leave the units held
    try {
      ask = withCosts(this.#ask, final);
    } finally {
      if (this.#local) this.#server.local.settle(this.#ask, ask.cost);
      await this.#end(command(ask, "END"), performance.now() + END_RETRY_MS);
    }
  }

  /** Makes one attempt, and leaves further ones to the background. */
  async #end(end: Command, deadline: number): Promise<void> {
    if (performance.now() >= deadline) return;
    try {
      await this.#send(end);
    } catch (error) {
      this.#server.warn("a settlement failed", error);
      if (!(error instanceof UnavailableError)) throw error;
      const recently = performance.now() - this.#server.nodes.heardAt < END_RETRY_MS;
      if (!this.#answered && !recently) return; // otherwise the retries of a long outage would pile up
      setTimeout(() => void this.#end(end, deadline).catch(() => {}), END_PAUSE_MS);
    }
  }

  /** Cancels a request that will not run, but that the server may have charged. */
  #undo(): void {
    this.#settle({ cost: 0, costs: zeroed(this.#ask) }).catch(() => {});
  }

  /** The ID prevents a second charge, so a call that fails early is sent once more. */
  async #send(words: Command): Promise<Decision> {
    const call = () => this.#server.call([...words, "ID", this.#id]);
    const deadline = performance.now() + Math.min(this.#server.timeoutMs / 2, END_RETRY_MS);
    const reply = await call().catch((error) => {
      if (error instanceof UnavailableError && performance.now() < deadline) return call();
      throw error;
    });
    this.#answered = true;
    return readDecision(reply);
  }

  #renewLater(): void {
    if (this.#ended || this.#server.closed || performance.now() - this.#began > MAX_HOLD_MS) return;
    const lease = Math.max(this.#lease ?? this.#assumedLease, MIN_LEASE_MS);
    this.#renewal = setTimeout(() => void this.#renew(), lease / RENEWALS_PER_LEASE).unref();
  }

  async #renew(): Promise<void> {
    try {
      const renewal = await this.#send(command(this.#ask));
      if (!renewal.allowed) throw new DeniedError(renewal);
      this.#lease = renewal.fallback ? undefined : (this.#lease ?? (await this.#findLease(renewal)));
    } catch (error) {
      this.#server.warn("a renewal failed", error);
      this.#lease = undefined;
    }
    this.#renewLater();
  }

  /** Returns the shortest lease of the request's buckets, or the assumed one if the user may not read it. */
  async #findLease(renewal: Decision): Promise<number> {
    let lease = ID_LEASE_MS;
    if (this.#ask.concurrency) return Math.min(lease, renewal.resetMs || this.#assumedLease);
    if (this.#ask.name === "RL.ALLOW") return lease;
    try {
      // A decision names only one of the policies.
      for (const { policy } of await this.#server.usage(this.#ask)) {
        const inspect: Command = ["RL.INSPECT", ...subject(this.#ask), "POLICY", policy];
        const reply = await this.#server.call(inspect);
        const bucket = readMap(reply) as { algorithm?: string; windowMs: number };
        if (bucket.algorithm === "concurrency") lease = Math.min(lease, bucket.windowMs);
      }
    } catch (error) {
      if (error instanceof AccessError) return this.#assumedLease;
      throw error;
    }
    return lease;
  }
}
