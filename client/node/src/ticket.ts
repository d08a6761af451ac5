// Holds the reservation of a middleware while the handler runs.
import type { Writable } from "node:stream";
import { type Costs, flag, FREE, OWN_COST, PRICE, type Settlement, WARN, withCosts } from "./commands.js";
import type { Limiter } from "./limiter.js";
import { type Question, requireRoom } from "./question.js";
import { isUpgrade, type Request } from "./request.js";
import type { Reservation } from "./reservation.js";

const POLL_MS = 100;
// How long the handler of a visitor who is gone may stay silent: before its response has begun, and afterwards if it
// reports the cost. The second is short, because a stream that is piped to such a visitor is never ended.
const SILENT_BEFORE_MS = 30_000;
const SILENT_AFTER_MS = 1000;

type Counts = (status: number) => boolean;
type Outgoing = Writable & { headersSent: boolean; statusCode: number };

/** The options of a middleware that change a settlement. */
export interface Settling {
  handlerCost: boolean;
  countIf: [name: string, counts: Counts][];
}

export class Ticket {
  #handlerCost = false;
  readonly #countIf: Settling["countIf"] = [];
  readonly #free: string[] = []; // the costs that are settled as 0
  #final?: Costs;
  #status?: number; // unless the visitor left before the response began, or the request became a WebSocket
  #lastCall?: "write" | "end"; // of the handler, on its response
  #ended = false;
  #silentMs = 0;

  constructor(
    private readonly limiter: Limiter,
    private readonly reservation: Reservation,
    private readonly question: Question,
  ) {}

  add({ handlerCost, countIf }: Settling): void {
    const counted = new Set([...this.#countIf, ...countIf].map(([name]) => name));
    requireRoom(this.question.options, [...counted]);
    this.#handlerCost ||= handlerCost;
    this.#countIf.push(...countIf);
  }

  /** Sets the costs of the settlement, and reports whether that is still to come. */
  report(reported: Costs): boolean {
    if (this.#ended || !this.#handlerCost) return false;
    const { cost, costs } = this.question.options;
    this.#final = withCosts(this.#final ?? { cost, costs }, reported);
    this.#silentMs = 0;
    return true;
  }

  /** Returns what was reserved for the work of a handler that will not run. */
  waive(): void {
    this.#free.push(...this.#countIf.map(([name]) => name));
    if (this.#handlerCost && !this.#final) {
      const estimates = Object.keys(this.question.options.costs);
      this.#free.push(...(estimates.length > 0 ? estimates : [OWN_COST]));
    }
    if (!this.#final && this.question.hasRoomFor([...this.#free, PRICE])) this.#free.push(PRICE);
  }

  /** Returns everything, as for a request that was denied. */
  cancel(): void {
    this.#free.push(OWN_COST, ...Object.keys(this.question.options.costs));
  }

  /** Waits for the end of a request. A disconnect alone is not the end, because the handler goes on working. */
  handled(request: Request, response: Outgoing): Promise<void> {
    const { socket } = request;
    this.#watch(socket, response, "write");
    this.#watch(socket, response, "end");
    return new Promise((resolve) => {
      const ended = () => this.#lastCall === "end" || response.writableEnded;
      const timer = setInterval(() => {
        if (ended() && response.writableFinished) return finish(); // a mock may emit no events
        if (!socket?.destroyed && !response.destroyed) return;
        this.#silentMs += POLL_MS;
        const silentAfterMs = this.#handlerCost ? SILENT_AFTER_MS : 0;
        const patienceMs = response.headersSent || this.#lastCall ? silentAfterMs : SILENT_BEFORE_MS;
        if (ended() || this.#silentMs >= patienceMs) finish();
      }, POLL_MS).unref();
      const finish = () => {
        clearInterval(timer);
        resolve();
      };
      response.once("finish", () => ended() && finish()); // HTTP/2 emits this after a disconnect too
      if (!isUpgrade(request)) return;
      // Any visitor can ask for an upgrade. It has happened only if something other than the response has answered.
      const before = socket.bytesWritten;
      socket.once("close", () => {
        if (!response.headersSent && socket.bytesWritten !== before) finish();
      });
    });
  }

  end(): void {
    this.#ended = true;
    const uncounted = this.#countIf.filter(([name, counts]) => !this.#counts(name, counts)).map(([name]) => name);
    const settlement: Settlement = { ...this.#final, [FREE]: [...this.#free, ...uncounted] };
    this.reservation.settle(settlement).catch(() => {}); // the limiter has logged it
  }

  #counts(name: string, counts: Counts): boolean {
    try {
      return this.#status === undefined || flag("its result", counts(this.#status));
    } catch (error) {
      this.limiter[WARN](`countIf failed for ${name}, so the response counts`, new Error(String(error)));
      return true;
    }
  }

  /** After a disconnect, no event shows that the handler still writes, or that it has ended. */
  #watch(socket: Writable | undefined, response: Outgoing, method: "write" | "end"): void {
    const original = response[method].bind(response);
    response[method] = (...args: unknown[]): never => {
      if (!socket?.destroyed) this.#status ??= response.statusCode;
      if (this.#lastCall !== "end") this.#lastCall = method;
      this.#silentMs = 0;
      return Reflect.apply(original, response, args) as never;
    };
  }
}
