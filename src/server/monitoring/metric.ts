/** Builds the metrics that are read at each scrape. */
import type { SampledMetric, SampleLabels } from "../../host/observers/sampled-metrics.ts";

export type Samples = SampledMetric["samples"];

/** A counter if its name ends in `_total`, and otherwise a gauge. `undefined`: the node does not know the value. */
export function metric(name: string, help: string, values: Samples | number | undefined): SampledMetric {
  const samples = typeof values === "number" ? [{ value: values }] : (values ?? []);
  return { name, type: name.endsWith("_total") ? "counter" : "gauge", help, samples };
}

/** One sample for each field, whose name becomes the value of `label`. */
export function by(label: string, values: Readonly<Record<string, number>> = {}, others: SampleLabels = {}): Samples {
  return Object.entries(values).map(([name, value]) => ({ labels: { ...others, [label]: name }, value }));
}

/** Each key of `counts` has the values of the labels, separated by spaces. */
export function byWords(labelNames: readonly string[], counts: ReadonlyMap<string, number>): Samples {
  return [...counts].map(([key, value]) => {
    const words = key.split(" ");
    return { labels: Object.fromEntries(labelNames.map((label, i) => [label, words[i] ?? ""])), value };
  });
}

export const seconds = (ms: number | undefined): number | undefined => (ms === undefined ? undefined : ms / 1_000);
