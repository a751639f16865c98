import { expect, test } from "vitest";
import type { TlsReport } from "../../api/node.ts";
import { tlsAdvice } from "./tls-advice.ts";

const DAY_MS = 86_400_000;
const adviceOf = (report: Partial<TlsReport>): readonly string[] =>
  tlsAdvice("node-1", { insecure: false, certificates: [], ...report }, { nowMs: 0, command: (words) => words }).map(
    ({ isProblem, problem, next }) => `${isProblem ? "problem" : "warning"}: ${problem}; ${next}`,
  );
const expiring = (use: string, days: number): readonly string[] =>
  adviceOf({ certificates: [{ use, file: "f.crt", expiresAtMs: days * DAY_MS }] });

test("expiry is a warning 30 days ahead, and a problem afterwards", () => {
  expect(expiring("node", 31)).toEqual([]);
  expect(expiring("node", 30).join()).toMatch(/^warning: .*f\.crt of node-1 expires on 1970-01-31; run cert renew/);
  expect(expiring("ca", -1).join()).toMatch(/^problem: .*expired on 1969-12-31; run cert rotate-ca/);
  expect(expiring("public", 1).join()).toMatch(/replace the file$/);
});

test("--insecure is a warning, and files that cannot be reloaded are a problem", () => {
  expect(adviceOf({ insecure: true }).join()).toMatch(/^warning: node-1 runs with --insecure/);
  expect(adviceOf({ reloadError: "why" }).join()).toMatch(/^problem: node-1 keeps its previous certificates: why/);
});
