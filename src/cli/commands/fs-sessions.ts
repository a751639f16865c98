/** `althing fs session list | locks | terminate`: the sessions of mounts and file handles. */
import { fileSessionRoutes } from "../../api/file-sessions.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { showTime } from "../show.ts";
import { right, shrink } from "../table.ts";
import { printable } from "../text-width.ts";

export async function list(context: CommandContext, options: ClientOptions): Promise<void> {
  const { output } = context;
  const { sessions } = await apiClient(context, options).call(fileSessionRoutes.list);
  for (const session of sessions) output.record(session);
  if (sessions.length === 0) return output.note("There are no sessions of mounts or file handles");
  output.table(
    ["ID", ...["BUCKET", "USER", "CLIENT", "ADDRESS"].map(shrink), "OPENED (UTC)", right("LOCKED FILES")],
    sessions.map(({ id, bucket, user, client, address, openedMs, lockedFiles }) => [
      ...[id, bucket, user, client, address === "" ? "-" : address].map(printable),
      ...[showTime(openedMs), String(lockedFiles)],
    ]),
  );
}

export async function locks(context: CommandContext, id: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  const result = await apiClient(context, options).call(fileSessionRoutes.locks, { session: id });
  for (const lock of result.locks) output.record(lock);
  if (result.locks.length === 0) return output.note("The session has no locks");
  output.table(
    ["KIND", "TYPE", "BYTES", "PID", shrink("FILE")],
    result.locks.map(({ kind, type, from, to, pid, path, inode }) => [
      ...[kind, type, `${from}-${to === undefined ? "end" : to - 1}`, String(pid)],
      path === null ? `inode ${inode}` : printable(path),
    ]),
  );
}

export async function terminate(context: CommandContext, id: string, options: ClientOptions): Promise<void> {
  await apiClient(context, options).call(fileSessionRoutes.terminate, { session: id });
  context.output.record({ id, terminated: true });
  context.output.line(`terminated the session ${id}, and released its locks`);
}
