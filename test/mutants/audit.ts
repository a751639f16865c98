/** Bugs in the audit log and in the rate limit of failed logins. */
import type { Mutant } from "./mutant.ts";

const mutant = (name: string, invariant: string, file: string, find: string, replace: string, why: string): Mutant => ({
  ...{ name, invariant, why },
  engine: "unit",
  test: "src/access/audit/node-audit.test.ts",
  edits: [{ file: `src/access/audit/${file}`, find, replace }],
});

export const auditMutants: readonly Mutant[] = [
  mutant(
    "audit-hash-not-recomputed",
    "audit/chained",
    "audit-chain.ts",
    "if (!hasValidHash(kernels, line, record))",
    "if (false)",
    "a record is edited, and verification reports an intact log",
  ),
  mutant(
    "audit-strangers-share-a-chain",
    "audit/separate-chains",
    "node-audit.ts",
    'isAnonymous ? "failures" : "denials"',
    '"denials"',
    "failed logins displace the records of what users were denied",
  ),
  mutant(
    "login-limit-locks-the-account",
    "login-limit/no-remote-lockout",
    "login-limiter.ts",
    "isSuspect ? this.#names.waitMs(name, nowMs) : 0",
    "this.#names.waitMs(name, nowMs)",
    "an attacker locks out a user by guessing from other addresses",
  ),
];
