import { expect, test } from "vitest";
import { formatMetrics, histogramSamples } from "./sampled-metrics.ts";

test("formatMetrics() escapes labels, adds up the buckets of a histogram, and only declares what has no samples", () => {
  const samples = histogramSamples({ of: 'a"\\\n' }, { bounds: [0.5, 1], counts: [2, 0, 3], sum: 7.5 });
  const help = "Help.";
  expect(
    formatMetrics([
      { name: "h", type: "histogram", help, samples },
      { name: "none", type: "gauge", help, samples: [] },
      { name: "c", type: "counter", help, samples: [{ value: 1 }] },
    ]),
  ).toBe(`
# HELP h Help.
# TYPE h histogram
h_bucket{of="a\\"\\\\\\n",le="0.5"} 2
h_bucket{of="a\\"\\\\\\n",le="1"} 2
h_bucket{of="a\\"\\\\\\n",le="+Inf"} 5
h_sum{of="a\\"\\\\\\n"} 7.5
h_count{of="a\\"\\\\\\n"} 5

# HELP none Help.
# TYPE none gauge

# HELP c Help.
# TYPE c counter
c 1
`);
});
