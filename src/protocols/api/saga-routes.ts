/**
 * The saga calls of the JSON API, for `client/sagas/node-journal.ts`. All are POST, because run ids contain slashes.
 * Leaves  permissions to `saga-access.ts`.
 */
import * as v from "valibot";
import { hexOf } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { checkShapes } from "../../base/json-depth.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import { admissionOf, TIME_MS_MAX } from "../../saga/admission/start-options.ts";
import { byOperator, toBeUndone } from "../../saga/engine/queue-slots.ts";
import { PAYLOAD_CHARS_MAX } from "../../saga/journals/journal-rules.ts";
import { checkName, VERSION_MAX } from "../../saga/saga.ts";
import { isId } from "../../saga/stored-data.ts";
import { isTraceparent } from "../../saga/tracing.ts";
import type { PermittedRuns, SagaAccess } from "../../services/saga-access.ts";
import { fields, flag, integer, oneOf, parseRequest, type Schema, text } from "./fields.ts";
import type { ApiRoute } from "./route.ts";

const PAGE_RUNS = 100;

const namespace = v.exactOptional(text);
const id = v.pipe(
  text,
  v.check((value) => isId(value), "is not a valid id"),
);
const number = v.number("must be a number");
const time = v.pipe(
  number,
  v.check((ms) => ms >= 0 && ms <= TIME_MS_MAX, "must be a time in milliseconds since 1970"),
);
/** It becomes one line of a journal entry. */
const payload = v.exactOptional(
  v.pipe(
    text,
    v.maxLength(PAYLOAD_CHARS_MAX, `must have at most ${PAYLOAD_CHARS_MAX} characters`),
    v.check((json) => !json.includes("\n") && json.isWellFormed() && isJson(json), "must be one line of JSON"),
  ),
);

const startFields = fields({
  ...{ namespace, id: text, saga: text, version: integer(0, VERSION_MAX), input: payload, createdMs: time },
  traceparent: v.exactOptional(v.custom<string>(isTraceparent, "must be a W3C traceparent")),
  seed: v.pipe(text, v.regex(/^[0-9a-f]{1,64}$/, "must be hexadecimal")),
  queue: v.exactOptional(text),
  ...{ key: v.exactOptional(text), priority: v.exactOptional(number), startMs: v.exactOptional(time) },
});
const sendFields = fields({
  ...{ namespace, run: id, id, data: payload, sentMs: time },
  type: oneOf(["signal", "cancel", "skip", "pause", "retry"]),
  name: v.pipe(text, v.maxLength(100_000, "is too long")),
});
const resumeFields = fields({ namespace, run: id, reason: oneOf(["operator", "cancel"]) });
const viewsFields = fields({
  ...{ namespace, isBrief: flag },
  runs: v.pipe(v.array(text, "must be a list"), v.maxLength(PAGE_RUNS, `must have at most ${PAGE_RUNS} ids`)),
});
const runFields = fields({ namespace, run: text });
const updatesFields = fields({ namespace, run: id, query: v.union([oneOf(["state"]), integer(0)], "must be an id") });
const listFields = fields({ namespace, from: v.exactOptional(text) });
const plainFields = fields({ namespace });

interface SagaRoutePorts {
  readonly clock: Pick<Clock, "wallMs">;
  readonly random: Pick<Random, "bytes">;
}

export function sagaRoutes(sagas: SagaAccess, { clock, random }: SagaRoutePorts): readonly ApiRoute[] {
  const route = <T extends { readonly namespace?: string }>(
    name: string,
    schema: Schema<T>,
    handle: (runs: PermittedRuns, request: T) => Promise<object>,
  ): ApiRoute => ({
    method: "POST",
    path: `sagas/${name}`,
    rule: "handler",
    carriesData: name === "start" || name === "send",
    handle: async ({ principal, input }) => {
      const request = parseRequest(schema, input, `use sagas/${name}`);
      return await handle(sagas.runsOf(principal, request.namespace), request);
    },
  });
  return [
    route("start", startFields, async (runs, { namespace: _, input, ...header }) => {
      // The id of a child run contains a slash, so a client cannot create one in advance.
      checkName("start a run", header.id, "its id");
      checkName("start a run", header.saga, "the name of its saga");
      admissionOf({ ...header, startAt: header.startMs }, 0);
      return await runs.startRepeatable({ ...header, input }, hexOf(random.bytes(12)));
    }),
    route("send", sendFields, async (runs, { namespace: _, run, data, ...message }) => {
      await runs.send(run, { ...message, data }, clock.wallMs());
      return {};
    }),
    route("resume", resumeFields, async (runs, { run, reason }) => {
      await runs.resume(run, reason === "cancel" ? toBeUndone(run) : byOperator(run));
      return {};
    }),
    route("views", viewsFields, async (runs, { runs: ids, isBrief }) => {
      if (!isBrief && ids.length > 1)
        throw new AlthingError("REQUEST_TOO_LARGE", "Cannot read the runs: request one complete run at a time");
      return { runs: (await runs.views(ids, isBrief)).map((run) => run ?? null) };
    }),
    route("entries", runFields, async (runs, { run }) => ({ entries: await runs.entries(run) })),
    route("updates", updatesFields, async (runs, { run, query }) => ({ updates: await runs.updates(run, query) })),
    route("list", listFields, (runs, { from }) => runs.page(from, PAGE_RUNS)),
    route("deployed", plainFields, async (runs) => ({ served: await runs.deployed() })),
    route("access", plainFields, (runs) => Promise.resolve({ readsAll: runs.readsAll })),
  ];
}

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
