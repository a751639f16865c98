import { EventEmitter } from "node:events";
import type { IncomingMessage } from "node:http";
import { expect, test } from "vitest";
import { Ledger, userAccount } from "../../base/ledger.ts";
import { defaultLimits } from "../../config/limits.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { clientBudget } from "../client-budget.ts";
import { readBody } from "./request-body.ts";

test("thread-time/pauses: the request of a user who has blocked the thread waits, and its bytes stay charged", async () => {
  const clock = new ManualClock();
  const budget = clientBudget(new Ledger(clock), defaultLimits);
  const handled: string[] = [];
  const receive = (user: string): void => {
    const request = Object.assign(new EventEmitter(), { headers: {} }) as IncomingMessage; // it uses nothing else
    const limits = { bytesMax: 1_000_000, budget, account: userAccount(user) };
    readBody(request, limits, ({ type }) => handled.push(`${user} ${type}`));
    request.emit("data", Buffer.alloc(100_000));
    for (const event of ["end", "close"]) request.emit(event);
  };
  budget.time.record("heavy", 1_000);
  for (const user of ["heavy", "light"]) receive(user);
  expect([handled, budget.pending.used]).toEqual([["light complete"], 100_000]);
  await clock.advance(2_000);
  expect([handled, budget.pending.used]).toEqual([["light complete", "heavy complete"], 0]);
});
