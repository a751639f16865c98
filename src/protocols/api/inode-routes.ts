/**
 * The calls of `fs/inodes/inode-service.ts` as routes, such as `POST inodes/lookup`, and the routes with which
 * operators list and end sessions. Reads and writes of bytes: `inode-contents.ts`.
 */

import type { fileSessionRoutes } from "../../api/file-sessions.ts";
import { inodeRoutes } from "../../api/inodes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { InodeCalls } from "../../fs/inodes/inode-service.ts";
import type { NodeInodes } from "../../fs/sessions/node-inodes.ts";
import type { FileGuard } from "./file-guard.ts";
import { inodeCaller } from "./inode-guard.ts";
import { type Handlers, serviceHandlers } from "./route.ts";

export function inodeHandlers(inodes: NodeInodes, guard: FileGuard): Handlers<typeof inodeRoutes> {
  return serviceHandlers<"inodes", InodeCalls>(inodeRoutes, (name, parsed, { signal, request, principal }) =>
    inodes.as(inodeCaller(guard, request, principal)).call(name, parsed, { signal }),
  );
}

export function fileSessionHandlers({ sessions }: NodeInodes, guard: FileGuard): Handlers<typeof fileSessionRoutes> {
  const notFound = (id: string): AlthingError =>
    new AlthingError("NOT_FOUND", `Cannot find the session ${id}: it has ended, or never existed`);
  return {
    list: async () => ({ sessions: await sessions.list() }),
    locks: async ({ names: { session }, request, principal }) => {
      const found = await sessions.locks(session);
      if (found === undefined) throw notFound(session);
      const { bucket, locks } = found;
      // Monitoring alone does not reveal the names of files.
      const mayList = await guard.allows(request, principal, [["s3:ListBucket", `${bucket}/`]]);
      return { bucket, locks: locks.map((lock) => (mayList ? lock : { ...lock, path: null })) };
    },
    terminate: async ({ names: { session } }) => {
      if (!(await sessions.end(session))) throw notFound(session);
    },
  };
}
