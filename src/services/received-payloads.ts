/** Converts the JSON that a client has sent for a saga to a payload, without blocking the event loop. */
import { setImmediate } from "node:timers/promises";
import { AlthingError, messageOf } from "../base/errors.ts";
import type { Steps } from "../base/slices.ts";
import type { JsonValue } from "../saga/entry.ts";
import { PAYLOAD_CHARS_MAX } from "../saga/journals/journal-rules.ts";
import { encodeInSlices } from "../saga/payload-slices.ts";

/** Converts parsed JSON. Fails with REQUEST_INVALID or REQUEST_TOO_LARGE. */
export async function payloadOf(operation: string, field: string, value: unknown): Promise<JsonValue> {
  let payload: JsonValue;
  try {
    payload = await inTurns(encodeInSlices(value, PAYLOAD_CHARS_MAX));
  } catch (cause) {
    throw new AlthingError("REQUEST_INVALID", `Cannot ${operation}: ${field} cannot be stored: ${messageOf(cause)}`);
  }
  if (payload === undefined || payload.length <= PAYLOAD_CHARS_MAX) return payload;
  const reason = `${field} has too many characters; at most ${PAYLOAD_CHARS_MAX} are allowed`;
  throw new AlthingError("REQUEST_TOO_LARGE", `Cannot ${operation}: ${reason}`);
}

let lastTurn: Promise<unknown> = Promise.resolve();

/** Runs the first slice at once. The further slices of all conversions get one event-loop iteration each. */
export async function inTurns<T>(steps: Steps<T>): Promise<T> {
  for (let step = steps.next(); ; step = steps.next()) {
    if (step.done === true) return step.value;
    await (lastTurn = lastTurn.then(() => setImmediate()));
  }
}
