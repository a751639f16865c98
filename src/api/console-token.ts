/** The token of the console (design/security.md#browsers). `althing dev` requests one for its link. */

import { fields, optional, record, text } from "./fields.ts";
import { route } from "./route.ts";

export const consoleTokenRoutes = {
  /** Without `node`, the token is for this node. */
  issue: route("POST console/token", "handler", "issue a token for the console", {
    effect: "read",
    request: fields({ node: optional(fields({ origin: text, instance: text })) }),
    response: record({ token: text }),
  }),
};
