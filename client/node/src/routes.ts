// The routes that a middleware leaves out.
import { inspect } from "node:util";
import { InvalidError } from "./results.js";

// A segment that all routers read alike: no escapes, no parameters, and not only dots.
const SEGMENT = String.raw`\.*[\w~-][\w.~-]*`;
const ROUTE = new RegExp(String.raw`^(?:([A-Z]+) )?(?=/)((?:/${SEGMENT}|/\*)*)(/\*\*|/?)$`);

/** Returns a function that reports whether a method and a path, such as "GET /health", are one of the routes. */
export function matcher(routes: unknown): (uri: string) => boolean {
  if (!Array.isArray(routes)) throw new InvalidError(`exclude must be a list of routes, got ${inspect(routes)}`);
  const patterns = routes.map(compileRoute);
  return (uri) => patterns.some((pattern) => pattern.test(uri));
}

function compileRoute(route: unknown): RegExp {
  const parts = typeof route === "string" && ROUTE.exec(route);
  if (!parts) {
    throw new InvalidError(
      "exclude must have routes such as 'GET /health', '/jobs/*' or '/static/**', " +
        `with letters, digits and -._~ in their segments, got ${inspect(route)}`,
    );
  }
  const [, method = "[A-Z]+", path = "", end] = parts;
  const segments = path.replaceAll(".", "\\.").replaceAll("*", SEGMENT);
  const rest = end === "/**" ? `(?=/)(/${SEGMENT})*/?` : end;
  return new RegExp(`^${method} ${segments}${rest}$`);
}
