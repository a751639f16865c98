import { onTestFinished, vi } from "vitest";

/** Collects the errors that microtasks throw until the test ends, such as those of `base/notify.ts`. */
export function uncaughtErrors(): readonly unknown[] {
  const errors: unknown[] = [];
  const original = queueMicrotask;
  const spy = vi.spyOn(globalThis, "queueMicrotask").mockImplementation((callback) =>
    original(() => {
      try {
        callback();
      } catch (error) {
        errors.push(error);
      }
    }),
  );
  onTestFinished(() => spy.mockRestore());
  return errors;
}
