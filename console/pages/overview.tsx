/** The Overview page: cluster health, request metrics, nodes and events. */

import type { JSX } from "preact";
import type { DevAction } from "../../src/api/dev-actions.ts";
import { Backups } from "../components/backups.tsx";
import { State, Stats } from "../components/basics.tsx";
import { EventList } from "../components/event-list.tsx";
import { RequestCharts } from "../components/request-charts.tsx";
import { adviceFor } from "../data/advice.ts";
import { type ClusterView, cluster, type NodeView, pollSoon } from "../data/cluster.ts";
import { formatBytes, formatCount, formatDuration, formatMs, formatPercent } from "../data/format.ts";
import { useAction } from "../data/hooks.ts";
import { roleOf, statusOf } from "../data/node-status.ts";
import { useObservable } from "../data/observable.ts";
import { call } from "../data/request.ts";
import { hrefOf } from "../data/route.ts";
import { linkTo, mayAdminister } from "../data/session.ts";
import { summaryOf } from "../data/timeline.ts";
import { useReplication } from "./replication.tsx";

export function Overview(): JSX.Element {
  const view = useObservable(cluster);
  const { nodes, events, latest } = view;
  const replication = useReplication();
  if (latest === undefined) return <p class="quiet">Connecting…</p>;
  const problems = adviceFor(view, replication.error === undefined ? replication.value : undefined);
  const leader = nodes.find(({ id }) => String(id) === latest.status.leader);
  const live = nodes.filter(({ isUp }) => isUp);
  const { requests, p50, p99 } = summaryOf(
    nodes.map((node) => node.seconds),
    latest.second,
  );
  return (
    <>
      <header>
        <h1>Overview</h1>
        {problems.length === 0 && (
          <span class="health" role="status">
            <State tone="good">
              {nodes.length === 1 ? "The node is healthy" : `All ${nodes.length} nodes are healthy`}. Leader:{" "}
              <b>{leader?.member.name ?? "none"}</b>, term {latest.status.raftTerm}.
            </State>
          </span>
        )}
      </header>
      <ul class="problems" aria-live="polite">
        {problems.map(({ problem, next }) => (
          <li key={problem}>
            <State tone="bad">{problem}</State>
            <span class="next">Next: {next}</span>
          </li>
        ))}
      </ul>
      <Stats
        stats={[
          ["Live nodes", `${live.length} of ${nodes.length}`],
          ["Requests/s", formatCount(requests)],
          ["Latency p50", p50 === null ? "–" : formatMs(p50)],
          ["Latency p99", p99 === null ? "–" : formatMs(p99)],
          ["etcd keys", formatCount(latest.keys)],
          ["Version", latest.version],
          ["Cluster version", String(latest.clusterVersion ?? "–")],
        ]}
      />
      <RequestCharts view={view} nodes={nodes} />
      <section aria-label="Nodes">
        <h2>Nodes</h2>
        <NodeTable view={view} />
      </section>
      <Backups />
      <EventList nodes={nodes} events={events} />
    </>
  );
}

function NodeTable({ view }: { readonly view: ClusterView }): JSX.Element {
  const committed = Math.max(0, ...view.nodes.map(({ report }) => report?.status.raftIndex ?? 0));
  return (
    <div class="scroll">
      <table>
        <thead>
          <tr>
            <th>Node</th>
            <th>Status</th>
            <th>Role</th>
            <th class="number">Requests/s</th>
            <th class="number">CPU</th>
            <th class="number">Memory</th>
            <th class="number">Disk free</th>
            <th class="number">Data size</th>
            <th class="number">Log lag</th>
            <th class="number">Uptime</th>
            {hasControls(view) && <th>Fault injection</th>}
          </tr>
        </thead>
        <tbody>
          {view.nodes.map((node) => (
            <NodeRow key={node.id} node={node} view={view} committed={committed} />
          ))}
        </tbody>
      </table>
    </div>
  );
}

const hasControls = ({ latest }: ClusterView): boolean => latest?.dev !== null && mayAdminister("operate");

interface NodeRowProps {
  readonly node: NodeView;
  readonly view: ClusterView;
  readonly committed: number;
}

function NodeRow({ node, view, committed }: NodeRowProps): JSX.Element {
  const { id, member, origin, report, isUp, seconds } = node;
  // A reachable node serves its own page, because only same-origin pages may call its API.
  const hasOwnPage = isUp && id !== view.here;
  const href = hrefOf("nodes", String(id));
  const [tone, word] = statusOf(node, view);
  const live = (text: (of: NonNullable<typeof report>) => string): string =>
    isUp && report !== undefined ? text(report) : "–";
  return (
    <tr>
      <th scope="row">
        <a href={hasOwnPage ? linkTo(origin, href) : href}>{member.name}</a>
      </th>
      <td>
        <State tone={tone}>{word}</State>
      </td>
      <td>{roleOf(node, view)}</td>
      <td class="number">{live(({ second }) => formatCount(summaryOf([seconds], second).requests))}</td>
      <td class="number">{live(({ cpu }) => formatPercent(cpu))}</td>
      <td class="number">{live(({ memoryBytes }) => formatBytes(memoryBytes))}</td>
      <td class="number">
        {live(({ diskFreeBytes }) => (diskFreeBytes === undefined ? "?" : formatBytes(diskFreeBytes)))}
      </td>
      <td class="number">{live(({ rowBytes, fileBytes }) => formatBytes(rowBytes + fileBytes))}</td>
      <td class="number">{live(({ status }) => formatCount(Math.max(0, committed - status.raftAppliedIndex)))}</td>
      <td class="number">{live(({ upMs }) => formatDuration(upMs))}</td>
      {hasControls(view) && <NodeButtons id={id} name={member.name} state={view.latest?.dev?.[id] ?? ""} />}
    </tr>
  );
}

const buttons: Readonly<Partial<Record<string, readonly (readonly [DevAction, label: string])[]>>> = {
  running: [
    ["kill", "Kill"],
    ["pause", "Pause"],
    ["restart", "Restart"],
    ["cut", "Isolate"],
  ],
  paused: [
    ["resume", "Resume"],
    ["kill", "Kill"],
  ],
  "cut off": [
    ["join", "Reconnect"],
    ["kill", "Kill"],
  ],
  stopped: [["start", "Start"]],
};

/** Fault injection buttons, shown only for a cluster started by `althing dev`. */
function NodeButtons({
  id,
  name,
  state,
}: {
  readonly id: number;
  readonly name: string;
  readonly state: string;
}): JSX.Element {
  const { isBusy, error, run } = useAction();
  const act = (action: DevAction): void =>
    run(async () => {
      await call("POST console/dev", { action, node: id });
      pollSoon();
    });
  return (
    <td class="actions">
      {(buttons[state] ?? []).map(([action, label]) => (
        <button
          key={action}
          type="button"
          class="small"
          disabled={isBusy}
          aria-label={`${label} ${name}`}
          onClick={() => act(action)}
        >
          {label}
        </button>
      ))}
      {error !== undefined && <span class="bad"> {error}</span>}
    </td>
  );
}
