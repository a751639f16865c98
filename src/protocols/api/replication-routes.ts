/** The replication report and the check before a stop, in the JSON API and as a probe. */

import type { IncomingMessage, ServerResponse } from "node:http";
import * as v from "valibot";
import { MONITOR } from "../../access/access-rule.ts";
import { nodeId } from "../../base/ids.ts";
import type { Replication } from "../../node/replication/replication.ts";
import { respondText } from "../http/respond.ts";
import { fields, none, parseRequest } from "./fields.ts";
import type { ApiRoute } from "./route.ts";

export const STOP_PROBE_PATH = "/_althing/ok-to-stop";

const NODE_LIST = "must be node ids, separated by commas";
const stopFields = fields({
  nodes: v.pipe(
    v.string(NODE_LIST),
    v.regex(/^[1-9]\d{0,8}(?:,[1-9]\d{0,8})*$/, NODE_LIST),
    v.transform((list) => [...new Set(list.split(",").map(Number))].map(nodeId)),
  ),
});

export function replicationRoutes(replication: Replication): readonly ApiRoute[] {
  return [
    {
      method: "GET",
      path: "replication",
      rule: MONITOR,
      handle: async ({ input }) => {
        parseRequest(none, input, "report on replication");
        return await replication.report();
      },
    },
    {
      method: "GET",
      path: "ok-to-stop",
      rule: MONITOR,
      handle: async ({ input }) => {
        const { nodes } = parseRequest(stopFields, input, "check the nodes");
        const reasons = await replication.reasonsNotToStop(nodes);
        return { nodes, ok: reasons.length === 0, reasons };
      },
    },
  ];
}

/** Needs no credentials, like the other probes: 200 if this node may be stopped now, otherwise 503 with the reasons. */
export function serveStopProbe(replication: Replication, request: IncomingMessage, response: ServerResponse): true {
  request.resume();
  if (request.method !== "GET" && request.method !== "HEAD") {
    respondText(response, 405, "Method Not Allowed\n", { allow: "GET" });
    return true;
  }
  void replication.probe().then((reasons) => {
    if (reasons.length === 0) respondText(response, 200, "ok to stop\n");
    else respondText(response, 503, `not ok to stop:\n${reasons.map((reason) => `- ${reason}\n`).join("")}`);
  });
  return true;
}
