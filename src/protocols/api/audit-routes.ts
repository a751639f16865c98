/** `GET audit` and `GET audit/verify` of the JSON API: the audit logs of all nodes. */
import * as v from "valibot";
import { AUDIT } from "../../access/access-rule.ts";
import { auditCategories, auditOutcomes } from "../../access/audit/audit-log.ts";
import type { ClusterAudit } from "../../node/cluster-audit.ts";
import { fields, integerText, oneOf, parseRequest, text } from "./fields.ts";
import type { ApiRoute } from "./route.ts";

const LIMIT_MAX = 1_000;

const listFields = fields({
  sinceMs: v.exactOptional(integerText(0)),
  untilMs: v.exactOptional(integerText(0)),
  user: v.exactOptional(text),
  category: v.exactOptional(oneOf(auditCategories)),
  outcome: v.exactOptional(oneOf(auditOutcomes)),
  limit: v.exactOptional(v.pipe(integerText(1), v.maxValue(LIMIT_MAX, `must be at most ${LIMIT_MAX}`))),
});
const verifyFields = fields({ expect: v.exactOptional(text) });

export function auditRoutes(logs: ClusterAudit): readonly ApiRoute[] {
  return [
    {
      method: "GET",
      path: "audit",
      rule: AUDIT,
      handle: async ({ input }) => {
        const query = parseRequest(listFields, input, "read the audit log");
        const { items, unavailable } = await logs.list({ limit: 100, ...query });
        return { records: items, unavailable };
      },
    },
    {
      method: "GET",
      path: "audit/verify",
      rule: AUDIT,
      handle: async ({ input }) => {
        const { items, unavailable } = await logs.verify(
          parseRequest(verifyFields, input, "verify the audit log").expect,
        );
        return { chains: items, unavailable };
      },
    },
  ];
}
