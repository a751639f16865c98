/** Runs and their payloads as plain JSON, for clients in other languages. */
import { utf8 } from "../base/bytes.ts";
import { isDeeper } from "../base/json-depth.ts";
import type { JsonValue } from "./entry.ts";
import type { ErrorRecord } from "./error-record.ts";
import type { Failure } from "./failure.ts";
import type { RunView } from "./journal.ts";
import { plainPayload } from "./payload.ts";
import { isString, objectOf, parseStored } from "./stored-data.ts";
import type { RunWait } from "./waits.ts";

/** The tags of a payload add levels to its value. */
const STORED_LEVELS_MAX = 1_000;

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
export type RunJson = Pick<RunView, "id" | "saga" | "version" | "status" | "createdMs"> & {
  readonly [K in OptionalField]: RunView[K] | undefined;
} & {
  readonly input?: unknown;
  readonly result?: unknown;
  readonly error?: object | undefined;
};
type OptionalField = "note" | "startMs" | "queue" | "key" | "priority" | "startedBy" | "attributes";

export function runJson(run: RunView): RunJson {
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
  // oxlint-disable-next-line no-restricted-globals -- it formats a given time, and reads no clock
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
