// Middleware for Express and Fastify. It declares what it needs of them, and imports neither.
import type { Writable } from "node:stream";
import { setTimeout as delay } from "node:timers/promises";
import { MAX_ATTRS, MAX_TEXT_BYTES, present, refuseUnknown, VISIT, type VisitOptions } from "./commands.js";
import type { Limiter } from "./limiter.js";
import { aliasesOf, apiKeyOf, bounded, hostName, type Request, utf8 } from "./request.js";
import type { Reservation } from "./reservation.js";
import { BAD_REQUEST, LONG_PATH, respond, type Response } from "./response.js";
import { type Decision, DeniedError } from "./results.js";
import { says } from "./server.js";

const POLL_MS = 100;
const DISCONNECTED_MS = 30_000; // how long the handler of a visitor who is gone may stay silent
// Routers take a dot segment for a parameter. A server before 0.4.0 would apply only the policy of another path.
const MISREAD_PATH = /\/\.\.?([/#]|$)/;

/** What the application knows about a request. The default client is the visitor's address. */
export interface Identity {
  client?: string;
  tier?: string;
  attrs?: Record<string, string | number | null | undefined>;
  cost?: number;
}

/** Whatever is null is absent. */
type Identified = { [Name in keyof Identity]?: Identity[Name] | null } | null | undefined;

export interface MiddlewareOptions<R> {
  /** The header with the API key of a client's record, such as X-Api-Key or Authorization. */
  apiKeyHeader?: string;
  identify?: (request: R) => Identified | Promise<Identified>;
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

function admission<R extends Request>(limiter: Limiter, options: MiddlewareOptions<R>) {
  refuseUnknown(options, ["apiKeyHeader", "identify"]);
  const { apiKeyHeader = "", identify } = present(options);
  return async (request: R, raw: RawResponse, pass: () => void, refuse: (body?: Buffer) => void): Promise<void> => {
    const visit = new Visit(limiter, request);
    const { headers, status, body } = await visit.decide(apiKeyHeader, (await identify?.(request)) ?? {});
    try {
      if (request.socket.destroyed) return; // its address may have been unknown, so a block may have missed it
      const tighter = Number(raw.getHeader("x-ratelimit-remaining")) <= Number(headers["x-ratelimit-remaining"]);
      if (status || !tighter) {
        for (const [name, value] of Object.entries(headers)) raw.setHeader(name, value);
      }
      if (status) {
        raw.statusCode = status;
        return refuse(request.method === "HEAD" ? undefined : body); // rejectNonStandardBodyWrites would throw
      }
      const end = visit.reservation && handled(request.socket, raw);
      pass();
      await end;
    } finally {
      visit.reservation?.settle().catch(() => {}); // the limiter has logged it
    }
  };
}

/** Waits for the end of a request. A disconnect alone is not the end, because the handler goes on working. */
function handled(socket: Writable, response: RawResponse): Promise<void> {
  return new Promise((resolve) => {
    let polls = DISCONNECTED_MS / POLL_MS;
    const timer = setInterval(() => {
      if (socket.destroyed && (response.headersSent || response.writableEnded || --polls === 0)) finish();
    }, POLL_MS).unref();
    const finish = () => {
      clearInterval(timer);
      resolve();
    };
    response.once("finish", finish);
  });
}

class Visit {
  reservation?: Reservation; // of a concurrency limit

  constructor(
    private readonly limiter: Limiter,
    private readonly request: Request,
  ) {}

  async decide(apiKeyHeader: string, identity: NonNullable<Identified>): Promise<Response> {
    refuseUnknown(identity, ["client", "tier", "attrs", "cost"]);
    const { client, tier, cost } = present(identity);
    const { method, originalUrl, headers, hostname, ip } = this.request;
    const uri = `${method} ${utf8(originalUrl).split("?", 1)[0]}`;
    const aliases = aliasesOf(this.request).join(" ");
    if ([uri, aliases].some((text) => Buffer.byteLength(text) > MAX_TEXT_BYTES)) return LONG_PATH;
    const apiKey = apiKeyOf(this.request, apiKeyHeader);
    if (!apiKey) return BAD_REQUEST;
    const attrs = present(identity.attrs);
    const host = hostname || headers.host;
    if (host && Object.keys(attrs).length < MAX_ATTRS - 1) attrs.host ??= hostName(host); // the address is one too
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
      return await this.limiter.check(name, options);
    } catch (error) {
      if (says(error, "ADDRESS must be")) return this.check(client, { ...options, address: undefined });
      if (!says(error, "ID is required with concurrency")) throw error;
    }
    this.reservation = await this.limiter.reserve(name, options);
    return this.reservation.decision;
  }
}
