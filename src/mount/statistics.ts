/** The counters of a mount, and their rendering in the Prometheus text format. */

export class Statistics {
  /** Requests of the kernel, by operation. */
  readonly operations: Map<string, number> = new Map();
  /** Failed requests of the kernel, by errno. */
  readonly errors: Map<string, number> = new Map();
  /** Requests to the cluster, by call. */
  readonly requests: Map<string, number> = new Map();
  readBytes = 0;
  writtenBytes = 0;
  failedWriteBacks = 0;
  lostSessions = 0;

  /** `gauges` are current values, by name. */
  render(gauges: Readonly<Record<string, number>>): string {
    const labeled = (label: string, counts: ReadonlyMap<string, number>): readonly string[] =>
      [...counts].map(([key, count]) => `{${label}="${key}"} ${count}`);
    const metric = (name: string, type: string, samples: readonly string[]): string =>
      `# TYPE althing_mount_${name} ${type}\n${samples.map((sample) => `althing_mount_${name}${sample}\n`).join("")}`;
    return [
      metric("operations_total", "counter", labeled("operation", this.operations)),
      metric("errors_total", "counter", labeled("errno", this.errors)),
      metric("requests_total", "counter", labeled("call", this.requests)),
      metric("read_bytes_total", "counter", [` ${this.readBytes}`]),
      metric("written_bytes_total", "counter", [` ${this.writtenBytes}`]),
      metric("failed_write_backs_total", "counter", [` ${this.failedWriteBacks}`]),
      metric("lost_sessions_total", "counter", [` ${this.lostSessions}`]),
      ...Object.entries(gauges).map(([name, value]) => metric(name, "gauge", [` ${value}`])),
    ].join("");
  }
}

export function increment(counts: Map<string, number>, key: string): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}
