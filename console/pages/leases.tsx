/** etcd leases with their keys, and the locks and elections built on them. */

import type { JSX } from "preact";
import type { LeaseRow } from "../../src/api/console-pages.ts";
import { Alert, State } from "../components/basics.tsx";
import { ConfirmButton } from "../components/buttons.tsx";
import { Table } from "../components/table.tsx";
import { formatCount, formatDuration } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { hexOf, locksIn } from "../data/locks.ts";
import { formatName } from "../data/names.ts";
import { callEtcd } from "../data/request.ts";

export function Leases(): JSX.Element {
  const { value: page, error, refresh } = usePolling("GET console/leases", {});
  const { isBusy, error: failure, run } = useAction(refresh);

  const revokeButton = ({ id }: LeaseRow): JSX.Element => {
    const revoke = (): void => run(() => callEtcd("lease/revoke", { ID: id }));
    return (
      <ConfirmButton
        label="Revoke"
        of={hexOf(id)}
        consequence="Its keys are deleted, and its locks are released."
        needs={["write", "etcd"]}
        isDisabled={isBusy}
        onConfirm={revoke}
      />
    );
  };
  return (
    <>
      <Alert>{error ?? failure}</Alert>
      <section aria-label="Locks">
        <h2>Locks and elections</h2>
        <Table
          rows={page === undefined ? [] : [...locksIn(page)]}
          keyOf={([name]) => name}
          empty="No locks are held."
          columns={[
            ["Name", ([name]) => formatName(name), "header"],
            ["Holder (lease)", ([, [holder]]) => <State tone="good">{hexOf(holder?.lease ?? "0")}</State>],
            ["Waiters", ([, [, ...waiting]]) => waiting.map(({ lease }) => hexOf(lease)).join(", ")],
          ]}
        />
      </section>
      <section aria-label="Leases">
        <h2>Leases</h2>
        <Table
          rows={page?.leases}
          keyOf={({ id }) => id}
          empty="No active leases."
          columns={[
            ["Lease", ({ id }) => hexOf(id), "header"],
            ["TTL", ({ ttl }) => formatDuration(ttl * 1_000), "number"],
            ["Keys", ({ keyCount }) => formatCount(keyCount), "number"],
            ["Attached keys", keysOf],
            ["", revokeButton, "number"],
          ]}
        />
        {page !== undefined && page.total > page.leases.length && (
          <p class="quiet">
            Showing the oldest {page.leases.length} of {formatCount(page.total)}.
          </p>
        )}
      </section>
    </>
  );
}

const keysOf = ({ keys, keyCount }: LeaseRow): string =>
  keys.map(({ name }) => formatName(name)).join(", ") + (keyCount > keys.length ? " …" : "");
