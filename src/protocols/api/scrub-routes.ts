/** The scrub of tablets in the JSON API. */

import { MONITOR, OPERATE } from "../../access/access-rule.ts";
import type { TabletScrub } from "../../node/scrub/tablet-scrub.ts";
import { none, parseRequest } from "./fields.ts";
import type { ApiRoute } from "./route.ts";

export function scrubRoutes(scrub: TabletScrub): readonly ApiRoute[] {
  return [
    {
      method: "GET",
      path: "scrub",
      rule: MONITOR,
      handle: async ({ input }) => {
        parseRequest(none, input, "show the scrub");
        return await scrub.status();
      },
    },
    {
      method: "POST",
      path: "scrub/run",
      rule: OPERATE,
      handle: async ({ input }) => {
        parseRequest(none, input, "start a scrub");
        return await scrub.start();
      },
    },
  ];
}
