/** The branches, with their ages and the space that only each one uses. */

import type { JSX } from "preact";
import type { BranchInfo } from "../../src/api/branch-admin.ts";
import { Alert } from "../components/basics.tsx";
import { ConfirmButton } from "../components/buttons.tsx";
import { Table } from "../components/table.tsx";
import { formatBytes, formatDuration, formatTime } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { call } from "../data/request.ts";
import { mayAdminister } from "../data/session.ts";

export function Branches(): JSX.Element {
  const { value, error, refresh } = usePolling("GET branches", {}, { intervalMs: 5_000 });
  const { isBusy, error: failure, run } = useAction(refresh);
  const deleteButton = ({ name }: BranchInfo): JSX.Element | string => {
    if (!mayAdminister("operate")) return "";
    const remove = (): void => run(() => call("POST branches/{branch}/delete", { branch: name }));
    return <ConfirmButton label="Delete" of={name} isDisabled={isBusy} onConfirm={remove} />;
  };
  return (
    <section aria-label="Branches">
      <h2>Branches</h2>
      <Alert>{error ?? failure}</Alert>
      <Table
        rows={value?.branches}
        keyOf={({ name }) => name}
        empty="There are no branches. The command althing branch create makes one."
        columns={[
          ["Branch", ({ name }) => name, "header"],
          ["Parent", ({ parent, atMs }) => `${parent} as of ${formatTime(atMs)}`],
          ["Created by", ({ owner }) => owner ?? ""],
          ["Age", ({ createdMs }) => formatDuration(Math.max(0, Date.now() - createdMs)), "number"],
          ["Expires", ({ expiresMs }) => (expiresMs === null ? "never" : formatTime(expiresMs))],
          ["Own space", ({ exclusiveBytes: bytes }) => (bytes === null ? "unknown" : formatBytes(bytes)), "number"],
          ["", deleteButton, "number"],
        ]}
      />
    </section>
  );
}
