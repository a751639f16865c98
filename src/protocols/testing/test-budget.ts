/** The options that charge clients, for a server that a test opens without the public port. */
import { Ledger, userAccount } from "../../base/ledger.ts";
import { defaultLimits, type Limits } from "../../config/limits.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { type ClientBudget, clientBudget } from "../client-budget.ts";
import type { AccountFinder } from "../client-identity.ts";

/** A token is the name of its user. */
export function testBudget(limits: Partial<Limits> = {}): { budget: ClientBudget; findAccount: AccountFinder } {
  return {
    budget: clientBudget(new Ledger(new NodeClock()), { ...defaultLimits, ...limits }),
    findAccount: ({ token = "user" }) => ({ account: userAccount(token), rejection: undefined }),
  };
}
