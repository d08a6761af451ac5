// Turns arguments into commands, and replies into results. The server checks all but types and sizes.
import { inspect } from "node:util";
import { type Decision, InvalidError, type Usage } from "./results.js";

// The server closes a connection that sends far more, which would make other calls fail open.
export const MAX_TEXT_BYTES = 8192;
export const MAX_ATTRS = 16;
const MAX_UNITS = 1e12;
const SOURCE_FALLBACK = 2;
export const OWN_COST = "cost"; // the name of the request's COST in countIf
export const PRICE = "price"; // the cost whose estimate may come from the server's prices
const TEXT_OPTIONS = ["tier", "endpoint", "uri", "address", "apiKey"] as const;
const BUCKET_OPTIONS = ["policy", ...TEXT_OPTIONS, "attrs"];
const TEXT_WORDS = TEXT_OPTIONS.map((name) => ({ name, word: name.toUpperCase() }));

/** A duration with its unit, such as "500ms", "60s" or "1h30m". */
export type Window = string;
export type Command = [name: string, ...words: (string | number | Buffer)[]];

export interface Costs {
  cost?: number;
  /** By the attribute that a policy's COST names. */
  costs?: Record<string, number>;
}

/** What policies match, as in RL.CHECK, and the costs. */
export interface CheckOptions extends Costs {
  tier?: string;
  endpoint?: string;
  uri?: string;
  address?: string;
  apiKey?: string;
  attrs?: Record<string, string | number | null | undefined>;
}

/** The key of the middleware's own option for `check` and `reserve`: ALIAS, APIKEY and the query of `uri`, if any. */
export const VISIT = Symbol("visit");
export interface VisitOptions extends CheckOptions {
  [VISIT]?: { aliases: string; apiKey: Buffer; query?: Buffer };
}

/** The key of the middleware's own option for `settle`: the costs that are 0, even if they were not reserved. */
export const FREE = Symbol("free");
export interface Settlement extends Costs {
  [FREE]?: string[];
}

/** The key of the limiter's method with which the middleware logs. */
export const WARN = Symbol("warn");

export interface AllowOptions {
  cost?: number;
  burst?: number;
  algo?: string;
}

export type PauseOptions = Omit<AllowOptions, "cost">;

/** Selects a client's bucket in a policy, by the attributes that the policy counts by. */
export interface BucketOptions extends Omit<CheckOptions, keyof Costs> {
  policy?: string;
}

/** `limit` and `window` choose among a key's buckets. The default is the one that was charged last. */
export interface RefundOptions extends BucketOptions {
  limit?: number;
  window?: Window;
}

/** One request. Its costs are separate, because a settlement replaces them. */
export interface Ask extends Costs {
  costs: Record<string, number>;
  name: "RL.ALLOW" | "RL.CHECK";
  words: (string | number | Buffer)[];
  concurrency?: boolean;
  leaky?: boolean;
  withAlgo?: boolean;
}

export function text(name: string, value: unknown): string {
  if (typeof value !== "string") throw new InvalidError(`${name} must be a string, got ${typeof value}`);
  const bytes = Buffer.byteLength(value);
  if (bytes > MAX_TEXT_BYTES) throw new InvalidError(`${name} must be at most ${MAX_TEXT_BYTES} bytes, got ${bytes}`);
  return value;
}

export function integer(name: string, value: unknown, least = 0, most = MAX_UNITS): number {
  if (typeof value === "number" && Number.isInteger(value) && value >= least && value <= most) return value;
  throw new InvalidError(`${name} must be an integer from ${least} to ${most}, got ${inspect(value)}`);
}

/** Refuses a number, also as a text, because JavaScript counts in milliseconds and the server in seconds. */
function withUnit(name: string, value: unknown): string {
  if (typeof value === "string" && Number.isNaN(Number(value))) return text(name, value);
  throw new InvalidError(`${name} must be a string with a unit, such as "60s" or "500ms", got ${inspect(value)}`);
}

export function flag(name: string, value: unknown): boolean {
  if (typeof value !== "boolean") throw new InvalidError(`${name} must be true or false, got ${inspect(value)}`);
  return value;
}

export function refuseUnknown(options: unknown, known: string[]): void {
  if (!options || typeof options !== "object") {
    throw new InvalidError(`expected an object with any of ${known.join(", ")}, got ${typeof options}`);
  }
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown) throw new InvalidError(`unknown option ${inspect(unknown)}: the options here are ${known.join(", ")}`);
}

/** Leaves out the values that are null or undefined. */
export function present<T extends object>(values: T | null | undefined): { [K in keyof T]?: NonNullable<T[K]> } {
  if (!values) return {};
  const copy = { ...values } as Record<string, unknown>;
  for (const name in copy) {
    if (copy[name] === null || copy[name] === undefined) delete copy[name];
  }
  return copy as object;
}

/** `more` names further options, which the caller reads. */
export function allow(key: string, limit: unknown, window: unknown, options: AllowOptions, ...more: string[]): Ask {
  refuseUnknown(options, ["cost", "burst", "algo", ...more]);
  const { cost = 1, burst, algo } = present(options);
  const words = [text("key", key), integer("limit", limit, 1), withUnit("window", window)];
  if (burst !== undefined) words.push(integer("burst", burst));
  if (algo !== undefined) words.push("ALGO", text("algo", algo));
  const concurrency = algo?.toLowerCase() === "concurrency";
  const leaky = algo?.toLowerCase() === "leaky-bucket";
  return { name: "RL.ALLOW", words, cost, costs: {}, concurrency, leaky };
}

export function pause(key: string, limit: number, window: Window, duration: Window, options: PauseOptions): [Ask, string] {
  refuseUnknown(options, ["burst", "algo"]);
  return [allow(key, limit, window, options), withUnit("duration", duration)];
}

export function check(client: string, options: VisitOptions, ...more: string[]): Ask {
  refuseUnknown(options, [...TEXT_OPTIONS, "attrs", "cost", "costs", ...more]);
  const cost = options.cost ?? undefined;
  const costs = options.costs ?? {};
  const attrs = present(options.attrs);
  const visit = options[VISIT];
  const words: Ask["words"] = [text("client", client)];
  for (const { name, word } of TEXT_WORDS) {
    const value = options[name] ?? "";
    if (value === "") continue;
    const checked = text(name, value);
    words.push(word, name === "uri" && visit?.query ? Buffer.concat([Buffer.from(checked), visit.query]) : checked);
  }
  const names = Object.keys(attrs).length + Object.keys(costs).length;
  if (names > MAX_ATTRS) throw new InvalidError(`attrs and costs must have at most ${MAX_ATTRS} names, got ${names}`);
  for (const name of Object.keys(attrs)) {
    const value = attrs[name];
    words.push("ATTR", text("the name of an attribute", name), text(name, Number.isFinite(value) ? `${value}` : value));
  }
  const ask: Ask = { name: "RL.CHECK", words, cost, costs: { ...costs } };
  if (!visit) return ask;
  if (visit.apiKey.length > 0) ask.words.push("APIKEY", visit.apiKey);
  if (visit.aliases) ask.words.push("ALIAS", visit.aliases);
  ask.withAlgo = true;
  return ask;
}

export function refund(key: string, units: number, options: RefundOptions): Command {
  refuseUnknown(options, ["limit", "window", ...BUCKET_OPTIONS]);
  const { limit, window, ...others } = present(options);
  const named = limit === undefined && window === undefined ? [] : allow(key, limit, window, {}).words.slice(1);
  return ["RL.REFUND", ...bucket(key, others, integer("units", units), ...named)];
}

/** Returns the arguments of RL.REFUND or RL.RESET. `more` follow the key. */
export function bucket(key: string, options: BucketOptions, ...more: Ask["words"]): Ask["words"] {
  refuseUnknown(options, BUCKET_OPTIONS);
  const { policy, ...request } = present(options);
  const words = [text("key", key), ...more];
  if (policy !== undefined) return [...words, ...check(key, request).words.slice(1), "POLICY", text("policy", policy)];
  const given = Object.keys(request);
  if (given.length > 0) throw new InvalidError(`policy is required with ${given.join(", ")}`);
  return words;
}

/** Returns the arguments that select the buckets. */
export function subject(ask: Ask): Ask["words"] {
  const words = [...ask.words];
  for (const name of Object.keys(ask.costs)) {
    words.push("ATTR", text("the name of a cost", name), integer(name, ask.costs[name]));
  }
  return words;
}

export function command(ask: Ask, ...options: string[]): Command {
  const cost = ask.cost === undefined ? [] : ["COST", integer("cost", ask.cost)];
  const withAlgo = ask.withAlgo ? ["WITHALGO"] : [];
  return [ask.name, ...subject(ask), ...cost, ...options, ...withAlgo];
}

/** Returns `reserved` with other costs. An omitted one stays as it is. */
export function withCosts<T extends Costs>(reserved: T, final: Settlement): T {
  refuseUnknown(final, ["cost", "costs"]);
  const costs = { ...reserved.costs };
  for (const [name, cost] of Object.entries(final.costs ?? {})) {
    if (name !== PRICE && !Object.hasOwn(costs, name)) {
      throw new InvalidError(`costs may only have ${PRICE} and the reserved names, got ${JSON.stringify(name)}`);
    }
    costs[name] = integer(name, cost);
  }
  let { cost } = present(final);
  for (const name of final[FREE] ?? []) {
    if (name === OWN_COST) cost = 0;
    if (name !== OWN_COST || Object.hasOwn(costs, name)) costs[name] = 0;
  }
  return { ...reserved, cost: cost === undefined ? reserved.cost : integer("cost", cost), costs };
}

export function zeroed({ costs = {} }: Costs): Record<string, number> {
  return Object.fromEntries(Object.keys(costs).map((name) => [name, 0]));
}

type DecisionReply = [number, number, number, number, number, (string | null)?, ...number[]];

/** The middleware's decisions have the policy's ALGO. */
export interface VisitDecision extends Decision {
  algorithm?: string;
}

export function readDecision(reply: unknown): VisitDecision {
  const [granted, limit, remaining, waitMs, resetMs, policy = null, ...aboutPolicy] = reply as DecisionReply;
  const [, perWindow = 0, windowMs = 0, source, algorithm, reason] = aboutPolicy;
  const fallback = source === SOURCE_FALLBACK;
  const decision = { allowed: granted > 0, limit, remaining, waitMs, resetMs, policy, perWindow, windowMs, fallback };
  if (String(reason) === "busy") Object.assign(decision, { busy: true });
  return typeof algorithm === "string" ? Object.assign(decision, { algorithm }) : decision;
}

/** Reads a map, which may be null, and turns reset_ms into resetMs. */
export function readMap(reply: unknown): object {
  const items = (reply ?? []) as unknown[];
  const map: Record<string, unknown> = {};
  for (let i = 0; i < items.length; i += 2) map[String(items[i]).replace(/_ms$/, "Ms")] = items[i + 1];
  return map;
}

export function readUsage(reply: unknown): Usage[] {
  return (reply as unknown[]).map(readMap) as Usage[];
}
