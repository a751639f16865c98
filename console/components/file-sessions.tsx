/** The sessions of mounts and file handles with their locks, as in `althing fs session`. */

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { formatTime } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { call } from "../data/request.ts";
import { mayAdminister } from "../data/session.ts";
import { Alert } from "./basics.tsx";
import { ConfirmButton } from "./buttons.tsx";
import { Table } from "./table.tsx";

const POLL_MS = 4_000;
const COLUMNS = 7;

/** Shows nothing if there are no sessions. */
export function FileSessions(): JSX.Element | null {
  const { value, refresh } = usePolling("GET file-sessions", {}, { intervalMs: POLL_MS });
  const { isBusy, error, run } = useAction(refresh);
  const [open, setOpen] = useState<string>();
  if (value === undefined || value.sessions.length === 0) return null;
  const terminate = (id: string): void => run(() => call("POST file-sessions/{session}/terminate", { session: id }));
  const actions = ({ id, client }: (typeof value.sessions)[number]): JSX.Element => (
    <>
      <button
        type="button"
        class="small"
        aria-expanded={open === id}
        onClick={() => setOpen(open === id ? undefined : id)}
      >
        Locks
      </button>{" "}
      {mayAdminister("operate") && (
        <ConfirmButton label="Terminate" of={client} isDisabled={isBusy} onConfirm={() => terminate(id)} />
      )}
    </>
  );
  return (
    <section aria-label="Mounts and file handles">
      <h2>Mounts and file handles</h2>
      <Alert>{error}</Alert>
      <Table
        rows={value.sessions}
        keyOf={({ id }) => id}
        detailsOf={({ id }) => open === id && <Locks session={id} />}
        columns={[
          ["Client", ({ client }) => client, "header"],
          ["Address", ({ address }) => address],
          ["Bucket", ({ bucket }) => bucket],
          ["User", ({ user }) => user],
          ["Opened", ({ openedMs }) => formatTime(openedMs)],
          ["Locked files", ({ lockedFiles }) => lockedFiles, "number"],
          ["", actions, "number"],
        ]}
      />
    </section>
  );
}

function Locks({ session }: { readonly session: string }): JSX.Element {
  const { value, error } = usePolling("GET file-sessions/{session}/locks", { session }, { intervalMs: POLL_MS });
  const lines = value?.locks.map(
    ({ path, inode, kind, type, from, to, pid }) =>
      `${path ?? `inode ${inode}`}: ${kind} ${type} lock, bytes ${from} to ${to === undefined ? "end" : to - 1}, pid ${pid}`,
  );
  return (
    <>
      {(error !== undefined ? [error] : lines?.length === 0 ? ["No locks"] : lines)?.map((line, i) => (
        <tr key={i} class="detail">
          <td colSpan={COLUMNS}>{line}</td>
        </tr>
      ))}
    </>
  );
}
