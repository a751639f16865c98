/** `althing fs session list | locks | terminate`: the sessions of mounts and file handles. */
import * as v from "valibot";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { showTime } from "../show.ts";
import { printable } from "../text-width.ts";

const sessionsResponse = v.object({
  sessions: v.array(
    v.object({
      ...{ id: v.string(), bucket: v.string(), user: v.string(), client: v.string(), address: v.string() },
      ...{ openedMs: v.number(), lockedFiles: v.number() },
    }),
  ),
});

const locksResponse = v.object({
  locks: v.array(
    v.object({
      ...{ path: v.nullable(v.string()), inode: v.string(), kind: v.string(), type: v.string() },
      ...{ from: v.number(), to: v.exactOptional(v.number()), pid: v.number() },
    }),
  ),
});

const pathOf = (id: string, action: string): string => `file-sessions/${encodeURIComponent(id)}/${action}`;

export async function list(context: CommandContext, options: ClientOptions): Promise<void> {
  const { output } = context;
  const { sessions } = await (await apiClient(context, options)).get("file-sessions", sessionsResponse);
  for (const session of sessions) output.record(session);
  if (sessions.length === 0) return output.note("There are no sessions of mounts or file handles");
  output.table(
    [
      { title: "ID" },
      ...["BUCKET", "USER", "CLIENT", "ADDRESS"].map((title) => ({ title, shrink: true })),
      { title: "OPENED (UTC)" },
      { title: "LOCKED FILES", align: "right" },
    ],
    sessions.map(({ id, bucket, user, client, address, openedMs, lockedFiles }) => [
      ...[id, bucket, user, client, address === "" ? "-" : address].map(printable),
      ...[showTime(openedMs), String(lockedFiles)],
    ]),
  );
}

export async function locks(context: CommandContext, id: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  const result = await (await apiClient(context, options)).get(pathOf(id, "locks"), locksResponse);
  for (const lock of result.locks) output.record(lock);
  if (result.locks.length === 0) return output.note("The session has no locks");
  output.table(
    [{ title: "KIND" }, { title: "TYPE" }, { title: "BYTES" }, { title: "PID" }, { title: "FILE", shrink: true }],
    result.locks.map(({ kind, type, from, to, pid, path, inode }) => [
      ...[kind, type, `${from}-${to === undefined ? "end" : to - 1}`, String(pid)],
      path === null ? `inode ${inode}` : printable(path),
    ]),
  );
}

export async function terminate(context: CommandContext, id: string, options: ClientOptions): Promise<void> {
  await (await apiClient(context, options)).post(pathOf(id, "terminate"), {}, v.object({}));
  context.output.record({ id, terminated: true });
  context.output.line(`terminated the session ${id}, and released its locks`);
}
