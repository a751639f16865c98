/** Bugs of `open()`: who may attach, what survives a takeover, and the streams of `sql`. */
import type { Mutant } from "./mutant.ts";

const takeover = { engine: "unit", test: "src/embedded/takeover.test.ts" } as const;

export const openMutants: readonly Mutant[] = [
  {
    ...takeover,
    name: "attach-without-key",
    invariant: "attach/both-prove",
    edits: [
      { file: "src/embedded/attach-server.ts", find: "!hasKey || socket.destroyed", replace: "socket.destroyed" },
    ],
    why: "any user of the machine gets all permissions",
  },
  {
    ...takeover,
    name: "attach-to-impostor",
    invariant: "attach/both-prove",
    edits: [{ file: "src/embedded/attachment.ts", find: "!isOwner || socket.destroyed", replace: "socket.destroyed" }],
    why: "a program on the port of a dead node receives the application's calls",
  },
  {
    ...takeover,
    name: "owner-file-of-others-trusted",
    invariant: "owner-file/own-user-only",
    edits: [{ file: "src/client/owner-file.ts", find: " || (mode & 0o077) !== 0", replace: "" }],
    why: "a cloned repository chooses where the application attaches",
  },
  {
    ...takeover,
    name: "session-moves-to-next-owner",
    invariant: "attach/sessions-stay",
    edits: [
      {
        file: "src/embedded/attached-client.ts",
        find: "if (request.session === undefined) {",
        replace:
          "if (sessions.get(request.session ?? 0)?.attachment.isLeaving === true) request = { ...request, session: undefined };\nif (request.session === undefined) {",
      },
    ],
    why: "the second half of an interrupted transaction commits on the next owner",
  },
  {
    name: "token-replaces-named-user",
    engine: "unit",
    invariant: "cluster-pg/named-user",
    test: "src/client/sql/cluster-pg.test.ts",
    edits: [{ file: "src/client/sql/cluster-pg.ts", find: 'read.parameters.get("user") === user', replace: "true" }],
    why: "a pool for a restricted role has the permissions of the client's token",
  },
  {
    name: "failed-copy-source-commits",
    engine: "unit",
    invariant: "sql-copy/all-or-nothing",
    test: "src/embedded/open.test.ts",
    edits: [
      { file: "src/client/sql/copy.ts", find: "throw error; // sql-copy/all-or-nothing", replace: "return undefined;" },
    ],
    why: "a broken upload loads its first rows",
  },
];
