/** The Overview page: cluster health, request metrics, nodes and events. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { services } from "../../src/protocols/request-metrics.ts";
import { adviceFor } from "../data/advice.ts";
import type { DevAction } from "../../src/protocols/console/dev-control.ts";
import { useAction } from "../data/hooks.ts";
import { request } from "../data/request.ts";
import { type ClusterView, cluster, pollSoon, type NodeView } from "../data/cluster.ts";
import { useObservable } from "../data/observable.ts";
import { formatBytes, formatCount, formatDuration, formatMs } from "../data/format.ts";
import { timeSeriesOf } from "../data/timeline.ts";
import { State, type Tone } from "../components/basics.tsx";
import { Chart } from "../components/chart.tsx";
import { EventList } from "../components/event-list.tsx";

const ranges = [
  { seconds: 120, name: "2 min" },
  { seconds: 300, name: "5 min" },
  { seconds: 900, name: "15 min" },
];

const names: Readonly<Record<(typeof services)[number], string>> = {
  etcd: "etcd",
  database: "database",
  files: "files",
  sql: "SQL",
};

export function Overview(): JSX.Element {
  const view = useObservable(cluster);
  const [seconds, setSeconds] = useState(300);
  const { nodes, events, latest } = view;
  const curves = timeSeriesOf(
    nodes.map((node) => node.seconds),
    latest?.second ?? 0,
    seconds,
  );
  const nameOf = (id: number): string => nodes.find((node) => node.id === id)?.member.name ?? `node ${id}`;
  const shown = events.filter(({ atMs }) => atMs / 1_000 > (latest?.second ?? 0) - seconds);
  const { x } = curves;
  return (
    <>
      <Health view={view} />
      <section aria-label="Client requests">
        <header>
          <h2>Client requests</h2>
          <div class="choice" role="group" aria-label="Time range">
            {ranges.map((range) => (
              <button
                key={range.name}
                type="button"
                aria-pressed={range.seconds === seconds}
                onClick={() => setSeconds(range.seconds)}
              >
                {range.name}
              </button>
            ))}
          </div>
        </header>
        <div class="charts">
          <Chart
            title="Requests/s"
            x={x}
            events={shown}
            format={formatCount}
            isInteger
            series={services.map((service, i) => ({
              name: names[service],
              color: `curve-${i + 1}`,
              values: curves.requests[i] ?? [],
            }))}
          />
          <Chart
            title="Latency"
            x={x}
            events={shown}
            format={formatMs}
            isLogarithmic
            series={[
              { name: "p50", color: "curve-1", values: curves.p50 },
              { name: "p99", color: "curve-2", values: curves.p99 },
            ]}
          />
          <Chart
            title="Errors/s"
            x={x}
            events={shown}
            format={formatCount}
            isInteger
            series={[{ name: "failed requests", color: "bad", values: curves.errors }]}
          />
        </div>
      </section>
      <section aria-label="Nodes">
        <h2>Nodes</h2>
        <NodeTable view={view} />
      </section>
      <section aria-label="Events">
        <h2>Events</h2>
        <EventList events={events} nameOf={nameOf} />
      </section>
    </>
  );
}

/** A one-line summary if the cluster is healthy; otherwise each problem with its remedy. */
function Health({ view }: { readonly view: ClusterView }): JSX.Element {
  const { nodes, latest } = view;
  if (latest === undefined) return <p class="quiet">Connecting…</p>;
  const problems = adviceFor(view);
  const leader = nodes.find(({ id }) => String(id) === latest.status.leader);
  if (problems.length === 0) {
    const all = nodes.length === 1 ? "The node is healthy" : `All ${nodes.length} nodes are healthy`;
    return (
      <p class="verdict" role="status">
        <State tone="good">
          {all}. Leader: <b>{leader?.member.name ?? "none"}</b>, term {latest.status.raftTerm}.
        </State>
      </p>
    );
  }
  return (
    <ul class="verdict problems" role="status">
      {problems.map(({ problem, next }) => (
        <li key={problem}>
          <State tone="bad">{problem}</State>
          <span class="next">Next: {next}</span>
        </li>
      ))}
    </ul>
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
            {view.latest?.dev !== null && <th>Fault injection</th>}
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

interface NodeRowProps {
  readonly node: NodeView;
  readonly view: ClusterView;
  readonly committed: number;
}

function NodeRow({ node, view, committed }: NodeRowProps): JSX.Element {
  const { id, member, origin, report, isUp, seconds } = node;
  const [tone, word] = stateOf(node, view);
  const row = report === undefined ? undefined : seconds.get(report.second);
  const requests = services.reduce((sum, _, i) => sum + (row?.[i + 1] ?? 0), 0);
  const live = (text: (of: NonNullable<typeof report>) => string): string =>
    isUp && report !== undefined ? text(report) : "–";
  return (
    <tr>
      <th scope="row">
        {id === view.here ? member.name : <a href={`${origin}${location.pathname}`}>{member.name}</a>}
        {id === view.here && <span class="quiet"> (connected)</span>}
      </th>
      <td>
        <State tone={tone}>{word}</State>
      </td>
      <td>{roleOf(node, view)}</td>
      <td class="number">{live(() => formatCount(requests))}</td>
      <td class="number">{live(({ cpu }) => `${Math.round(cpu * 100)}%`)}</td>
      <td class="number">{live(({ memoryBytes }) => formatBytes(memoryBytes))}</td>
      <td class="number">
        {live(({ diskFreeBytes }) => (diskFreeBytes === undefined ? "?" : formatBytes(diskFreeBytes)))}
      </td>
      <td class="number">{live(({ rowBytes }) => formatBytes(rowBytes))}</td>
      <td class="number">{live(({ status }) => formatCount(Math.max(0, committed - status.raftAppliedIndex)))}</td>
      <td class="number">{live(({ upMs }) => formatDuration(upMs))}</td>
      {view.latest?.dev !== null && <NodeButtons id={id} name={member.name} state={view.latest?.dev[id] ?? ""} />}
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
      await request("console/dev", { body: { action, node: id } });
      pollSoon();
    });
  return (
    <td class="tries">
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

function stateOf({ id, report, isUp }: NodeView, { latest }: ClusterView): readonly [Tone, string] {
  const process = latest?.dev?.[id];
  if (process === "cut off") return ["bad", "isolated"]; // clients can still reach it
  if (!isUp && process !== undefined && process !== "running") return ["bad", process];
  if (!isUp)
    return latest?.connected.includes(id) === true ? ["warn", "unreachable from browser"] : ["bad", "unreachable"];
  if (report === undefined || report.status.leader === "0") return ["bad", "no leader"];
  return report.status.errors.length > 0 ? ["warn", "degraded"] : ["good", "healthy"];
}

function roleOf({ id, member }: NodeView, { latest }: ClusterView): string {
  if (String(id) === latest?.status.leader) return "leader";
  if (member.isLearner) return "learner";
  return member.isAcceptor ? "acceptor" : "follower";
}
