// Holds the reservation of a middleware while the handler runs.
import type { Writable } from "node:stream";
import { type Costs, withCosts, zeroed } from "./commands.js";
import type { Reservation } from "./reservation.js";

const POLL_MS = 100;
// How long the handler of a visitor who is gone may stay silent: before its response has begun, and afterwards if it
// reports the cost. The second is short, because a stream that is piped to such a visitor is never ended.
const SILENT_BEFORE_MS = 30_000;
const SILENT_AFTER_MS = 1000;

export class Ticket {
  #final?: Costs;
  #ended = false;
  #silentMs = 0;

  constructor(
    private readonly reservation: Reservation,
    private readonly estimate: Costs,
    private readonly handlerCost: boolean,
  ) {}

  /** Sets the costs of the settlement, and reports whether that is still to come. */
  report(costs: Costs): boolean {
    if (this.#ended) return false;
    this.#final = withCosts(this.#final ?? this.estimate, costs);
    this.#silentMs = 0;
    return true;
  }

  /** Returns the estimates that nothing has replaced: those of the attributes, or without any the cost. */
  waive(): void {
    const costs = zeroed(this.estimate);
    this.#final ??= Object.keys(costs).length > 0 ? { costs } : { cost: 0 };
  }

  /** Waits for the end of a request. A disconnect alone is not the end, because the handler goes on working. */
  handled(socket: Writable, response: Writable & { headersSent: boolean }): Promise<void> {
    if (this.handlerCost) this.#watchWrites(response);
    const silentAfterMs = this.handlerCost ? SILENT_AFTER_MS : 0;
    return new Promise((resolve) => {
      const timer = setInterval(() => {
        if (!socket.destroyed) return;
        this.#silentMs += POLL_MS;
        const patienceMs = response.headersSent ? silentAfterMs : SILENT_BEFORE_MS;
        if (response.writableEnded || this.#silentMs >= patienceMs) finish();
      }, POLL_MS).unref();
      const finish = () => {
        clearInterval(timer);
        resolve();
      };
      response.once("finish", finish);
    });
  }

  end(): void {
    this.#ended = true;
    this.reservation.settle(this.#final).catch(() => {}); // the limiter has logged it
  }

  /** After a disconnect, no event shows that the handler still writes. */
  #watchWrites(response: Writable): void {
    const write = response.write.bind(response);
    response.write = (...args: unknown[]): boolean => {
      this.#silentMs = 0;
      return Reflect.apply(write, response, args) as boolean;
    };
  }
}
