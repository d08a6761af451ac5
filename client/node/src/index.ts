export type { AllowOptions, CheckOptions, Costs, Window } from "./commands.js";
export { Limiter } from "./limiter.js";
export { expressLimit, fastifyLimit, type Identity, type MiddlewareOptions, setCost } from "./middleware.js";
export type { Reservation } from "./reservation.js";
export * from "./results.js";
export type { LimiterOptions } from "./server.js";
