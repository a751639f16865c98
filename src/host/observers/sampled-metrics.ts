/**
 * Formats metrics that another component has already counted, in Prometheus' text format. `prom-client` requires doing
 * the counting itself, which would add latency to each request.
 * Source  https://prometheus.io/docs/instrumenting/exposition_formats/ (text format, version 0.0.4)
 */

export type SampleLabels = Readonly<Record<string, string | number>>;

export interface SampledMetric {
  readonly name: string;
  readonly help: string;
  readonly type: "counter" | "gauge" | "histogram" | "untyped";
  readonly samples: readonly {
    /** Appended to the metric's name: `_bucket`, `_sum` and `_count` of a histogram. */
    readonly suffix?: string;
    readonly labels?: SampleLabels;
    readonly value: number;
  }[];
}

/** A metric without samples is only declared, so that every node lists all metrics. */
export function formatMetrics(metrics: readonly SampledMetric[]): string {
  return metrics
    .map(({ name, help, type, samples }) => {
      const lines = samples.map(
        ({ suffix = "", labels = {}, value }) => `${name}${suffix}${formatLabels(labels)} ${value}\n`,
      );
      return `\n# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${lines.join("")}`;
    })
    .join("");
}

function formatLabels(labels: SampleLabels): string {
  const pairs = Object.entries(labels).map(([name, value]) => `${name}="${escaped(String(value))}"`);
  return pairs.length === 0 ? "" : `{${pairs.join(",")}}`;
}

const escaped = (value: string): string =>
  value.replaceAll("\\", "\\\\").replaceAll("\n", "\\n").replaceAll('"', '\\"');

interface Histogram {
  readonly bounds: readonly number[];
  /** Per bucket, not cumulative. The last bucket has no bound. */
  readonly counts: ArrayLike<number>;
  readonly sum: number;
}

export function histogramSamples(labels: SampleLabels, { bounds, counts, sum }: Histogram): SampledMetric["samples"] {
  let cumulative = 0;
  const buckets = [...bounds, "+Inf"].map((le, i) => {
    cumulative += counts[i] ?? 0;
    return { suffix: "_bucket", labels: { ...labels, le }, value: cumulative };
  });
  return [...buckets, { suffix: "_sum", labels, value: sum }, { suffix: "_count", labels, value: cumulative }];
}
