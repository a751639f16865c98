/**
 * The calls of `fs/inodes/inode-service.ts` as routes, such as `POST inodes/lookup`, and the routes with which
 * operators list and end sessions. Reads and writes of bytes: `inode-contents.ts`.
 */

import { MONITOR, OPERATE } from "../../access/access-rule.ts";
import { AlthingError } from "../../base/errors.ts";
import type { InodeCallName } from "../../fs/inodes/inode-service.ts";
import type { NodeInodes } from "../../fs/sessions/node-inodes.ts";
import { fields, none, parseRequest } from "./fields.ts";
import type { FileGuard } from "./file-guard.ts";
import { inodeCaller } from "./inode-guard.ts";
import { inodeRequests, sessionId } from "./inode-requests.ts";
import type { ApiCall, ApiRoute } from "./route.ts";

export function inodeRoutes(inodes: NodeInodes, guard: FileGuard): readonly ApiRoute[] {
  const route = <Name extends InodeCallName>(name: Name): ApiRoute => ({
    method: "POST",
    path: `inodes/${name}`,
    rule: "handler",
    carriesData: name === "setxattr",
    isLongPoll: name === "test-lock",
    handle: ({ input, signal, request, principal }) => {
      const parsed = parseRequest(inodeRequests[name], input, `serve inodes/${name}`);
      return inodes.as(inodeCaller(guard, request, principal)).call(name, parsed, { signal });
    },
  });
  const calls = Object.keys(inodeRequests).map((name) => route(name as InodeCallName)); // the keys of `inodeRequests`
  return [...calls, ...operatorRoutes(inodes, guard)];
}

function operatorRoutes({ sessions }: NodeInodes, guard: FileGuard): readonly ApiRoute[] {
  const idIn = ({ names, input }: ApiCall, operation: string): string => {
    parseRequest(none, input, operation);
    return parseRequest(fields({ id: sessionId }), { id: names[0] }, operation).id;
  };
  const notFound = (id: string): AlthingError =>
    new AlthingError("NOT_FOUND", `Cannot find the session ${id}: it has ended, or never existed`);
  return [
    {
      method: "GET",
      path: "file-sessions",
      rule: MONITOR,
      handle: async ({ input }) => {
        parseRequest(none, input, "list the sessions");
        return { sessions: await sessions.list() };
      },
    },
    {
      method: "GET",
      path: "file-sessions/{}/locks",
      rule: MONITOR,
      handle: async (call) => {
        const id = idIn(call, "list the locks");
        const found = await sessions.locks(id);
        if (found === undefined) throw notFound(id);
        const { bucket, locks } = found;
        // Monitoring alone does not reveal the names of files.
        const mayList = await guard.allows(call.request, call.principal, [["s3:ListBucket", `${bucket}/`]]);
        return { bucket, locks: locks.map((lock) => (mayList ? lock : { ...lock, path: null })) };
      },
    },
    {
      method: "POST",
      path: "file-sessions/{}/terminate",
      rule: OPERATE,
      handle: async (call) => {
        const id = idIn(call, "terminate the session");
        if (!(await sessions.end(id))) throw notFound(id);
        return {};
      },
    },
  ];
}
