/** The saga calls of the TypeScript client. All are POST, because run ids contain slashes. */

import * as v from "valibot";
import { checkShapes } from "../base/json-depth.ts";
import { TIME_MS_MAX } from "../saga/admission/start-options.ts";
import type { RunView, Served } from "../saga/journal.ts";
import { PAYLOAD_CHARS_MAX } from "../saga/journals/journal-rules.ts";
import { VERSION_MAX } from "../saga/saga.ts";
import { isId } from "../saga/stored-data.ts";
import { isTraceparent } from "../saga/tracing.ts";
import type { StoredUpdate } from "../saga/updates.ts";
import {
  fields,
  flag,
  integer,
  list,
  matching,
  nullable,
  number,
  oneOf,
  optional,
  record,
  type Schema,
  text,
  textUpTo,
  typed,
} from "./fields.ts";
import { type RouteOptions, route } from "./route.ts";

export const PAGE_RUNS = 100;

const namespace = optional(text);
const id = v.pipe(
  text,
  v.check((value) => isId(value), "is not a valid id"),
);
const time = v.pipe(
  number,
  v.check((ms) => ms >= 0 && ms <= TIME_MS_MAX, "must be a time in milliseconds since 1970"),
);
/** It becomes one line of a journal entry. */
const payload = optional(
  v.pipe(
    textUpTo(PAYLOAD_CHARS_MAX),
    v.check((json) => !json.includes("\n") && json.isWellFormed() && isJson(json), "must be one line of JSON"),
  ),
);

const call = <Name extends string, Json, Request, Response = void>(
  name: Name,
  request: Schema<Request, Json>,
  options: RouteOptions & { readonly response?: Schema<Response> },
) => route(`POST sagas/${name}`, "handler", `use sagas/${name}`, { request, ...options });
const reads = <E extends v.ObjectEntries>(entries: E) => ({ effect: "read", response: record(entries) }) as const;

const start = fields({
  ...{ namespace, id: text, saga: text, version: integer(0, VERSION_MAX), input: payload, createdMs: time },
  traceparent: optional(v.custom<string>(isTraceparent, "must be a W3C traceparent")),
  seed: matching(/^[0-9a-f]{1,64}$/, "must be hexadecimal"),
  ...{ queue: optional(text), key: optional(text), priority: optional(number), startMs: optional(time) },
});
const send = fields({
  ...{ namespace, run: id, id, data: payload, sentMs: time },
  type: oneOf(["signal", "cancel", "skip", "pause", "retry"]),
  name: textUpTo(100_000, "is too long"),
});
const runs = v.pipe(v.array(text, "must be a list"), v.maxLength(PAGE_RUNS, `must have at most ${PAGE_RUNS} ids`));
const query = v.union([oneOf(["state"]), integer(0)], "must be an id");

export const sagaRoutes = {
  start: call("start", start, {
    effect: "idempotent",
    carriesData: true,
    response: record({ isNew: flag, isSame: optional(flag) }),
  }),
  send: call("send", send, { effect: "idempotent", carriesData: true }),
  resume: call("resume", fields({ namespace, run: id, reason: oneOf(["operator", "cancel"]) }), {}),
  views: call("views", fields({ namespace, isBrief: flag, runs }), reads({ runs: list(nullable(typed<RunView>())) })),
  entries: call("entries", fields({ namespace, run: text }), reads({ entries: list(text) })),
  updates: call("updates", fields({ namespace, run: id, query }), reads({ updates: list(typed<StoredUpdate>()) })),
  list: call(
    "list",
    fields({ namespace, from: optional(text) }),
    reads({ runs: list(typed<RunView>()), next: nullable(text) }),
  ),
  deployed: call("deployed", fields({ namespace }), reads({ served: list(typed<Served>()) })),
  access: call("access", fields({ namespace }), reads({ readsAll: flag })),
};

/** Fails with REQUEST_TOO_LARGE. */
function isJson(json: string): boolean {
  checkShapes("store the payload", json);
  try {
    JSON.parse(json);
    return true;
  } catch {
    return false;
  }
}
