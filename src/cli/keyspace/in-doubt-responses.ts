/** The schemas of the responses below `two-phase-commit/`. */
import * as v from "valibot";
import type { ResponseSchema } from "../../client/http/api-client.ts";
import type { InDoubtJson } from "../../tm/in-doubt-json.ts";
import type { ScanResult, TransactionReport } from "../../tm/log/operator-reports.ts";

const [text, number, flag] = [v.string(), v.number(), v.boolean()];
const error = v.nullable(text);
/** A member of a union of strings. Commands only compare and print it, so a newer node may add members. */
const word = v.custom<never>((value) => typeof value === "string");
const branches = v.array(v.looseObject({ xid: text, resource: text, state: word, error }));

export const inDoubtResponse: ResponseSchema<InDoubtJson> = v.looseObject({
  logs: v.array(
    v.looseObject({
      ...{ namespace: text, oldestMs: number, isTruncated: flag, liveManagers: number, deadManagers: number, error },
      counts: v.object({
        committing: number,
        aborting: number,
        undecided: number,
        orphaned: number,
        heuristic: number,
      }),
      managers: v.array(
        v.object({ epoch: text, name: text, isLive: flag, silentMs: number, resources: v.array(text) }),
      ),
      unreachable: v.array(v.object({ resource: text, error: text, ageMs: number })),
    }),
  ),
  transactions: v.array(
    v.looseObject({
      ...{ namespace: text, transaction: text, state: word, ageMs: number },
      ...{ branches, branchCount: number },
    }),
  ),
  prepared: v.array(v.looseObject({ gid: text, database: text, owner: text, ageMs: number, transaction: text })),
  ...{ total: number, preparedTotal: number, isTruncated: flag },
});

export const explanationResponse: ResponseSchema<TransactionReport> = v.looseObject({
  ...{ namespace: text, transaction: text, why: text, ageMs: v.nullable(number), branches, unserved: v.array(text) },
  ...{ outcome: word, verdict: word, basis: word },
  ...{ state: v.nullable(word), heuristic: v.nullable(word) },
  manager: v.nullable(v.object({ name: text, isLive: flag })),
  resolution: v.nullable(v.object({ decision: word, operator: text, reason: text, resolvedAtMs: number })),
});

export const scanResponse: ResponseSchema<ScanResult> = v.looseObject({
  managers: number,
  resources: v.array(v.looseObject({ resource: text, kind: text, branchCount: number, foreignCount: number, error })),
  branches: v.array(
    v.looseObject({
      ...{ xid: text, resource: text, ageMs: number, finished: flag, error },
      ...{ verdict: word, basis: word },
    }),
  ),
});

export const resolutionResponse: ResponseSchema<{ readonly isNew: boolean }> = v.object({ isNew: flag });
