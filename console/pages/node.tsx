/** The page of one node: its status, resources, request metrics, background tasks and events. */
import type { JSX } from "preact";
import { BackgroundTasks } from "../components/background-tasks.tsx";
import { Alert, State, Stats } from "../components/basics.tsx";
import { EventList } from "../components/event-list.tsx";
import { RequestCharts } from "../components/request-charts.tsx";
import { cluster } from "../data/cluster.ts";
import { formatBytes, formatDuration, formatPercent } from "../data/format.ts";
import { roleOf, statusOf } from "../data/node-status.ts";
import { useObservable } from "../data/observable.ts";
import { hrefOf, route } from "../data/route.ts";
import { linkTo } from "../data/session.ts";

export function NodePage(): JSX.Element {
  const view = useObservable(cluster);
  const { rest } = useObservable(route);
  const node = view.nodes.find(({ id }) => String(id) === rest);
  if (view.latest === undefined) return <p class="quiet">Connecting…</p>;
  if (node === undefined) return <Alert>Node “{rest}” not found.</Alert>;
  const { id, member, origin, report, isUp } = node;
  const url = linkTo(origin, hrefOf("nodes", rest));
  const [tone, status] = statusOf(node, view);
  return (
    <>
      <header>
        <h1 class="path">
          <a href={hrefOf("overview")}>Nodes</a> / {member.name}
          <span class="badge">{roleOf(node, view)}</span>
        </h1>
        <State tone={tone}>{status}</State>
      </header>
      {isUp && report !== undefined && (
        <Stats
          stats={[
            ["CPU", formatPercent(report.cpu)],
            ["Memory", formatBytes(report.memoryBytes)],
            ["Row data", formatBytes(report.rowBytes)],
            ["File data", formatBytes(report.fileBytes)],
            ["Disk free", report.diskFreeBytes === undefined ? "–" : formatBytes(report.diskFreeBytes)],
            ["Uptime", formatDuration(report.upMs)],
            ["Version", report.version],
            ["Commit", report.build?.commit ?? "–"],
          ]}
        />
      )}
      <p class="quiet">
        Node ID {id} · <a href={url}>{origin}</a>
      </p>
      <RequestCharts view={view} nodes={[node]} />
      {isUp && !member.isAcceptor && (
        <section aria-label="Background tasks">
          <h2>Background tasks</h2>
          {id === view.here ? (
            <BackgroundTasks />
          ) : (
            <p class="empty">
              <a href={url}>Open this page on {member.name}</a> to see its tasks.
            </p>
          )}
        </section>
      )}
      <EventList nodes={view.nodes} events={view.events.filter((event) => event.node === id)} />
    </>
  );
}
