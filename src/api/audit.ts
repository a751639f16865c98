/** The audit logs of all nodes. */

import * as v from "valibot";
import { AUDIT } from "../access/access-rule.ts";
import type { ChainReport } from "../access/audit/audit-chain.ts";
import { auditCategories, auditOutcomes } from "../access/audit/audit-log.ts";
import { isAuditRecord } from "../access/audit/audit-record.ts";
import type { ChainRecord } from "../access/audit/node-audit.ts";
import { fields, flag, integerText, list, nullable, number, oneOf, optional, record, text, typed } from "./fields.ts";
import { route } from "./route.ts";

type OfNode<T> = T & { readonly node: number };

const origin = { node: number, chain: text };
const unavailable = list(record({ node: number, reason: text }));
const [time, head] = [optional(integerText(0)), record({ seq: number, hash: text })];
const listed = v.intersect([v.custom<ChainRecord>(isAuditRecord), record(origin)]);

export const auditRoutes = {
  /** The newest [records](../guide/security.md#audit-log) of all nodes: 100 by default, at most 1,000. */
  list: route("GET audit", AUDIT, "read the audit log", {
    request: fields({
      ...{ sinceMs: time, untilMs: time, user: optional(text), limit: optional(integerText(1, 1_000)) },
      ...{ category: optional(oneOf(auditCategories)), outcome: optional(oneOf(auditOutcomes)) },
    }),
    response: record({ records: list(listed), unavailable }),
  }),
  /** `problem` is `null` if the chain is intact. `hasExpected` tells whether a record has the hash `expect`. */
  verify: route("GET audit/verify", AUDIT, "verify the audit log", {
    request: fields({ expect: optional(text) }),
    response: record({
      chains: list(
        typed<OfNode<ChainReport>>({ ...origin, records: number, head, hasExpected: flag, problem: nullable(text) }),
      ),
      unavailable,
    }),
  }),
};
