// Middleware for Express and Fastify. It declares what it needs of them, and imports neither.
import type { Writable } from "node:stream";
import { setTimeout as delay } from "node:timers/promises";
import { type Costs, flag, MAX_ATTRS, MAX_TEXT_BYTES, present, refuseUnknown } from "./commands.js";
import { VISIT, type VisitOptions } from "./commands.js";
import type { Limiter } from "./limiter.js";
import { aliasesOf, apiKeyOf, bounded, hostName, type Request, uriOf } from "./request.js";
import { BAD_REQUEST, LONG_PATH, respond, type Response } from "./response.js";
import { type Decision, DeniedError } from "./results.js";
import { matcher } from "./routes.js";
import { says } from "./server.js";
import { Ticket } from "./ticket.js";

// Routers take a dot segment for a parameter. A server before 0.4.0 would apply only the policy of another path.
const MISREAD_PATH = /\/\.\.?([/#]|$)/;
const TICKETS = Symbol("tickets");

/** A request, with the ticket of each middleware with handlerCost that it has passed. */
type Admitted = Request & { [TICKETS]?: Ticket[] };

/** What the application knows about a request. The default client is the visitor's address. */
export interface Identity extends Costs {
  client?: string;
  tier?: string;
  attrs?: Record<string, string | number | null | undefined>;
}

/** Whatever is null is absent. */
type Identified = { [Name in keyof Identity]?: Identity[Name] | null } | null | undefined;

export interface MiddlewareOptions<R> {
  /** The header with the API key of a client's record, such as X-Api-Key or Authorization. */
  apiKeyHeader?: string;
  identify?: (request: R) => Identified | Promise<Identified>;
  /** The costs from `identify` are estimates, which the handler replaces with `setCost`. */
  handlerCost?: boolean;
  /** Routes that are neither decided nor charged, such as "GET /health". They have the whole path. */
  exclude?: readonly string[];
}

interface RawResponse extends Writable {
  statusCode: number;
  headersSent: boolean;
  getHeader(name: string): unknown;
  setHeader(name: string, value: string): unknown;
}

interface FastifyReply {
  raw: RawResponse;
  send(body: never): unknown;
}

type Handler<R, Reply> = (request: R, reply: Reply, next: (error?: Error) => void) => void;

/** Applies the server's policies to each request: `app.use(expressLimit(limiter))`. */
export function expressLimit<R extends Request>(
  limiter: Limiter,
  options: MiddlewareOptions<R> = {},
): Handler<R, RawResponse> {
  const admit = admission(limiter, options);
  return (request, response, next) => {
    admit(request, response, next, (body) => response.end(body)).catch(next);
  };
}

/** Applies the server's policies to each request: `app.addHook("onRequest", fastifyLimit(limiter))`. */
export function fastifyLimit<R extends Request>(
  limiter: Limiter,
  options: MiddlewareOptions<R> = {},
): Handler<NoInfer<R>, FastifyReply> {
  const admit = admission(limiter, options);
  return (request, reply, next) => {
    admit(request, reply.raw, next, (body) => reply.send(body as never)).catch(next);
  };
}

/**
 * Reports the total costs so far of a request. The last values are charged when the response ends, and an omitted one
 * stays as it is. The result is false if no middleware with handlerCost has the request, or if it has been settled.
 */
export function setCost(request: Request, costs: Costs): boolean {
  return ticketsOf(request).map((ticket) => ticket.report(costs)).includes(true);
}

function ticketsOf(request: Admitted): Ticket[] {
  return request[TICKETS] ?? [];
}

function admission<R extends Request>(limiter: Limiter, options: MiddlewareOptions<R>) {
  refuseUnknown(options, ["apiKeyHeader", "identify", "handlerCost", "exclude"]);
  const { apiKeyHeader = "", identify, handlerCost = false, exclude = [] } = present(options);
  flag("handlerCost", handlerCost);
  const excluded = matcher(exclude);
  return async (request: R, raw: RawResponse, pass: () => void, refuse: (body?: Buffer) => void): Promise<void> => {
    if (excluded(uriOf(request))) return pass();
    const visit = new Visit(limiter, request, handlerCost);
    const { headers, status, body } = await visit.decide(apiKeyHeader, (await identify?.(request)) ?? {});
    try {
      if (request.socket.destroyed) return; // its address may have been unknown, so a block may have missed it
      const tighter = Number(raw.getHeader("x-ratelimit-remaining")) <= Number(headers["x-ratelimit-remaining"]);
      if (status || !tighter) {
        for (const [name, value] of Object.entries(headers)) raw.setHeader(name, value);
      }
      if (status) {
        for (const outer of ticketsOf(request)) outer.waive(); // the handler will not run
        raw.statusCode = status;
        return refuse(request.method === "HEAD" ? undefined : body); // rejectNonStandardBodyWrites would throw
      }
      if (handlerCost) Object.assign(request, { [TICKETS]: [...ticketsOf(request), visit.ticket] });
      const end = visit.ticket?.handled(request.socket, raw);
      pass();
      await end;
    } finally {
      visit.ticket?.end();
    }
  };
}

class Visit {
  ticket?: Ticket; // of a concurrency limit, or for handlerCost

  constructor(
    private readonly limiter: Limiter,
    private readonly request: Request,
    private readonly handlerCost: boolean,
  ) {}

  async decide(apiKeyHeader: string, identity: NonNullable<Identified>): Promise<Response> {
    refuseUnknown(identity, ["client", "tier", "attrs", "cost", "costs"]);
    const { client, tier, cost } = present(identity);
    const { headers, hostname, ip } = this.request;
    const uri = uriOf(this.request);
    const aliases = aliasesOf(this.request).join(" ");
    if ([uri, aliases].some((text) => Buffer.byteLength(text) > MAX_TEXT_BYTES)) return LONG_PATH;
    const apiKey = apiKeyOf(this.request, apiKeyHeader);
    if (!apiKey) return BAD_REQUEST;
    const attrs = present(identity.attrs);
    const costs = present(identity.costs) as Record<string, number>;
    const names = Object.keys(attrs).length + Object.keys(costs).length;
    const host = hostname || headers.host;
    if (host && names < MAX_ATTRS - 1) attrs.host ??= hostName(host); // the address is one too
    const asked = Date.now();
    let decision: Decision;
    try {
      decision = await this.check(bounded(client), {
        uri,
        [VISIT]: { aliases, apiKey },
        address: bounded(ip),
        tier: bounded(tier),
        attrs: Object.fromEntries(Object.entries(attrs).map(([name, value]) => [name, bounded(value)])),
        cost,
        costs,
      });
    } catch (error) {
      if (says(error, "URI:")) return LONG_PATH;
      if (says(error, "URI") || says(error, "APIKEY ")) return BAD_REQUEST;
      if (!(error instanceof DeniedError)) throw error;
      decision = error.decision;
    }
    if (decision.allowed && MISREAD_PATH.test(uri)) return BAD_REQUEST;
    const response = respond(decision, asked, Date.now());
    if (decision.allowed && decision.waitMs) await delay(decision.waitMs); // a leaky bucket
    return response;
  }

  private async check(client: string | undefined, options: VisitOptions): Promise<Decision> {
    const name = client || options.address || "-"; // all visitors without an IP address share a bucket
    try {
      return await this.admit(name, options);
    } catch (error) {
      if (!says(error, "ADDRESS must be")) throw error;
      return this.check(client, { ...options, address: undefined });
    }
  }

  /** Reserves only if the request needs it, because that costs another call and fails with a leaky bucket. */
  private async admit(client: string, options: VisitOptions): Promise<Decision> {
    try {
      if (!this.handlerCost) return await this.limiter.check(client, options);
    } catch (error) {
      if (!says(error, "ID is required with concurrency")) throw error;
    }
    const reservation = await this.limiter.reserve(client, options);
    this.ticket = new Ticket(reservation, { cost: options.cost, costs: options.costs }, this.handlerCost);
    return reservation.decision;
  }
}
