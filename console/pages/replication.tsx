/** The replication report: missing copies, and what each node holds. */
import type { JSX } from "preact";
import { replicationAdvice, replicationWarnings } from "../../src/client/health/replication-advice.ts";
import type { NodeReplication, ReplicationReport } from "../../src/node/replication/replication-report.ts";
import { Alert, State, Stats } from "../components/basics.tsx";
import { cluster } from "../data/cluster.ts";
import { formatBytes, formatCount, formatTime } from "../data/format.ts";
import { type Polled, usePolling } from "../data/hooks.ts";
import { useObservable } from "../data/observable.ts";

/** For each request, all nodes inspect all their replicas. So a viewer asks less often if there are many tablets. */
const intervalMs = (report: ReplicationReport | undefined): number => Math.max(5_000, 5 * (report?.tablets.total ?? 0));

export const useReplication = (): Polled<ReplicationReport> => usePolling("GET replication", {}, { intervalMs });

export function Replication(): JSX.Element {
  const { latest } = useObservable(cluster);
  const { value: report, error } = useReplication();
  const command = (words: string): string => `${latest?.invocation ?? "althing"} ${words}`;
  if (report === undefined) return error === undefined ? <p class="quiet">Loading…</p> : <Alert>{error}</Alert>;
  const { factor, tablets, blobs, nodes, problems } = report;
  const nameOf = (id: number): string => nodes.find(({ node }) => node === id)?.name ?? `node ${id}`;
  const advice = [
    ...replicationAdvice(report, command).map((one) => ({ ...one, tone: "bad" as const })),
    ...replicationWarnings(report, command).map((one) => ({ ...one, tone: "warn" as const })),
  ];
  return (
    <section aria-label="Replication">
      <h2>Replication factor {factor}</h2>
      {error !== undefined && <Alert>{error}</Alert>}
      <ul class="problems" aria-live="polite">
        {advice.map(({ problem, next, tone }) => (
          <li key={problem}>
            <State tone={tone}>{problem}</State>
            <span class="next">Next: {next}</span>
          </li>
        ))}
      </ul>
      <Stats
        stats={[
          ["Under-replicated tablets", `${formatCount(tablets.underReplicated)} of ${formatCount(tablets.total)}`],
          ["Unavailable tablets", formatCount(tablets.unavailable)],
          ["Moving tablets", formatCount(tablets.moving)],
          ["Under-replicated blobs", `${formatCount(blobs.underReplicated)} of ${formatCount(blobs.total)}`],
          ["Unavailable blobs", formatCount(blobs.unavailable)],
        ]}
      />
      <div class="scroll">
        <table aria-label="Replicas by node">
          <thead>
            <tr>
              <th>Node</th>
              <th>Zone</th>
              <th>State</th>
              <th class="number">Replicas</th>
              <th class="number">Leaders</th>
              <th class="number">Load</th>
              <th class="number">Data</th>
              <th class="number">Free disk</th>
            </tr>
          </thead>
          <tbody>
            {nodes.map((node) => (
              <tr key={node.node}>
                <th scope="row">{node.name}</th>
                <td>{node.zone === "" ? "–" : node.zone}</td>
                <td>{stateOf(node)}</td>
                <td class="number">{formatCount(node.replicas)}</td>
                <td class="number">{formatCount(node.leaders)}</td>
                <td class="number">{formatCount(node.load)}</td>
                <td class="number">{node.dataBytes === null ? "–" : formatBytes(node.dataBytes)}</td>
                <td class="number">{node.freeBytes === null ? "–" : formatBytes(node.freeBytes)}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {nodes.some(({ disks }) => disks.length > 0) && <Disks nodes={nodes} />}
      {problems.length > 0 && (
        <div class="scroll">
          <table aria-label="Tablets that lack copies">
            <thead>
              <tr>
                <th>Tablet</th>
                <th>State</th>
                <th>Assigned to</th>
                <th>Copies on</th>
              </tr>
            </thead>
            <tbody>
              {problems.map(({ tablet, state, replicas, copies }) => (
                <tr key={tablet}>
                  <th scope="row">{tablet}</th>
                  <td>
                    <State tone={state === "unavailable" ? "bad" : "warn"}>{state}</State>
                  </td>
                  <td>{replicas.map(nameOf).join(", ")}</td>
                  <td>{copies.length === 0 ? "–" : copies.map(nameOf).join(", ")}</td>
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
      <Scrub run={command("scrub run")} />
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

function Disks({ nodes }: Pick<ReplicationReport, "nodes">): JSX.Element {
  return (
    <div class="scroll">
      <table aria-label="Disks for blobs">
        <thead>
          <tr>
            <th>Node</th>
            <th>Disk</th>
            <th>State</th>
            <th class="number">Blobs</th>
            <th class="number">Size</th>
            <th class="number">Free</th>
          </tr>
        </thead>
        <tbody>
          {nodes.flatMap(({ node, name, disks }) =>
            disks.map(({ path, state, blobs, blobBytes, freeBytes }) => (
              <tr key={`${node} ${path}`}>
                <td>{name}</td>
                <th scope="row">{path}</th>
                <td>
                  <State tone={diskTones[state]}>{state}</State>
                </td>
                <td class="number">{formatCount(blobs)}</td>
                <td class="number">{formatBytes(blobBytes)}</td>
                <td class="number">{state === "failed" || state === "waiting" ? "–" : formatBytes(freeBytes)}</td>
              </tr>
            )),
          )}
        </tbody>
      </table>
    </div>
  );
}

function Scrub({ run }: { readonly run: string }): JSX.Element {
  const { value, error } = usePolling("GET scrub", {}, { intervalMs: 5_000 });
  const passes = [
    ...(value?.running ? [{ ...value.running, name: "Running since", atMs: value.running.startedAtMs }] : []),
    ...(value?.last ? [{ ...value.last, name: "Finished", atMs: value.last.finishedAtMs }] : []),
  ];
  return (
    <>
      <h2>Scrub</h2>
      {error !== undefined && <Alert>{error}</Alert>}
      {value !== undefined && passes.length === 0 && (
        <p class="quiet">
          No scrub has run yet. <code>{run}</code> starts one.
        </p>
      )}
      {passes.length > 0 && (
        <div class="scroll">
          <table aria-label="Scrub passes">
            <thead>
              <tr>
                <th>Pass</th>
                <th class="number">Tablets checked</th>
                <th class="number">Incomplete</th>
                <th class="number">Replicas rebuilt</th>
                <th>Inconsistent tablets</th>
              </tr>
            </thead>
            <tbody>
              {passes.map(({ name, atMs, tablets, incomplete, rebuilt, inconsistent }) => (
                <tr key={name}>
                  <th scope="row">
                    {name} {formatTime(atMs)}
                  </th>
                  <td class="number">{formatCount(tablets)}</td>
                  <td class="number">{formatCount(incomplete)}</td>
                  <td class="number">{formatCount(rebuilt)}</td>
                  <td>{inconsistent.length === 0 ? "none" : <State tone="bad">{inconsistent.join(", ")}</State>}</td>
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
    </>
  );
}

function stateOf({ state, drained, replicas, isNearlyFull, isStalled }: NodeReplication): JSX.Element {
  if (state !== "live") return <State tone="bad">{isStalled ? "disk stalled" : state}</State>;
  if (drained) return <State tone="warn">{replicas > 0 ? "draining" : "drained"}</State>;
  return isNearlyFull ? <State tone="warn">nearly full</State> : <State tone="good">live</State>;
}
