/** The replication report: missing copies, and what each node holds. */
import type { JSX } from "preact";
import { replicationAdvice, replicationWarnings } from "../../src/client/health/replication-advice.ts";
import type { NodeReplication, ReplicationReport } from "../../src/node/replication/replication-report.ts";
import { Alert, Problems, State, Stats } from "../components/basics.tsx";
import { Table } from "../components/table.tsx";
import { commandOf } from "../data/cluster.ts";
import { formatBytes, formatCount, formatTime } from "../data/format.ts";
import { type Polled, usePolling } from "../data/hooks.ts";

/** For each request, all nodes inspect all their replicas. So a viewer asks less often if there are many tablets. */
const intervalMs = (report: ReplicationReport | undefined): number => Math.max(5_000, 5 * (report?.tablets.total ?? 0));

export const useReplication = (): Polled<ReplicationReport> => usePolling("GET replication", {}, { intervalMs });

export function Replication(): JSX.Element {
  const { value: report, error } = useReplication();

  if (report === undefined) return error === undefined ? <p class="quiet">Loading…</p> : <Alert>{error}</Alert>;
  const { factor, tablets, blobs, nodes, problems } = report;
  const nameOf = (id: number): string => nodes.find(({ node }) => node === id)?.name ?? `node ${id}`;
  const advice = [
    ...replicationAdvice(report, commandOf),
    ...replicationWarnings(report, commandOf).map((one) => ({ ...one, tone: "warn" as const })),
  ];
  return (
    <section aria-label="Replication">
      <h2>Replication factor {factor}</h2>
      <Alert>{error}</Alert>
      <Problems advice={advice} />
      <Stats
        stats={[
          ["Under-replicated tablets", `${formatCount(tablets.underReplicated)} of ${formatCount(tablets.total)}`],
          ["Unavailable tablets", formatCount(tablets.unavailable)],
          ["Moving tablets", formatCount(tablets.moving)],
          ["Under-replicated blobs", `${formatCount(blobs.underReplicated)} of ${formatCount(blobs.total)}`],
          ["Unavailable blobs", formatCount(blobs.unavailable)],
        ]}
      />
      <Table
        label="Replicas by node"
        rows={nodes}
        keyOf={({ node }) => node}
        columns={[
          ["Node", ({ name }) => name, "header"],
          ["Zone", ({ zone }) => (zone === "" ? "–" : zone)],
          ["State", stateOf],
          ["Replicas", ({ replicas }) => formatCount(replicas), "number"],
          ["Leaders", ({ leaders }) => formatCount(leaders), "number"],
          ["Load", ({ load }) => formatCount(load), "number"],
          ["Data", ({ dataBytes }) => (dataBytes === null ? "–" : formatBytes(dataBytes)), "number"],
          ["Free disk", ({ freeBytes }) => (freeBytes === null ? "–" : formatBytes(freeBytes)), "number"],
        ]}
      />
      <Table
        label="Disks for blobs"
        rows={nodes.flatMap(({ node, name, disks }) => disks.map((disk) => ({ ...disk, node, name })))}
        keyOf={({ node, path }) => `${node} ${path}`}
        columns={[
          ["Node", ({ name }) => name],
          ["Disk", ({ path }) => path, "header"],
          ["State", ({ state }) => <State tone={diskTones[state]}>{state}</State>],
          ["Blobs", ({ blobs }) => formatCount(blobs), "number"],
          ["Size", ({ blobBytes }) => formatBytes(blobBytes), "number"],
          [
            "Free",
            (disk) => (["failed", "waiting"].includes(disk.state) ? "–" : formatBytes(disk.freeBytes)),
            "number",
          ],
        ]}
      />
      <Table
        label="Tablets that lack copies"
        rows={problems}
        keyOf={({ tablet }) => tablet}
        columns={[
          ["Tablet", ({ tablet }) => tablet, "header"],
          ["State", ({ state }) => <State tone={state === "unavailable" ? "bad" : "warn"}>{state}</State>],
          ["Assigned to", ({ replicas }) => replicas.map(nameOf).join(", ")],
          ["Copies on", ({ copies }) => (copies.length === 0 ? "–" : copies.map(nameOf).join(", "))],
        ]}
      />
      <Scrub />
    </section>
  );
}

const diskTones = {
  ok: "good",
  full: "warn",
  draining: "warn",
  drained: "warn",
  waiting: "warn",
  failed: "bad",
} as const;

function Scrub(): JSX.Element {
  const { value, error } = usePolling("GET scrub", {}, { intervalMs: 5_000 });
  const passes = [
    ...(value?.running ? [{ ...value.running, name: "Running since", atMs: value.running.startedAtMs }] : []),
    ...(value?.last ? [{ ...value.last, name: "Finished", atMs: value.last.finishedAtMs }] : []),
  ];
  return (
    <>
      <h2>Scrub</h2>
      <Alert>{error}</Alert>
      {value !== undefined && passes.length === 0 && (
        <p class="quiet">
          No scrub has run yet. <code>{commandOf("scrub run")}</code> starts one.
        </p>
      )}
      <Table
        label="Scrub passes"
        rows={passes}
        keyOf={({ name }) => name}
        columns={[
          ["Pass", ({ name, atMs }) => `${name} ${formatTime(atMs)}`, "header"],
          ["Tablets checked", ({ tablets }) => formatCount(tablets), "number"],
          ["Incomplete", ({ incomplete }) => formatCount(incomplete), "number"],
          ["Replicas rebuilt", ({ rebuilt }) => formatCount(rebuilt), "number"],
          [
            "Inconsistent tablets",
            ({ inconsistent: ids }) => (ids.length === 0 ? "none" : <State tone="bad">{ids.join(", ")}</State>),
          ],
        ]}
      />
    </>
  );
}

function stateOf({ state, drained, replicas, isNearlyFull, isStalled }: NodeReplication): JSX.Element {
  if (state !== "live") return <State tone="bad">{isStalled ? "disk stalled" : state}</State>;
  if (drained) return <State tone="warn">{replicas > 0 ? "draining" : "drained"}</State>;
  return isNearlyFull ? <State tone="warn">nearly full</State> : <State tone="good">live</State>;
}
