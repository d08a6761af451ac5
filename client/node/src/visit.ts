// Decides one request in one middleware.
import { setTimeout as delay } from "node:timers/promises";
import { VISIT, WARN } from "./commands.js";
import type { Denials } from "./denials.js";
import type { Limiter } from "./limiter.js";
import type { Question } from "./question.js";
import type { Request } from "./request.js";
import { BAD_REQUEST, LONG_PATH, respond, type Response } from "./response.js";
import { type Decision, DeniedError, type Usage } from "./results.js";
import { says } from "./server.js";
import { type Settling, Ticket } from "./ticket.js";

// Routers take a dot segment for a parameter, so such a path is refused unless a policy denies it.
const MISREAD_PATH = /\/\.\.?([/#]|$)/;

/** What all visits of one middleware share. */
export interface Rule extends Settling {
  limiter: Limiter;
  denials?: Denials;
}

export class Visit {
  decision?: Decision;
  ticket?: Ticket; // of a concurrency limit, or for handlerCost or countIf
  #sent: Question; // without an address that the server refuses

  constructor(
    private readonly rule: Rule,
    private readonly request: Request,
    private readonly question: Question,
  ) {
    this.#sent = question;
  }

  /** Takes over the decision and the reservation of an earlier visit that has asked the same, if there is one. */
  async joins(earlier: readonly Visit[]): Promise<boolean> {
    const { rule, request, question } = this;
    const alike = earlier.filter((visit) => visit.request === request && visit.rule.limiter === rule.limiter);
    const last = alike.filter((visit) => visit.question.equals(question)).at(-1);
    if (!last) return false;
    const obstacle = await this.#obstacle(last).catch((error: Error) => error.message);
    if (obstacle) rule.limiter[WARN]("a request is charged twice", new Error(obstacle));
    else last.ticket?.add(rule);
    return !obstacle;
  }

  /** Says why the earlier visit does not do all that this one must do. */
  async #obstacle(earlier: Visit): Promise<string | undefined> {
    if (this.#settles && !earlier.ticket) return "give handlerCost and countIf to the first middleware that it passes";
    const { client, options } = earlier.#sent;
    const own = this.question.options[VISIT];
    if (!own.aliases || own.aliases === options[VISIT].aliases || earlier.decision?.error) return undefined;
    const { limiter } = this.rule;
    const [charged, needed] = await Promise.all([
      limiter.usage(client, options),
      limiter.usage(client, { ...options, [VISIT]: own } as typeof options),
    ]);
    const further = needed.find(({ policy }) => !charged.some((usage) => usage.policy === policy));
    const advice = "matches only below a mount, so write it for the whole path";
    if (further) return `the policy ${further.policy} ${advice}`;
    const price = priceIn(needed) ?? 0;
    const dearer = this.question.paysPrice && price > (priceIn(charged) ?? 1);
    return dearer ? `the price ${price} ${advice}` : undefined;
  }

  get #settles(): boolean {
    return this.rule.handlerCost || this.rule.countIf.length > 0;
  }

  async decide(): Promise<Response> {
    const misread = MISREAD_PATH.test(this.question.options.uri);
    const asked = Date.now();
    let decision: Decision;
    try {
      decision = await this.#ask(misread);
    } catch (error) {
      if (says(error, "URI:")) return LONG_PATH;
      if (says(error, "URI") || says(error, "APIKEY ")) return BAD_REQUEST;
      if (!(error instanceof DeniedError)) throw error;
      decision = error.decision;
    }
    const { denials } = this.rule;
    if (decision.error) decision = denials?.repeat(this.#sent, decision) ?? decision;
    if (!decision.allowed) this.ticket?.cancel();
    else if (misread) return BAD_REQUEST;
    this.decision = decision;
    const response = respond(decision, asked, Date.now());
    if (decision.allowed) denials?.forget(this.#sent, decision);
    else await denials?.learn(this.#sent, decision);
    if (decision.allowed && decision.waitMs) await delay(decision.waitMs); // a leaky bucket
    return response;
  }

  /** Reserves only if the request needs it, because that costs another call and fails with a leaky bucket. */
  async #ask(peek: boolean, reserves = this.#settles): Promise<Decision> {
    const { limiter } = this.rule;
    const { client, options } = this.#sent;
    try {
      if (peek) return await limiter.check(client, { ...options, peek });
      if (!reserves) return await limiter.check(client, options);
      const reservation = await limiter.reserve(client, options);
      this.ticket = new Ticket(limiter, reservation, this.#sent);
      this.ticket.add(this.rule);
      return reservation.decision;
    } catch (error) {
      if (!reserves && says(error, "ID is required with concurrency")) return this.#ask(peek, true);
      if (!says(error, "ADDRESS must be")) throw error;
      this.#sent = this.#sent.withoutAddress();
      return this.#ask(peek, reserves);
    }
  }
}

function priceIn(usages: Usage[]): number | undefined {
  return usages.find(({ price }) => price !== undefined)?.price;
}
