/** `GET tasks` of the JSON API: the background tasks of the node that receives the request. */

import { MONITOR } from "../../access/access-rule.ts";
import type { TaskRegistry } from "../../ports/task-registry.ts";
import { none, parseRequest } from "./fields.ts";
import type { ApiRoute } from "./route.ts";

export function tasksRoute(tasks: TaskRegistry): ApiRoute {
  return {
    method: "GET",
    path: "tasks",
    rule: MONITOR,
    isAboutNode: true,
    handle: ({ input }) => {
      parseRequest(none, input, "list the background tasks");
      return Promise.resolve({ nowMs: Date.now(), tasks: tasks.list() });
    },
  };
}
