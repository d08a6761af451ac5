// An API whose requests pass only if the policies of rlserver allow them.
import express from "express";
import { expressLimit, Limiter } from "rlserver";

const timeoutMs = Number(process.env.LIMITER_TIMEOUT_MS ?? 50);
const limiter = new Limiter(process.env.RLSERVER ?? "127.0.0.1:7379", { timeoutMs });
const app = express();
app.use(expressLimit(limiter, { apiKeyHeader: "X-Api-Key" }));
app.get("/items", (_request, response) => response.json(["a", "b"]));
app.listen(Number(process.env.PORT ?? 3000), "127.0.0.1");
