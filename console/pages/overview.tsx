/** The Overview page: cluster health, request metrics, nodes and events. */

import type { JSX } from "preact";
import type { DevAction } from "../../src/api/dev-actions.ts";
import type { NodeJson } from "../../src/api/node.ts";
import { Backups } from "../components/backups.tsx";
import { Problems, State, Stats } from "../components/basics.tsx";
import { Button } from "../components/buttons.tsx";
import { EventList } from "../components/event-list.tsx";
import { RequestCharts } from "../components/request-charts.tsx";
import { Table } from "../components/table.tsx";
import { adviceFor } from "../data/advice.ts";
import { type ClusterView, cluster, type NodeView, nodeName, nodeNames, pollSoon } from "../data/cluster.ts";
import { formatBytes, formatCount, formatDuration, formatMs, formatPercent } from "../data/format.ts";
import { useAction } from "../data/hooks.ts";
import { roleOf, statusOf } from "../data/node-status.ts";
import { useObservable } from "../data/observable.ts";
import { call } from "../data/request.ts";
import { hrefOf } from "../data/route.ts";
import { linkTo } from "../data/session.ts";
import { summaryOf } from "../data/timeline.ts";
import { useReplication } from "./replication.tsx";

export function Overview(): JSX.Element {
  const view = useObservable(cluster);
  const { nodes, events, latest, leadership } = view;
  const replication = useReplication();
  if (latest === undefined) return <p class="quiet">Connecting…</p>;
  const problems = adviceFor(view, replication.error === undefined ? replication.value : undefined);
  const live = nodes.filter(({ isUp }) => isUp);
  const { requests, p50, p99 } = summaryOf(
    nodes.map((node) => node.seconds),
    latest.second,
  );
  return (
    <>
      <header>
        <h1>Overview</h1>
        {leadership !== undefined && leadership.leader > 0 && (
          <span class="health" role="status">
            <State tone={problems.length === 0 ? "good" : "warn"}>
              {problems.length === 0 &&
                (nodes.length === 1 ? "The node is healthy. " : `All ${nodes.length} nodes are healthy. `)}
              Leader: <b>{nodeName(nodes, leadership.leader)}</b>, term {leadership.term}
              {!leadership.isFact && `, according to ${nodeNames(nodes, leadership.observers)}`}.
            </State>
          </span>
        )}
      </header>
      <Problems advice={problems} />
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
  const live =
    (text: (report: NodeJson, node: NodeView) => string) =>
    (node: NodeView): string =>
      node.isUp && node.report !== undefined ? text(node.report, node) : "–";
  const link = ({ id, member, origin, isUp }: NodeView): JSX.Element => {
    const href = hrefOf("nodes", String(id));
    // A reachable node serves its own page, because only same-origin pages may call its API.
    return <a href={isUp && id !== view.here ? linkTo(origin, href) : href}>{member.name}</a>;
  };
  const status = (node: NodeView): JSX.Element => {
    const [tone, word] = statusOf(node, view);
    return <State tone={tone}>{word}</State>;
  };
  const controls = (node: NodeView): JSX.Element => (
    <NodeButtons node={node} state={view.latest?.dev?.[node.id] ?? ""} />
  );
  return (
    <Table
      rows={view.nodes}
      keyOf={({ id }) => id}
      columns={[
        ["Node", link, "header"],
        ["Status", status],
        ["Role", (node) => roleOf(node, view)],
        ["Requests/s", live(({ second }, { seconds }) => formatCount(summaryOf([seconds], second).requests)), "number"],
        ["CPU", live(({ cpu }) => formatPercent(cpu)), "number"],
        ["Memory", live(({ memoryBytes }) => formatBytes(memoryBytes)), "number"],
        ["Disk free", live(({ diskFreeBytes: free }) => (free === undefined ? "?" : formatBytes(free))), "number"],
        ["Data size", live(({ rowBytes, fileBytes }) => formatBytes(rowBytes + fileBytes)), "number"],
        ["Log lag", live((report) => formatCount(Math.max(0, committed - report.status.raftAppliedIndex))), "number"],
        ["Uptime", live(({ upMs }) => formatDuration(upMs)), "number"],
        view.latest?.dev !== null && ["Fault injection", controls, "actions"],
      ]}
    />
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
function NodeButtons({ node, state }: { readonly node: NodeView; readonly state: string }): JSX.Element {
  const { isBusy, error, run } = useAction(pollSoon);
  const act = (action: DevAction): void => run(() => call("POST console/dev", { action, node: node.id }));
  return (
    <>
      {(buttons[state] ?? []).map(([action, label]) => (
        <Button
          key={action}
          class="small"
          needs={["operate", "cluster"]}
          isDisabled={isBusy}
          aria-label={`${label} ${node.member.name}`}
          onClick={() => act(action)}
        >
          {label}
        </Button>
      ))}
      {error !== undefined && <span class="bad"> {error}</span>}
    </>
  );
}
