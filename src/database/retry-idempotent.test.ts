import { expect, it } from "vitest";
import { AlthingError, type ErrorCode } from "../base/errors.ts";
import { retryIdempotent } from "./retry-idempotent.ts";

const failingWith = (...codes: ErrorCode[]): Promise<never> =>
  retryIdempotent(() => Promise.reject(new AlthingError(codes.shift() ?? expect.unreachable(), "Cannot write")));

it.each(["GROUP_NO_LEADER", "UNREACHABLE", "TXN_RETRY", "DISK_FULL", "ACCESS_DENIED", "UNAUTHENTICATED"] as const)(
  "retry-idempotent/unknown-stays-unknown: a retry fails with %s",
  async (code) => {
    await expect(failingWith("OUTCOME_UNKNOWN", code)).rejects.toMatchObject({
      code: "OUTCOME_UNKNOWN",
      cause: { code },
    });
    await expect(failingWith(code)).rejects.toMatchObject({ code });
  },
);

it.each(["CONFLICT", "NOT_FOUND", "SESSION_EXPIRED", "ABORTED"] as const)(
  "returns %s unchanged, which describes the state that the retry has found",
  async (code) => {
    await expect(failingWith("OUTCOME_UNKNOWN", code)).rejects.toMatchObject({ code });
  },
);
