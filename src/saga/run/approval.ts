/** An approver's decision, as `run.approve()` sends it. */
import type { Approval } from "../context.ts";

/** Undefined: no decision arrived in time. Also accepts `true`, which a user may pass to `althing saga signal`. */
export function approvalOf(decision: unknown): Omit<Approval, "user"> {
  if (decision === undefined) return { ok: false, timedOut: true, by: undefined, note: undefined };
  const given: object = typeof decision === "object" && decision !== null ? decision : { ok: decision };
  const textOf = (name: string): string | undefined => {
    const value: unknown = Reflect.get(given, name);
    return typeof value === "string" ? value : undefined;
  };
  return { ok: Reflect.get(given, "ok") === true, timedOut: false, by: textOf("by"), note: textOf("note") };
}
