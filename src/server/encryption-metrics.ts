/** The metrics of server-side encryption. */
import type { Keyring } from "../fs/encryption/keyring.ts";
import type { SampledMetric } from "../host/observers/sampled-metrics.ts";

export function encryptionMetrics({ failures }: Pick<Keyring, "failures">): readonly SampledMetric[] {
  return [
    {
      name: "althing_encryption_key_failures_total",
      type: "counter",
      help: "Times that this node needed a master key that it does not have.",
      samples: [{ value: failures }],
    },
  ];
}
