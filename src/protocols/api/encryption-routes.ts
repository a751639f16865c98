/** The master key of server-side encryption in the JSON API. Requests and responses have only the ids of keys. */

import * as v from "valibot";
import { MONITOR, OPERATE } from "../../access/access-rule.ts";
import type { MasterKeyRotation } from "../../node/master-key-rotation.ts";
import { fields, flag, none, parseRequest } from "./fields.ts";
import type { ApiRoute } from "./route.ts";

const rotation = fields({ force: v.optional(flag, false) });

export function encryptionRoutes(keys: MasterKeyRotation): readonly ApiRoute[] {
  return [
    {
      method: "GET",
      path: "encryption",
      rule: MONITOR,
      handle: async ({ input }) => {
        parseRequest(none, input, "show the encryption keys");
        return await keys.status();
      },
    },
    {
      method: "POST",
      path: "encryption/rotate",
      rule: OPERATE,
      handle: ({ input }) => keys.rotate(parseRequest(rotation, input, "rotate the master key")),
    },
  ];
}
