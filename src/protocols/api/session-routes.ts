/** The SQL sessions and top statements of the cluster in the JSON API. */
import * as v from "valibot";
import { MONITOR, OPERATE } from "../../access/access-rule.ts";
import type { ClusterSessions } from "../../services/cluster-sessions.ts";
import { fields, integerText, none, parseRequest } from "./fields.ts";
import { type ApiRoute, idOf } from "./route.ts";

const SESSIONS = 1_000;
const STATEMENTS = 50;
const listFields = fields({ limit: v.exactOptional(integerText(1)) });

export function sessionRoutes(sessions: ClusterSessions): readonly ApiRoute[] {
  return [
    {
      method: "GET",
      path: "sessions",
      rule: MONITOR,
      handle: ({ input, signal }) =>
        sessions.list(parseRequest(listFields, input, "list the sessions").limit ?? SESSIONS, signal),
    },
    ...(["cancel", "terminate"] as const).map(
      (action): ApiRoute => ({
        method: "POST",
        path: `sessions/{}/${action}`,
        rule: OPERATE,
        handle: (call) => {
          const pid = idOf(call, "session");
          parseRequest(none, call.input, `${action} session ${pid}`);
          return sessions.signal(pid, action, call.signal);
        },
      }),
    ),
    {
      method: "GET",
      path: "statements",
      rule: MONITOR,
      handle: ({ input, signal }) =>
        sessions.statements(parseRequest(listFields, input, "list the statements").limit ?? STATEMENTS, signal),
    },
  ];
}
