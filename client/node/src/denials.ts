// Remembers a middleware's denials, so that it can repeat them while no node answers.
import { createHash } from "node:crypto";
import { VISIT, type VisitDecision, type VisitOptions } from "./commands.js";
import type { Limiter } from "./limiter.js";
import type { Question } from "./question.js";
import type { Decision } from "./results.js";

const MAX_CLIENTS = 10_000;
const MAX_PER_CLIENT = 8;
const LONG_WAIT_MS = 1000; // a shorter denial is not worth a second call
const PEEK_PAUSE_MS = 10_000;

/** A denial, or without one the pause after a PEEK. */
interface Entry {
  denial?: Decision;
  since: number;
  until: number;
}

export class Denials {
  readonly #clients = new Map<string, Map<string, Entry>>();

  constructor(private readonly limiter: Limiter) {}

  async learn(question: Question, denial: VisitDecision): Promise<void> {
    if (denial.fallback || denial.algorithm === "concurrency") return;
    this.#put(question.client, digest(question.particular()), denial.waitMs, denial);
    if (denial.waitMs < 0 || denial.waitMs >= LONG_WAIT_MS) await this.#widen(question, denial.policy);
  }

  /** Forgets the denials that an allowed request disproves. */
  forget(question: Question, allowed: Decision): void {
    const entries = this.#clients.get(question.client);
    if (!entries?.size || allowed.fallback) return;
    entries.delete(digest(question.particular()));
    entries.delete(digest(question.general()));
  }

  /** Returns a denial whose wait has not ended, in place of the decision of failOpen. */
  repeat(question: Question, { error }: Decision): Decision | undefined {
    const { client } = question;
    const entry = this.#get(client, digest(question.particular())) ?? this.#get(client, digest(question.general()));
    if (!entry?.denial) return undefined;
    const elapsed = Math.floor(performance.now() - entry.since);
    const left = (ms: number) => (ms < 0 ? ms : Math.max(ms - elapsed, 0));
    const { waitMs, resetMs } = entry.denial;
    return { ...entry.denial, waitMs: left(waitMs), resetMs: left(resetMs), fallback: true, error };
  }

  /** Finds out whether the policy denies the visitor on every path. A reply does not say what a policy matches. */
  async #widen(question: Question, policy: string | null): Promise<void> {
    const { client } = question;
    const general = question.general();
    const key = digest(general);
    const pause = `${key} ${policy}`;
    if (this.#get(client, key)?.denial?.policy === policy || this.#get(client, pause)) return;
    this.#put(client, pause, PEEK_PAUSE_MS);
    const peeked = await this.limiter.check(client, { ...general, peek: true }).catch(() => undefined);
    if (!peeked || peeked.allowed || peeked.fallback || peeked.policy !== policy) return;
    this.#clients.get(client)?.delete(pause);
    this.#put(client, key, peeked.waitMs, peeked);
  }

  #get(client: string, key: string): Entry | undefined {
    const entries = this.#clients.get(client);
    const entry = entries?.get(key);
    if (!entries || !entry || entry.until <= performance.now()) return undefined;
    setNewest(entries, key, entry, MAX_PER_CLIENT);
    return entry;
  }

  #put(client: string, key: string, forMs: number, denial?: Decision): void {
    const since = performance.now();
    const entries = this.#clients.get(client) ?? new Map<string, Entry>();
    setNewest(entries, key, { denial, since, until: forMs < 0 ? Infinity : since + forMs }, MAX_PER_CLIENT);
    // The name may be a slice of a long header, which would stay in memory with it.
    setNewest(this.#clients, structuredClone(client), entries, MAX_CLIENTS);
  }
}

function setNewest<T>(map: Map<string, T>, key: string, value: T, most: number): void {
  map.delete(key);
  map.set(key, value);
  if (map.size > most) map.delete(map.keys().next().value as string);
}

/** A hash has a fixed size, and does not keep the API key. */
function digest(options: VisitOptions): string {
  const text = JSON.stringify([options, options[VISIT]?.apiKey.toString("latin1")]);
  return createHash("sha256").update(text).digest("base64");
}
