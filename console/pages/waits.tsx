/** Transactions that are blocked on a lock or unresolved. */

import type { JSX } from "preact";
import type { TransactionJson, WaitJson } from "../../src/api/tablets.ts";
import { Alert } from "../components/basics.tsx";
import { ConfirmButton } from "../components/buttons.tsx";
import { Table } from "../components/table.tsx";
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

const formatKeys = ({ keys }: TransactionJson): string =>
  keys.slice(0, KEYS_SHOWN).map(formatKey).join(", ") + (keys.length > KEYS_SHOWN ? " …" : "");

export function Transactions(): JSX.Element {
  const { value, error, refresh } = usePolling("GET transactions", { limit: 100 }, { intervalMs: POLL_MS });
  const { isBusy, error: failure, run } = useAction(refresh);
  const resolveButton = ({ transaction }: TransactionJson): JSX.Element => {
    const resolve = (): void => run(() => call("POST transactions/{transaction}/resolve", { transaction }));
    return (
      <ConfirmButton
        label="Resolve"
        of={short(transaction)}
        needs={["operate", "cluster"]}
        isDisabled={isBusy}
        onConfirm={resolve}
      />
    );
  };
  const { transactions = [], silentNodes = [] } = value ?? {};
  return (
    <section aria-label="Transactions">
      <h2>Blocked and unresolved transactions</h2>
      <Alert>{error ?? failure}</Alert>
      {silentNodes.map((node) => (
        <Alert key={node}>Node {node} did not respond, so transactions that wait there may be missing.</Alert>
      ))}
      {value !== undefined && transactions.length + silentNodes.length === 0 && (
        <p class="empty">No transactions are blocked or unresolved.</p>
      )}
      <Table
        rows={transactions}
        keyOf={({ transaction }) => transaction}
        columns={[
          ["Transaction", ({ transaction }) => short(transaction), "header"],
          ["State", ({ state }) => state],
          ["Age", ({ began }) => formatDuration(Math.max(0, Date.now() - began / 1_000)), "number"],
          ["Gateway node", ({ gateway }) => gateway, "number"],
          ["Blocked by", ({ waitsFor }) => waitsFor.map(formatWait).join(", "), "wrap"],
          ["Written keys", formatKeys, "key"],
          ["", (one) => one.state !== "waiting" && one.state !== "open" && resolveButton(one), "number"],
        ]}
      />
    </section>
  );
}
