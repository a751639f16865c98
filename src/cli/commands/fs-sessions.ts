/** `althing fs session list | locks | terminate`: the sessions of mounts and file handles. */
import { fileSessionRoutes } from "../../api/file-sessions.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { showTime } from "../show.ts";
import { printable } from "../text-width.ts";

export async function list(context: CommandContext, options: ClientOptions): Promise<void> {
  const { output } = context;
  const { sessions } = await (await apiClient(context, options)).call(fileSessionRoutes.list);
  for (const session of sessions) output.record({ ...session });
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
  const result = await (await apiClient(context, options)).call(fileSessionRoutes.locks, { session: id });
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
  await (await apiClient(context, options)).call(fileSessionRoutes.terminate, { session: id });
  context.output.record({ id, terminated: true });
  context.output.line(`terminated the session ${id}, and released its locks`);
}
