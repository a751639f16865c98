/** Transactions that wait for locks of others, or have no outcome yet. */
import type { JSX } from "preact";
import type { KeyJson } from "../../src/protocols/api/keys-json.ts";
import { usePolling, useAction } from "../data/hooks.ts";
import { request } from "../data/request.ts";
import { formatKey } from "../data/names.ts";
import { formatDuration } from "../data/format.ts";
import { Alert, ConfirmButton } from "../components/basics.tsx";

/** As `GET transactions` has it. */
interface TransactionRow {
  readonly transaction: string;
  /** Microseconds since 1970. */
  readonly began: number;
  readonly gateway: number;
  readonly state: string;
  readonly keys: readonly KeyJson[];
  readonly waitsFor: readonly { readonly transaction: string; readonly key: KeyJson }[];
}

/** Each node looks into all tablets that it leads, so not as often as for other pages. */
const POLL_MS = 4_000;
const KEYS_SHOWN = 3;

/** The beginning tells them apart for people. */
const short = (id: string): string => id.slice(0, 12);

export function Waits(): JSX.Element {
  const { value, error, refresh } = usePolling<{ readonly transactions: readonly TransactionRow[] }>(
    "transactions?limit=100",
    { intervalMs: POLL_MS },
  );
  const { isBusy, error: failure, run } = useAction();
  const settle = (id: string): void =>
    run(async () => {
      await request(`transactions/${id}/resolve`, { body: {} });
      refresh();
    });
  const { transactions = [] } = value ?? {};
  return (
    <section aria-label="Who waits for whom">
      <h2>Transactions that wait or have no outcome yet</h2>
      {(error ?? failure) !== undefined && <Alert>{error ?? failure}</Alert>}
      {value !== undefined && transactions.length === 0 && <p class="quiet">Nobody waits.</p>}
      {transactions.length > 0 && (
        <div class="scroll">
          <table>
            <thead>
              <tr>
                <th>Transaction</th>
                <th>State</th>
                <th class="number">For</th>
                <th class="number">Through node</th>
                <th>Waits for</th>
                <th>Writes</th>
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
                  <td>
                    {waitsFor.map(({ transaction: other, key }) => `${short(other)} at ${formatKey(key)}`).join(", ")}
                  </td>
                  <td class="key">
                    {keys.slice(0, KEYS_SHOWN).map(formatKey).join(", ")}
                    {keys.length > KEYS_SHOWN && " …"}
                  </td>
                  <td class="number">
                    {state !== "waiting" && state !== "open" && (
                      <ConfirmButton
                        label="Settle"
                        of={short(transaction)}
                        isDisabled={isBusy}
                        onConfirm={() => settle(transaction)}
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
