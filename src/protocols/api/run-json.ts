/** Runs as plain JSON, for clients in other languages: their payloads, and the filters of listings. */
import * as v from "valibot";
import { utf8 } from "../../base/bytes.ts";
import { AlthingError, messageOf } from "../../base/errors.ts";
import { checkRunFilter, type RunFilter } from "../../saga/engine/run-filter.ts";
import type { JsonValue } from "../../saga/entry.ts";
import type { ErrorRecord } from "../../saga/error-record.ts";
import type { Failure } from "../../saga/failure.ts";
import type { RunView } from "../../saga/journal.ts";
import { PAYLOAD_CHARS_MAX } from "../../saga/journals/journal-rules.ts";
import { encodePayload, plainPayload } from "../../saga/payload.ts";
import type { RunStatus } from "../../saga/run/run-events.ts";
import { isString, objectOf, parseStored } from "../../saga/stored-data.ts";
import type { RunWait } from "../../saga/waits.ts";
import { fields, integerText, parseRequest, text } from "./fields.ts";
import { isDeeper } from "./json-depth.ts";

/** The tags of a payload add levels to its value. */
const STORED_LEVELS_MAX = 1_000;

/** Fails with REQUEST_INVALID or REQUEST_TOO_LARGE. */
export function payloadOf(operation: string, field: string, value: unknown): JsonValue {
  checkLength(operation, field, shortestText(value)); // encoding takes many times longer, and only adds characters
  let payload: JsonValue;
  try {
    payload = encodePayload(value);
  } catch (cause) {
    throw new AlthingError("REQUEST_INVALID", `Cannot ${operation}: ${field} cannot be stored: ${messageOf(cause)}`);
  }
  checkLength(operation, field, payload);
  return payload;
}

/** Undefined: the value contains a `bigint`. */
function shortestText(value: unknown): JsonValue {
  try {
    return JSON.stringify(value);
  } catch {
    return undefined;
  }
}

function checkLength(operation: string, field: string, payload: JsonValue): void {
  if (payload === undefined || payload.length <= PAYLOAD_CHARS_MAX) return;
  const reason = `${field} has ${payload.length} characters, and at most ${PAYLOAD_CHARS_MAX} are allowed`;
  throw new AlthingError("REQUEST_TOO_LARGE", `Cannot ${operation}: ${reason}`);
}

/** As `plainPayload`. Any worker can write the journal, so a payload that cannot be read or sent is null. */
export function plainOf(payload: JsonValue): unknown {
  try {
    return isDeeper(utf8(payload ?? ""), STORED_LEVELS_MAX) ? null : plainPayload(payload);
  } catch {
    return null;
  }
}

export const plainJson = (payload: JsonValue): string => JSON.stringify(plainOf(payload) ?? null);

/** A field that the run does not have is absent. */
export function runJson(run: RunView): object {
  const { id, saga, version, status, note, createdMs, startMs, queue, key, priority, startedBy, input, data } = run;
  return {
    ...{ id, saga, version, status, note, createdMs, startMs, queue, key, priority, startedBy },
    attributes: run.attributes ?? {},
    ...(input === undefined ? {} : { input: plainOf(input) }),
    ...(status === "completed" && data !== undefined && { result: plainOf(data) }),
    ...(status === "aborted" && data !== undefined && { error: failureJson(data) }),
  };
}

export function failureJson(data: string): object | undefined {
  const failure = parseStored<Failure>(plainJson(data), objectOf({ message: isString }));
  const errorJson = ({ message, name, classes, code, cause }: ErrorRecord): object => ({
    ...{ class: classes?.[0] ?? name, message, code },
    ...(cause && { cause: errorJson(cause) }),
  });
  const name = failure?.type === "step-failed" ? "StepFailed" : "SagaAbort";
  return failure && { ...errorJson({ name, ...failure }), details: failure.details };
}

const NAMED_WAITS_MAX = 10;

function waitText({ type, name, untilMs }: RunWait): string {
  const time = new Date(untilMs ?? Number.NaN).toJSON()?.replace(/\.\d+Z$/, "Z"); // null unless it is a valid time
  const until = time === undefined ? "" : ` until ${time}`;
  const texts = {
    signal: `the signal ${name}${until}`,
    approval: `the approval ${name}${until}`,
    timer: `the timer ${name}${until}`,
    retry: `the next attempt of ${name}${time === undefined ? "" : ` at ${time}`}`,
    child: `the child run ${name}`,
    job: `the job of the step ${name}`,
    lock: `the lock ${name}`,
    worker: `a worker that has registered ${name} and has free capacity`,
  };
  return texts[type];
}

/** `it waits for the signal paid, and the timer late until …`, or an empty string. */
export function waitsText(waits: readonly RunWait[]): string {
  const more = waits.length > NAMED_WAITS_MAX ? [`${waits.length - NAMED_WAITS_MAX} more`] : [];
  return waits.length === 0
    ? ""
    : `it waits for ${[...waits.slice(0, NAMED_WAITS_MAX).map(waitText), ...more].join(", and ")}`;
}

const ATTRIBUTE = "attributes.";
const LISTED_RUNS_MAX = 100;

const listFields = fields({
  ...{ namespace: v.exactOptional(text), from: v.exactOptional(text) },
  ...{ saga: v.exactOptional(text), status: v.exactOptional(text) },
  ...{ sinceMs: v.exactOptional(integerText(0)), untilMs: v.exactOptional(integerText(0)) },
  limit: v.exactOptional(v.pipe(integerText(1), v.maxValue(LISTED_RUNS_MAX, `must be at most ${LISTED_RUNS_MAX}`))),
});

export interface RunQuery extends RunFilter {
  readonly namespace?: string;
  readonly from?: string;
  readonly limit?: number;
}

/** Parses `?saga=order&status=stuck,parked&attributes.customer=17`. Fails with REQUEST_INVALID. */
export function runQueryOf(input: unknown): RunQuery {
  const given = Object.entries(input as Readonly<Record<string, string>>); // the query of a GET
  const { own = [], others = [] } = Object.groupBy(given, ([name]) => (name.startsWith(ATTRIBUTE) ? "own" : "others"));
  const { status, ...rest } = parseRequest(listFields, Object.fromEntries(others), "list the runs");
  const attributes = Object.fromEntries(own.map(([name, value]) => [name.slice(ATTRIBUTE.length), value]));
  const query = { ...rest, attributes, status: status?.split(",") as readonly RunStatus[] | undefined };
  checkRunFilter(query);
  return query;
}
