import { expect, test } from "vitest";
import type { Clock } from "../ports/clock.ts";
import { MemberVerdicts } from "./member-verdicts.ts";

test("acceptor-access/asks-members: a slow verdict neither replaces a newer one nor lasts longer", async () => {
  let nowMs = 0;
  const responders: ((verdict: boolean) => void)[] = [];
  const clock = { monotonicMs: () => nowMs } as Clock;
  const verdicts = new MemberVerdicts(clock, () => new Promise((resolve) => responders.push(resolve)));
  const claim = { token: "t" };
  const waiting = [verdicts.refresh(claim), verdicts.refresh(claim)];
  expect(responders).toHaveLength(1);
  nowMs = 500;
  responders[0]?.(true);
  for (const one of waiting) await one;
  expect([verdicts.isValid(claim), verdicts.refresh(claim)]).toEqual([true, undefined]);
  nowMs = 1_000;
  const next = verdicts.refresh(claim);
  responders[1]?.(false);
  await next;
  expect(verdicts.isValid(claim)).toBe(false);
});

test.each([{}, { user: "anna" }, { token: "t" }])(
  "acceptor-access/asks-members: %o is rejected until a member has responded",
  async (claim) => {
    const responses = [undefined, true, undefined];
    let nowMs = 0;
    const clock = { monotonicMs: () => nowMs } as Clock;
    const verdicts = new MemberVerdicts(clock, () => Promise.resolve(responses.shift()));
    const seen: boolean[] = [];
    for (nowMs of [0, 1, 5_000]) {
      await verdicts.refresh(claim);
      seen.push(verdicts.isValid(claim));
    }
    expect(seen).toEqual([false, true, true]);
  },
);
