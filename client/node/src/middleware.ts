// Middleware for Express and Fastify. It declares what it needs of them, and imports neither.
// It also works without a connection, as under Fastify's inject() or an adapter for AWS Lambda. It settles after the
// response, so a platform that then freezes the process delays the settlement.
import type { Writable } from "node:stream";
import { inspect } from "node:util";
import { type Costs, flag, present, refuseUnknown } from "./commands.js";
import { Denials } from "./denials.js";
import type { Limiter } from "./limiter.js";
import { type Identified, Question } from "./question.js";
import { hasLeft, isUpgrade, type Request, uriOf } from "./request.js";
import type { Response } from "./response.js";
import { type Decision, InvalidError } from "./results.js";
import { matcher } from "./routes.js";
import { type Rule, Visit } from "./visit.js";

const COST_NAME = /^(?!(client|tier|endpoint|address|host)$)[a-zA-Z0-9][\w.-]{0,63}$/;
const VISITS = Symbol("visits");

/** A request, with its visit of each middleware that has allowed it. */
type Admitted = Request & { [VISITS]?: readonly Visit[] };

export interface MiddlewareOptions<R, Reply = unknown> {
  /** The header with the API key of a client's record, such as X-Api-Key or Authorization. */
  apiKeyHeader?: string;
  identify?: (request: R) => Identified | Promise<Identified>;
  /** The costs from `identify` are estimates, which the handler replaces with `setCost`. */
  handlerCost?: boolean;
  /** Which responses count, by the name in a policy's COST. The name `cost` stands for the request's own cost. */
  countIf?: Record<string, (status: number) => boolean>;
  /**
   * Writes the response to a denied request, or with Fastify returns its body. Status 429 and the rate limit headers
   * are already set. It may be asynchronous, and is not called for status 400 or 414.
   */
  denied?: (request: R, response: Reply, decision: Decision) => unknown;
  /** Whether a denied visitor stays denied while no node answers. The default is true. */
  repeatDenials?: boolean;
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
  sent?: boolean;
  send(body: never): unknown;
}

type Handler<R, Reply> = (request: R, reply: Reply, next: (error?: Error) => void) => void;

/**
 * Applies the server's policies to each request: `app.use(expressLimit(limiter))`. Policies match the whole path, and
 * also the path without a mount around the middleware, or after an earlier change of `req.url`.
 */
export function expressLimit<R extends Request, Reply extends RawResponse = RawResponse>(
  limiter: Limiter,
  options: MiddlewareOptions<R, Reply> = {},
): Handler<R, Reply> {
  const admit = admission(limiter, options, (response, body) => response.end(body));
  return (request, response, next) => {
    admit(request, response, response, next).catch(next);
  };
}

/**
 * Applies the server's policies to each request: `app.addHook("onRequest", fastifyLimit(limiter))`. Policies match the
 * path before and after `rewriteUrl`. A plugin's `prefix` is a part of the route.
 */
export function fastifyLimit<R extends Request, Reply extends FastifyReply = FastifyReply>(
  limiter: Limiter,
  options: MiddlewareOptions<R, Reply> = {},
): Handler<NoInfer<R>, FastifyReply> {
  const admit = admission(limiter, options, (reply, body) => reply.send(body as never), sendReturned);
  return (request, reply, next) => {
    admit(request, reply as Reply, reply.raw, next).catch(next);
  };
}

/** Sends what `denied` has returned, as Fastify does for a handler, unless `denied` answers by itself. */
function sendReturned(reply: FastifyReply, returned: unknown): void {
  const answered = reply.sent || reply.raw.headersSent;
  const isTimer = "hasRef" in Object(returned);
  const answersLater = returned === undefined || returned === reply.raw || isTimer; // pipe() returns raw
  if (!answered && !answersLater) reply.send(returned as never);
}

/**
 * Reports the total costs so far of a request. The last values are charged when the response ends, and an omitted one
 * stays as it is. The result is false if no middleware with handlerCost has the request, or if it has been settled.
 */
export function setCost(request: Request, costs: Costs): boolean {
  return visitsOf(request).map(({ ticket }) => ticket?.report(costs)).includes(true);
}

/** Returns the decision that has allowed a request. Of several, it is that with the fewest remaining units. */
export function decisionOf(request: Request): Decision | undefined {
  const remaining = ({ decision }: Visit) => (decision?.perWindow ? decision.remaining : Number.MAX_VALUE);
  return [...visitsOf(request)].sort((a, b) => remaining(a) - remaining(b))[0]?.decision;
}

function visitsOf(request: Admitted): readonly Visit[] {
  return request[VISITS] ?? [];
}

function admission<R extends Admitted, Reply>(
  limiter: Limiter,
  options: MiddlewareOptions<R, Reply>,
  send: (reply: Reply, body?: Buffer) => unknown,
  afterDenied: (reply: Reply, returned: unknown) => void = () => {},
) {
  const rule = ruleOf(limiter, options);
  const { apiKeyHeader = "", identify, denied, exclude = [] } = present(options);
  const excluded = matcher(exclude);
  const counted = rule.countIf.map(([name]) => name);

  const refuse = async (request: R, reply: Reply, raw: RawResponse, refusal: Response, decision?: Decision) => {
    for (const { ticket } of visitsOf(request)) ticket?.waive();
    const own = denied && decision;
    raw.statusCode = refusal.status ?? raw.statusCode;
    for (const [name, value] of Object.entries(refusal.headers)) {
      if (!own || name !== "content-type") raw.setHeader(name, value);
    }
    if (own) afterDenied(reply, await denied(request, reply, { ...decision }));
    else send(reply, request.method === "HEAD" ? undefined : refusal.body); // rejectNonStandardBodyWrites would throw
  };

  return async (request: R, reply: Reply, raw: RawResponse, pass: () => void): Promise<void> => {
    if (exclude.length > 0 && excluded(uriOf(request)) && !isUpgrade(request)) return pass();
    const question = Question.of(request, identify && (await identify(request)), apiKeyHeader, counted);
    if (!(question instanceof Question)) return refuse(request, reply, raw, question);
    const visit = new Visit(rule, request, question);
    const earlier = visitsOf(request);
    if (earlier.length > 0 && (await visit.joins(earlier))) return pass();
    try {
      const response = await visit.decide();
      // The address of a visitor who is gone may have been unknown, so a block may have missed it.
      if (hasLeft(request)) return;
      if (response.status) return await refuse(request, reply, raw, response, visit.decision);
      const { headers } = response;
      const tighter = Number(raw.getHeader("x-ratelimit-remaining")) <= Number(headers["x-ratelimit-remaining"]);
      if (!tighter) {
        for (const name in headers) raw.setHeader(name, headers[name] as string);
      }
      request[VISITS] = [...earlier, visit];
      const end = visit.ticket?.handled(request, raw);
      pass();
      if (end) await end;
    } finally {
      visit.ticket?.end();
    }
  };
}

function ruleOf(limiter: Limiter, options: MiddlewareOptions<never, never>): Rule {
  refuseUnknown(options, ["apiKeyHeader", "identify", "handlerCost", "countIf", "denied", "repeatDenials", "exclude"]);
  const { handlerCost = false, countIf = {}, denied, repeatDenials = true } = present(options);
  if (denied !== undefined && typeof denied !== "function") {
    throw new InvalidError(`denied must be a function, got ${inspect(denied)}`);
  }
  const entries = Object.entries(countIf);
  const plain = typeof countIf === "object" && !(Symbol.iterator in countIf);
  if (!plain || entries.some(([name, counts]) => !COST_NAME.test(name) || typeof counts !== "function")) {
    const example = "such as { failures: (status) => status >= 400 }";
    throw new InvalidError(`countIf must map names of costs to functions, ${example}, got ${inspect(countIf)}`);
  }
  return {
    limiter,
    handlerCost: flag("handlerCost", handlerCost),
    countIf: entries,
    denials: flag("repeatDenials", repeatDenials) ? new Denials(limiter) : undefined,
  };
}
