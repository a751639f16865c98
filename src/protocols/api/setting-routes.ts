/** The cluster settings in the JSON API. */

import { MONITOR, OPERATE } from "../../access/access-rule.ts";
import type { ReplicatedSettings } from "../../coordination/replicated-settings.ts";
import { fields, none, parseRequest, text } from "./fields.ts";
import type { ApiRoute } from "./route.ts";

const setFields = fields({ value: text });

export function settingRoutes(settings: ReplicatedSettings): readonly ApiRoute[] {
  return [
    {
      method: "GET",
      path: "settings",
      rule: MONITOR,
      handle: async ({ input }) => {
        parseRequest(none, input, "list the settings");
        return { settings: await settings.list() };
      },
    },
    {
      method: "GET",
      path: "settings/{}",
      rule: MONITOR,
      handle: async ({ names: [name = ""], input }) => {
        parseRequest(none, input, "read the setting");
        return await settings.show(name);
      },
    },
    {
      method: "POST",
      path: "settings/{}/set",
      rule: OPERATE,
      handle: async ({ names: [name = ""], input }) =>
        await settings.set(name, parseRequest(setFields, input, "change the setting").value),
    },
    {
      method: "POST",
      path: "settings/{}/reset",
      rule: OPERATE,
      handle: async ({ names: [name = ""], input }) => {
        parseRequest(none, input, "reset the setting");
        return await settings.reset(name);
      },
    },
  ];
}
