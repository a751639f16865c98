/** etcd leases with their keys, and the locks and elections built on them. */

import type { JSX } from "preact";
import { Alert, ConfirmButton, State } from "../components/basics.tsx";
import { formatCount, formatDuration } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { hexOf, type LockEntry, locksIn } from "../data/locks.ts";
import { formatName } from "../data/names.ts";
import { callEtcd } from "../data/request.ts";

export function Leases(): JSX.Element {
  const { value: page, error, refresh } = usePolling("GET console/leases", {});
  const { isBusy, error: failure, run } = useAction();
  const locks = page === undefined ? new Map<string, readonly LockEntry[]>() : locksIn(page);
  const revoke = (id: string): void =>
    run(async () => {
      await callEtcd("lease/revoke", { ID: id });
      refresh();
    });
  return (
    <>
      {(error ?? failure) !== undefined && <Alert>{error ?? failure}</Alert>}
      <section aria-label="Locks">
        <h2>Locks and elections</h2>
        {locks.size === 0 && <p class="empty">No locks are held.</p>}
        {locks.size > 0 && (
          <div class="scroll">
            <table>
              <thead>
                <tr>
                  <th>Name</th>
                  <th>Holder (lease)</th>
                  <th>Waiters</th>
                </tr>
              </thead>
              <tbody>
                {[...locks].map(([name, [holder, ...waiting]]) => (
                  <tr key={name}>
                    <th scope="row">{formatName(name)}</th>
                    <td>
                      <State tone="good">{hexOf(holder?.lease ?? "0")}</State>
                    </td>
                    <td>{waiting.map(({ lease }) => hexOf(lease)).join(", ")}</td>
                  </tr>
                ))}
              </tbody>
            </table>
          </div>
        )}
      </section>
      <section aria-label="Leases">
        <h2>Leases</h2>
        {page?.leases.length === 0 && <p class="empty">No active leases.</p>}
        {page !== undefined && page.leases.length > 0 && (
          <div class="scroll">
            <table>
              <thead>
                <tr>
                  <th>Lease</th>
                  <th class="number">TTL</th>
                  <th class="number">Keys</th>
                  <th>Attached keys</th>
                  <th />
                </tr>
              </thead>
              <tbody>
                {page.leases.map(({ id, ttl, keyCount, keys }) => (
                  <tr key={id}>
                    <th scope="row">{hexOf(id)}</th>
                    <td class="number">{formatDuration(ttl * 1_000)}</td>
                    <td class="number">{formatCount(keyCount)}</td>
                    <td>
                      {keys.map(({ name }) => formatName(name)).join(", ")}
                      {keyCount > keys.length && " …"}
                    </td>
                    <td class="number">
                      <ConfirmButton label="Revoke" of={hexOf(id)} isDisabled={isBusy} onConfirm={() => revoke(id)} />
                    </td>
                  </tr>
                ))}
              </tbody>
            </table>
          </div>
        )}
        {page !== undefined && page.total > page.leases.length && (
          <p class="quiet">
            Showing the oldest {page.leases.length} of {formatCount(page.total)}.
          </p>
        )}
      </section>
    </>
  );
}
