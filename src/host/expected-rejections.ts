/**
 * Keeps specific errors from ending the process as unhandled rejections. A library cannot attach a handler to promises
 * that its caller derives from its own, for example with an async function, so this uses the process's event.
 *
 * The listener exists only until the next event-loop iteration. A permanent one would disable the default handling
 * of Node.js and of test runners. Other rejections that it intercepts are raised again after it is removed.
 */
const CAUSES_MAX = 16;

const expected = new WeakSet<Error>();
const intercepted: unknown[] = [];
let isListening = false;

/** Call it in the same event-loop iteration in which a promise is rejected with `error`. */
export function expectRejection(error: Error): void {
  expected.add(error);
  if (isListening) return;
  isListening = true;
  process.on("unhandledRejection", onRejection);
  setImmediate(() => {
    isListening = false;
    process.off("unhandledRejection", onRejection);
    for (const reason of intercepted.splice(0)) void Promise.reject(reason);
  });
}

function onRejection(reason: unknown): void {
  if (!isExpected(reason, 0) && process.listenerCount("unhandledRejection") === 1) intercepted.push(reason);
}

/** Includes errors that wrap an expected one, and the error of a `Promise.any` over expected ones. */
function isExpected(reason: unknown, depth: number): boolean {
  if (!(reason instanceof Error) || depth > CAUSES_MAX) return false;
  if (expected.has(reason) || isExpected(reason.cause, depth + 1)) return true;
  const errors: unknown = reason instanceof AggregateError ? reason.errors : undefined;
  return Array.isArray(errors) && errors.length > 0 && errors.every((inner) => isExpected(inner, depth + 1));
}
