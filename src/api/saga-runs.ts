/** Sagas for `curl` and for programs in any language, in plain JSON. */

import * as v from "valibot";
import { checkRunFilter } from "../saga/engine/run-filter.ts";
import type { RunStatus } from "../saga/run/run-events.ts";
import type { RunJson } from "../saga/run-json.ts";
import { VERSION_MAX } from "../saga/saga.ts";
import type { RunWait } from "../saga/waits.ts";
import {
  fields,
  flag,
  integer,
  integerText,
  list,
  nullable,
  number,
  optional,
  parseRequest,
  record,
  text,
  typed,
  unchecked,
} from "./fields.ts";
import { route } from "./route.ts";

const ATTRIBUTE = "attributes.";

const namespace = optional(text);
const json = optional(v.unknown());
const time = optional(integerText(0));
const filter = fields({
  ...{ namespace, from: optional(text), saga: optional(text), status: optional(text) },
  ...{ sinceMs: time, untilMs: time, limit: optional(integerText(1, 100)) },
});

/** `?saga=order&status=stuck,parked&attributes.customer=17` */
const runQuery = v.pipe(
  unchecked<v.InferInput<typeof filter> & { readonly [_: `attributes.${string}`]: string }>(),
  v.metadata({ like: filter }),
  v.transform((query) => {
    const given = Object.entries<string | number>(query);
    const { own = [], others = [] } = Object.groupBy(given, ([name]) =>
      name.startsWith(ATTRIBUTE) ? "own" : "others",
    );
    const { status, ...rest } = parseRequest(filter, Object.fromEntries(others), "list the runs");
    const attributes = Object.fromEntries(own.map(([name, value]) => [name.slice(ATTRIBUTE.length), String(value)]));
    const parsed = { ...rest, attributes, status: status?.split(",") as readonly RunStatus[] | undefined };
    checkRunFilter(parsed); // which justifies the cast
    return parsed;
  }),
);

export interface DescribedRun extends RunJson {
  readonly waits?: readonly RunWait[];
  readonly state?: unknown;
  readonly stateId?: number;
}

/** The server sends it as server-sent events. */
export interface EventStreamBody {
  readonly isEventStream: true;
}

const withPayload = { carriesData: true, hasBigints: true };
const response = typed<DescribedRun>();

export const runRoutes = {
  /** Needs `start` on the saga. */
  start: route("POST saga-runs", "handler", "start a run", {
    ...withPayload,
    request: fields({
      ...{ namespace, saga: text, input: json, id: optional(text), version: optional(integer(1, VERSION_MAX)) },
      ...{ queue: optional(text), key: optional(text), priority: optional(number), delayMs: optional(number) },
      // A time in seconds would be in 1970, and start the run at once.
      startAt: optional(v.pipe(number, v.minValue(1e11, "must be in milliseconds since 1970"))),
    }),
    response: record({ id: text, isNew: flag }),
  }),
  /** Needs `signal`. */
  signal: route("POST saga-runs/{run}/signal", "handler", "send a signal", {
    ...withPayload,
    request: fields({ namespace, name: text, data: json, id: optional(text) }),
  }),
  /** Needs `signal`. Without `read`, a paused or parked run compensates only when it is resumed. */
  cancel: route("POST saga-runs/{run}/cancel", "handler", "cancel the run", {
    request: fields({ namespace, reason: optional(text) }),
  }),
  /** Also accepts `attributes.NAME`. */
  list: route("GET saga-runs", "handler", "list the runs", {
    request: runQuery,
    response: record({ runs: list(typed<RunJson>()), next: nullable(text) }),
  }),
  read: route("GET saga-runs/{run}", "handler", "read the run", { request: fields({ namespace }), response }),
  /** Returns when the run has ended or is parked, or at the timeout. */
  result: route("GET saga-runs/{run}/result", "handler", "wait for the run", {
    isLongPoll: true,
    request: fields({ namespace, timeoutMs: optional(integerText(0, 300_000)) }),
    response,
  }),
  /** The header `Last-Event-ID` replaces `after`. */
  events: route("GET saga-runs/{run}/events", "handler", "follow the run", {
    isLongPoll: true,
    request: fields({ namespace, after: optional(integerText(0)) }),
    response: typed<EventStreamBody>(),
  }),
};
