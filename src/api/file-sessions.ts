/** The sessions of mounts and file handles, for operators. */

import { MONITOR, OPERATE } from "../access/access-rule.ts";
import type { ListedLock, ListedSession } from "../fs/sessions/session-table.ts";
import { list, nullable, number, optional, record, text, typed } from "./fields.ts";
import { route } from "./route.ts";

type ShownLock = Omit<ListedLock, "path"> & { readonly path: string | null };

const session = typed<ListedSession>({
  ...{ id: text, bucket: text, user: text, client: text, address: text, openedMs: number, lockedFiles: number },
});
const lock = typed<ShownLock>({
  ...{ path: nullable(text), inode: text, kind: text, type: text, from: number, to: optional(number), pid: number },
});

export const fileSessionRoutes = {
  list: route("GET file-sessions", MONITOR, "list the sessions", { response: record({ sessions: list(session) }) }),
  /** `path` is null unless the caller may list the bucket. */
  locks: route("GET file-sessions/{session}/locks", MONITOR, "list the locks", {
    response: record({ bucket: text, locks: list(lock) }),
  }),
  /** Ends the session and releases its locks. */
  terminate: route("POST file-sessions/{session}/terminate", OPERATE, "terminate the session"),
};
