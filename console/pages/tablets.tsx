/** The database's tablets in key order. */

import type { JSX } from "preact";
import type { TabletJson } from "../../src/api/tablets.ts";
import { Alert, Pager, State } from "../components/basics.tsx";
import { Table } from "../components/table.tsx";
import { cluster, nodeName, type NodeView } from "../data/cluster.ts";
import { formatBytes, formatCount, plural } from "../data/format.ts";
import { usePolling } from "../data/hooks.ts";
import { formatKey } from "../data/names.ts";
import { useObservable } from "../data/observable.ts";
import { useQuery } from "../data/route.ts";

const ROWS = 50;

export function Tablets(): JSX.Element {
  const [position, setPosition] = useQuery("offset");
  const offset = /^\d{1,9}$/.test(position) ? Number(position) : 0;
  const setOffset = (next: number): void => setPosition(next === 0 ? "" : String(next));
  const { nodes } = useObservable(cluster);
  const { value, error } = usePolling("GET tablets", { offset, limit: ROWS }, { keepPrevious: true });
  const { tablets = [], total = 0 } = value ?? {};
  const nameOf = (id: number): string => nodeName(nodes, id);
  const loadMax = Math.max(1, ...tablets.map(({ leader }) => leader?.requestsPerSecond ?? 0));
  const load = ({ leader }: TabletJson): JSX.Element => (
    <span class="progress load" aria-hidden="true">
      <i style={{ width: `${(100 * (leader?.requestsPerSecond ?? 0)) / loadMax}%` }} />
    </span>
  );
  return (
    <section aria-label="Tablets">
      <header>
        <h2>{value === undefined ? "Tablets" : plural(total, "tablet")}</h2>
        {total > ROWS && (
          <label>
            Position in the keyspace{" "}
            <input
              type="range"
              min={0}
              max={ROWS * Math.floor((total - 1) / ROWS)}
              step={ROWS}
              value={offset}
              onInput={({ currentTarget }) => setOffset(currentTarget.valueAsNumber)}
            />
          </label>
        )}
      </header>
      <Alert>{error}</Alert>
      {value !== undefined && total === 0 && <p class="empty">No tablets yet. The first transaction creates one.</p>}
      {tablets.length > 0 && <Ranges tablets={tablets} nodes={nodes} />}
      <Table
        rows={tablets}
        keyOf={({ tablet }) => tablet}
        columns={[
          ["Tablet", ({ tablet }) => tablet, "header"],
          ["Start key", ({ from }) => (from === null ? <span class="quiet">min</span> : formatKey(from)), "key"],
          ["End key", ({ to }) => (to === null ? <span class="quiet">max</span> : formatKey(to)), "key"],
          ["Size", ({ leader }) => (leader === null ? "–" : formatBytes(leader.sizeBytes)), "number"],
          ["Requests/s", ({ leader }) => (leader === null ? "–" : formatCount(leader.requestsPerSecond)), "number"],
          ["", load],
          ["Locks", locksOf, "number"],
          ["Leader", ({ leader }) => (leader === null ? <State tone="bad">unavailable</State> : nameOf(leader.node))],
          ["Replicas", ({ replicas }) => replicas.map(nameOf).join(", ")],
          [
            "State",
            ({ change, pinned }) => (change === null ? (pinned ? "pinned" : "–") : `${change.type} in progress`),
          ],
        ]}
      />
      <Pager
        text={`${offset + 1}–${offset + tablets.length} of ${formatCount(total)}`}
        onBack={offset === 0 ? undefined : () => setOffset(Math.max(0, offset - ROWS))}
        onNext={offset + ROWS >= total ? undefined : () => setOffset(offset + ROWS)}
      />
    </section>
  );
}

const locksOf = ({ leader }: TabletJson): string =>
  leader === null ? "–" : `${leader.locks}${leader.waiting > 0 ? `, ${leader.waiting} waiting` : ""}`;

const rangeOf = ({ from, to }: Pick<TabletJson, "from" | "to">): string =>
  `from ${from === null ? "min" : formatKey(from)} to ${to === null ? "max" : formatKey(to)}`;

/** The replica map: one column per tablet and one row per node. The table contains the same information. */
function Ranges({
  tablets,
  nodes,
}: {
  readonly tablets: readonly TabletJson[];
  readonly nodes: readonly NodeView[];
}): JSX.Element {
  const partOf = ({ leader, replicas }: TabletJson, node: number): string =>
    leader?.node === node ? "leads" : replicas.includes(node) ? "follows" : "";
  return (
    <figure class="ranges">
      {nodes.map(({ id, member }) => (
        <div key={id} aria-hidden="true">
          <span>{member.name}</span>
          {tablets.map((row) => (
            <i key={row.tablet} class={partOf(row, id)} title={`Tablet ${row.tablet}: ${rangeOf(row)}`} />
          ))}
        </div>
      ))}
      <figcaption class="quiet">
        Replica placement for keys {rangeOf({ from: tablets[0]?.from ?? null, to: tablets.at(-1)?.to ?? null })}. Each
        column is a tablet; the filled box is its leader.
      </figcaption>
    </figure>
  );
}
