// Builds what a middleware asks rlserver from a request and from the result of `identify`.
import { isDeepStrictEqual } from "node:util";
import { type Costs, MAX_ATTRS, MAX_TEXT_BYTES, OWN_COST, present, refuseUnknown } from "./commands.js";
import { PRICE, VISIT, type VisitOptions } from "./commands.js";
import { aliasesOf, apiKeyOf, bounded, folded, hostName, queryOf, type Request, uriOf } from "./request.js";
import { BAD_REQUEST, LONG_PATH, type Response } from "./response.js";
import { InvalidError } from "./results.js";

const IDENTITY = ["client", "tier", "attrs", "cost", "costs"];
const MAX_NAMES = MAX_ATTRS - 1; // the address is one too

/** What the application knows about a request. The default client is the visitor's address. */
export interface Identity extends Costs {
  client?: string;
  tier?: string;
  attrs?: Record<string, string | number | null | undefined>;
}

/** Whatever is null is absent. */
type Nullable<T> = { [Name in keyof T]?: T[Name] | null };
type Described = Nullable<Omit<Identity, "client"> & { client: string | number }>;

/** An identity, or only the client's name or number. */
export type Identified = Described | string | number | null | undefined;

type Options = VisitOptions & Required<Pick<VisitOptions, "uri" | "attrs" | "costs" | typeof VISIT>>;

export class Question {
  private constructor(
    private readonly named: string | undefined,
    readonly options: Options,
    private readonly addedHost: boolean,
  ) {}

  /** Returns a refusal for a request that cannot be described. The settlement may add the costs in `counted`. */
  static of(request: Request, identified: Identified, apiKeyHeader: string, counted: string[]): Question | Response {
    const identity = described(identified);
    const uri = uriOf(request);
    const aliases = aliasesOf(request).join(" ");
    if (Buffer.byteLength(uri) > MAX_TEXT_BYTES || Buffer.byteLength(aliases) > MAX_TEXT_BYTES) return LONG_PATH;
    const apiKey = apiKeyOf(request, apiKeyHeader);
    if (!apiKey) return BAD_REQUEST;
    const attrs = present(identity.attrs);
    const costs = present(identity.costs) as Record<string, number>;
    requireRoom({ attrs, costs }, counted);
    const room = roomBeside(attrs, costs, counted);
    const host = room > 0 && attrs.host === undefined && (request.hostname || request.headers.host);
    if (host) attrs.host = hostName(host);
    for (const name in attrs) attrs[name] = bounded(attrs[name]);
    const options = {
      uri,
      address: bounded(request.ip),
      tier: bounded(identity.tier ?? undefined),
      attrs,
      cost: identity.cost ?? undefined,
      costs,
      [VISIT]: { aliases, apiKey, query: queryOf(request) },
    };
    const client = Number.isSafeInteger(identity.client) ? `${identity.client}` : (identity.client as string);
    return new Question(bounded(client), options, Boolean(host));
  }

  get client(): string {
    return this.named || this.options.address || "-"; // all visitors without an IP address share a bucket
  }

  /** Whether the server's price applies, which a cost of the request replaces. */
  get paysPrice(): boolean {
    const { cost, costs, attrs } = this.options;
    return cost === undefined && !(PRICE in costs) && !(PRICE in attrs);
  }

  withoutAddress(): Question {
    return new Question(this.named, { ...this.options, address: undefined }, this.addedHost);
  }

  /** Describes the visitor alone: without the URI, the host and the costs, which change from request to request. */
  general(): VisitOptions {
    const { address, tier, attrs, [VISIT]: visit } = this.options;
    const own = this.addedHost ? { ...attrs, host: undefined } : attrs;
    return { address, tier, attrs: own, [VISIT]: { aliases: "", apiKey: visit.apiKey } };
  }

  /** Adds the route and the costs to that, but nothing that the visitor can spell in another way. */
  particular(): VisitOptions {
    const { uri, cost, costs } = this.options;
    return { ...this.general(), uri: folded(uri), cost, costs };
  }

  /** Ignores the query, and the aliases, which depend on where a middleware is mounted. */
  equals(other: Question): boolean {
    const compared = ({ client, options }: Question) => ({ client, ...options, [VISIT]: options[VISIT].apiKey });
    return isDeepStrictEqual(compared(this), compared(other));
  }

  /** Reports whether a settlement can add these costs. */
  hasRoomFor(names: string[]): boolean {
    return roomBeside(this.options.attrs, this.options.costs, names) >= 0;
  }
}

function described(identified: Identified): Described {
  if (identified === null || identified === undefined) return {};
  if (typeof identified === "string" || typeof identified === "number") return { client: identified };
  if (typeof identified !== "object" || Array.isArray(identified)) {
    const got = Array.isArray(identified) ? "an array" : typeof identified;
    const allowed = `the client's name, null, or an object with any of ${IDENTITY.join(", ")}`;
    throw new InvalidError(`identify must return ${allowed}, got ${got}`);
  }
  refuseUnknown(identified, IDENTITY);
  return identified;
}

/** Throws unless a settlement can add the costs of countIf. */
export function requireRoom({ attrs, costs }: Pick<Options, "attrs" | "costs">, counted: string[]): void {
  if (counted.length === 0 || roomBeside(attrs, costs, counted) >= 0) return;
  const names = [...Object.keys(attrs), ...new Set([...Object.keys(costs), ...counted])].join(", ");
  const rule = `at most ${MAX_NAMES} names, and a name of countIf must not be in attrs`;
  throw new InvalidError(`attrs, costs and countIf must have ${rule}, got ${names}`);
}

/** Returns how many further attributes fit into a command. It is negative if the added costs do not fit. */
function roomBeside(attrs: object, costs: object, added: string[]): number {
  const further = added.filter((name) => name !== OWN_COST && !Object.hasOwn(costs, name));
  if (further.some((name) => Object.hasOwn(attrs, name))) return -1;
  return MAX_NAMES - Object.keys(attrs).length - Object.keys(costs).length - further.length;
}
