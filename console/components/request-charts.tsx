/** The Requests/s, Latency and Errors/s charts for one or more nodes. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { services } from "../../src/protocols/request-metrics.ts";
import type { ClusterView, NodeView } from "../data/cluster.ts";
import { formatCount, formatMs } from "../data/format.ts";
import { timeSeriesOf } from "../data/timeline.ts";
import { Chart } from "./chart.tsx";

const rangeMinutes = [2, 5, 15];

const serviceNames: Readonly<Record<(typeof services)[number], string>> = {
  etcd: "etcd",
  database: "db",
  files: "files",
  sql: "SQL",
  sagas: "sagas",
};

interface RequestChartsProps {
  readonly view: ClusterView;
  readonly nodes: readonly NodeView[];
}

export function RequestCharts({ view: { events: all, latest }, nodes }: RequestChartsProps): JSX.Element {
  const [minutes, setMinutes] = useState(5);
  const events = all.filter(({ isFact }) => isFact);
  const samples = nodes.map((node) => node.seconds);
  const { x, requests, errors, p50, p99 } = timeSeriesOf(samples, latest?.second ?? 0, 60 * minutes);
  return (
    <section aria-label="Client requests">
      <header>
        <h2>Client requests</h2>
        <div class="choice" role="group" aria-label="Time range">
          {rangeMinutes.map((range) => (
            <button key={range} type="button" aria-pressed={range === minutes} onClick={() => setMinutes(range)}>
              {range} min
            </button>
          ))}
        </div>
      </header>
      <div class="charts">
        <Chart
          title="Requests/s"
          x={x}
          events={events}
          format={formatCount}
          isInteger
          series={services.map((service, i) => ({
            name: serviceNames[service],
            color: `series-${i + 1}`,
            values: requests[i] ?? [],
          }))}
        />
        <Chart
          title="Latency"
          x={x}
          events={events}
          format={formatMs}
          isLogarithmic
          series={[
            { name: "p50", color: "series-1", values: p50 },
            { name: "p99", color: "series-2", values: p99 },
          ]}
        />
        <Chart
          title="Errors/s"
          x={x}
          events={events}
          format={formatCount}
          isInteger
          series={[{ name: "failed requests", color: "bad", values: errors }]}
        />
      </div>
    </section>
  );
}
