/** Transactions that are blocked on a lock or unresolved. */

import type { JSX } from "preact";
import type { WaitJson } from "../../src/api/tablets.ts";
import { Alert, ConfirmButton } from "../components/basics.tsx";
import { formatDuration } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { formatKey, formatKeyName } from "../data/names.ts";
import { call } from "../data/request.ts";

/** Longer than the default interval, because each poll scans every tablet leader. */
const POLL_MS = 4_000;
const KEYS_SHOWN = 3;

/** Abbreviates a transaction id to its end. It begins with a timestamp, which concurrent transactions nearly share. */
const short = (id: string): string => `…${id.slice(-12)}`;

function formatWait({ transaction, session, key, name }: WaitJson): string {
  const holder = session === undefined ? short(transaction) : `session ${session.pid} of ${session.user}`;
  return `${holder} on ${name === undefined ? formatKey(key) : formatKeyName(name)}`;
}

export function Transactions(): JSX.Element {
  const { value, error, refresh } = usePolling("GET transactions", { limit: 100 }, { intervalMs: POLL_MS });
  const { isBusy, error: failure, run } = useAction();
  const resolve = (id: string): void =>
    run(async () => {
      await call("POST transactions/{transaction}/resolve", { transaction: id });
      refresh();
    });
  const { transactions = [], silentNodes = [] } = value ?? {};
  return (
    <section aria-label="Transactions">
      <h2>Blocked and unresolved transactions</h2>
      {(error ?? failure) !== undefined && <Alert>{error ?? failure}</Alert>}
      {silentNodes.map((node) => (
        <Alert key={node}>Node {node} did not respond, so transactions that wait there may be missing.</Alert>
      ))}
      {value !== undefined && transactions.length + silentNodes.length === 0 && (
        <p class="empty">No transactions are blocked or unresolved.</p>
      )}
      {transactions.length > 0 && (
        <div class="scroll">
          <table>
            <thead>
              <tr>
                <th>Transaction</th>
                <th>State</th>
                <th class="number">Age</th>
                <th class="number">Gateway node</th>
                <th>Blocked by</th>
                <th>Written keys</th>
                <th />
              </tr>
            </thead>
            <tbody>
              {transactions.map(({ transaction, state, began, gateway, waitsFor, keys }) => (
                <tr key={transaction}>
                  <th scope="row">{short(transaction)}</th>
                  <td>{state}</td>
                  <td class="number">{formatDuration(Math.max(0, Date.now() - began / 1_000))}</td>
                  <td class="number">{gateway}</td>
                  <td class="wrap">{waitsFor.map(formatWait).join(", ")}</td>
                  <td class="key">
                    {keys.slice(0, KEYS_SHOWN).map(formatKey).join(", ")}
                    {keys.length > KEYS_SHOWN && " …"}
                  </td>
                  <td class="number">
                    {state !== "waiting" && state !== "open" && (
                      <ConfirmButton
                        label="Resolve"
                        of={short(transaction)}
                        isDisabled={isBusy}
                        onConfirm={() => resolve(transaction)}
                      />
                    )}
                  </td>
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
    </section>
  );
}
