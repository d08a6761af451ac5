export type { AllowOptions, BucketOptions, CheckOptions, Costs, PauseOptions, RefundOptions, Window } from "./commands.js";
export { Limiter } from "./limiter.js";
export { decisionOf, expressLimit, fastifyLimit, type MiddlewareOptions, setCost } from "./middleware.js";
export type { Identity } from "./question.js";
export type { Reservation } from "./reservation.js";
export * from "./results.js";
export type { LimiterOptions } from "./server.js";
export { expressUpgrade } from "./upgrade.js";
export type { WaitCheckOptions, WaitOptions } from "./waiting.js";
