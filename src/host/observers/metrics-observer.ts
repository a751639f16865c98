/**
 * Turns events into Prometheus metrics. Each instance has its own registry, so several nodes in one process do not mix.
 * Events change counters and histograms. Values that no event reports, such as log indexes, are read when the metrics
 * are collected.
 */
import Counter from "prom-client/lib/counter.js";
import Gauge from "prom-client/lib/gauge.js";
import Registry from "prom-client/lib/registry.js";
import { META_GROUP } from "../../base/ids.ts";
import type { ObservedEvent, Observer } from "../../ports/observer.ts";
import { type CounterKey, counters, type GaugeKey, gauges, histograms, type Metric } from "./metrics.ts";
import { formatMetrics, histogramSamples, type SampledMetric } from "./sampled-metrics.ts";

type Labels = Readonly<Record<string, string | number>>;
type MetricSource = () => readonly SampledMetric[] | Promise<readonly SampledMetric[]>;

/** Label values come from our own code. The limit protects against a field with unexpectedly many values. */
const SERIES_MAX = 2_000;
const FLUSH_BOUNDS = histograms.walFlushSeconds.buckets;

export class MetricsObserver implements Observer {
  readonly #registry = new Registry();
  readonly #counters = new Map<Metric, Counter>();
  readonly #gauges = new Map<Metric, Gauge>();
  /** Each commit has a flush, so these are counted here: `prom-client` would take a twentieth of a write's time. */
  readonly #flushes = { counts: new Float64Array(FLUSH_BOUNDS.length + 1), seconds: 0, bytes: 0, records: 0 };
  readonly #samplers = new Set<() => void | Promise<void>>();
  readonly #series = new Set<string>();
  readonly #sources = new Set<MetricSource>();
  #processMetrics: "off" | "pending" | Promise<void>;

  /** `processMetrics` (default true): also export memory, CPU, event-loop delay and garbage collection. */
  constructor(options: { readonly processMetrics?: boolean } = {}) {
    for (const metric of Object.values(counters)) this.#counters.set(metric, new Counter(this.#describe(metric)));
    for (const metric of Object.values(gauges)) this.#gauges.set(metric, new Gauge(this.#describe(metric)));
    this.#processMetrics = (options.processMetrics ?? true) ? "pending" : "off";
  }

  observe(event: ObservedEvent): void {
    if (event.type === "wal-flush") return this.#flushed(event);
    const { level } = event;
    if (level !== undefined && level !== "debug") this.#count("events", 1, { event: event.type, level });
    // A node can have thousands of tablets, so they share one label.
    const isMeta = event["group"] === META_GROUP;
    const group = { group: isMeta ? META_GROUP : "tablets" };
    const peer = { peer: label(event["peer"]) };
    switch (event.type) {
      case "wal-space":
        this.set("walHasSpace", event["hasSpace"] === true ? 1 : 0);
        break;
      case "wal-recovered":
        this.set("walRecoverySeconds", number(event["tookMs"]) / 1_000);
        break;
      case "role":
        if (isMeta) {
          this.set("groupLeader", event["role"] === "leader" ? 1 : 0, group);
          this.set("groupTerm", number(event["term"]), group);
        }
        this.#count("groupRoleChanges", 1, { ...group, role: label(event["role"]) });
        break;
      case "checkpoint":
        this.#count("groupCheckpoints", 1, group);
        break;
      case "snapshot-sent":
        this.#count("groupSnapshotsSent", 1, { ...group, outcome: event["ok"] === true ? "ok" : "failed" });
        break;
      case "snapshot-installed":
        this.#count("groupSnapshotsInstalled", 1, group);
        break;
      case "resources": {
        const engine = { engine: label(event["engine"]) };
        this.set("engineFileBytes", number(event["engineFileBytes"]), engine);
        this.set("engineUsedBytes", number(event["engineUsedBytes"]), engine);
        if (event["diskFreeBytes"] !== undefined) this.set("diskFreeBytes", number(event["diskFreeBytes"]));
        break;
      }
      case "tablet-storage":
        this.set("engineFileBytes", number(event["fileBytes"]), { engine: "tablets" });
        this.set("engineUsedBytes", number(event["usedBytes"]), { engine: "tablets" });
        this.set("segments", number(event["segments"]));
        this.#count("compactedBytes", number(event["compactedBytes"]), {});
        this.#count("blockCacheLookups", number(event["cacheHits"]), { result: "hit" });
        this.#count("blockCacheLookups", number(event["cacheMisses"]), { result: "miss" });
        break;
      case "files-checked":
        this.set("filesBytes", number(event["bytes"]));
        this.set("filesMissing", number(event["missing"]));
        this.set("filesLost", number(event["lost"]));
        this.set("filesDamaged", number(event["damaged"]));
        this.set("filesOrphanBytes", number(event["orphanBytes"]));
        this.set("filesGarbageBytes", number(event["garbageBytes"]));
        this.set("filesShards", number(event["shards"]));
        this.set("filesConverting", number(event["converting"]));
        break;
      case "shards-decoded":
        this.#count("filesDecodedBytes", number(event["bytes"]), {});
        break;
      case "inode-call": {
        const call = label(event["call"]);
        this.#count("inodeCalls", 1, { call, outcome: label(event["outcome"]) });
        this.#count("inodeCallSeconds", number(event["tookMs"]) / 1_000, { call });
        break;
      }
      case "file-lock-conflict":
        this.#count("fileLockConflicts", 1);
        break;
      case "file-sessions-checked":
        this.set("fileSessions", number(event["sessions"]));
        this.set("fileSessionLockedFiles", number(event["lockedFiles"]));
        break;
      case "disk-stalled":
      case "disk-recovered":
        this.set("groupDiskStalled", event.type === "disk-stalled" ? 1 : 0, group);
        break;
      case "cpu-starved":
      case "cpu-recovered":
        this.set("cpuStarved", event.type === "cpu-starved" ? 1 : 0);
        break;
      case "event-loop-stall": {
        const cause = { cause: label(event["cause"]) };
        this.#count("stalls", 1, cause);
        this.#count("stallSeconds", number(event["tookMs"]) / 1_000, cause);
        break;
      }
      case "read-in-thread":
        this.#count("threadReads", 1, { work: label(event["work"]) });
        break;
      case "query-in-thread":
        this.#count("threadQueries", 1, {});
        break;
      case "thread-fallback":
      case "thread-lost":
        this.#count(event.type === "thread-lost" ? "threadLosses" : "threadFallbacks", 1, {
          pool: label(event["pool"]),
        });
        break;
      case "thread-started":
      case "thread-stopped":
        this.set("threads", number(event["threads"]), { pool: label(event["pool"]) });
        break;
      case "peer-connected":
        this.set("peerConnected", 1, peer);
        break;
      case "peer-lost":
        this.set("peerConnected", 0, peer);
        this.#count("peerLosses", 1, peer);
        break;
      default: // most events have no metric
    }
  }

  set(key: GaugeKey, value: number, labels: Labels = {}): void {
    if (this.#admits(key, labels)) this.#gauges.get(gauges[key])?.set({ ...labels }, value);
  }

  /** Calls `sample` before each collection, so that it can `set` its values. Returns a function that stops it. */
  onCollect(sample: () => void | Promise<void>): () => void {
    this.#samplers.add(sample);
    return () => this.#samplers.delete(sample);
  }

  /** Adds metrics that another component counts. They are read at each collection. */
  addSource(source: MetricSource): void {
    this.#sources.add(source);
  }

  /** All metrics in the Prometheus text format. If a sampler fails, its values stay as they were. */
  async collect(): Promise<{ readonly contentType: string; readonly text: string }> {
    if (this.#processMetrics === "pending") this.#processMetrics = this.#addProcessMetrics();
    await this.#processMetrics;
    await Promise.allSettled([...this.#samplers].map(async (sample) => sample()));
    this.#count("walFlushedBytes", this.#flushes.bytes);
    this.#count("walFlushedRecords", this.#flushes.records);
    this.#flushes.bytes = 0;
    this.#flushes.records = 0;
    const own = await this.#registry.metrics();
    const others = await Promise.all([...this.#sources].map(async (source) => formatMetrics(await source())));
    return { contentType: this.#registry.contentType, text: [own, ...others, this.#flushTimes()].join("") };
  }

  #flushed(event: ObservedEvent): void {
    const flushes = this.#flushes;
    flushes.bytes += number(event["bytes"]);
    flushes.records += number(event["records"]);
    const ms = event["tookMs"];
    if (typeof ms !== "number" || !Number.isFinite(ms)) return;
    const seconds = ms / 1_000;
    let at = 0;
    while (seconds > (FLUSH_BOUNDS[at] ?? Number.POSITIVE_INFINITY)) at++;
    flushes.counts[at] = (flushes.counts[at] ?? 0) + 1;
    flushes.seconds += seconds;
  }

  /** Exported under our name, and under the one that etcd's alerts query. */
  #flushTimes(): string {
    const { name: own, help } = histograms.walFlushSeconds;
    const samples = histogramSamples(
      {},
      { bounds: FLUSH_BOUNDS, counts: this.#flushes.counts, sum: this.#flushes.seconds },
    );
    const names = [own, "etcd_disk_wal_fsync_duration_seconds"];
    return formatMetrics(names.map((name) => ({ name, help, type: "histogram", samples })));
  }

  /** Lazy, because loading it takes a tenth of the whole startup time. */
  async #addProcessMetrics(): Promise<void> {
    const { collectDefaultMetrics } = await import("prom-client");
    collectDefaultMetrics({ register: this.#registry });
    // Gauges with the suffix of counters. They are the sums of the metrics without it.
    for (const kind of ["handles", "requests", "resources"])
      this.#registry.removeSingleMetric(`nodejs_active_${kind}_total`);
  }

  #describe(metric: Metric): { name: string; help: string; labelNames: string[]; registers: Registry[] } {
    return { name: metric.name, help: metric.help, labelNames: [...metric.labels], registers: [this.#registry] };
  }

  #count(key: CounterKey, by: number, labels: Labels = {}): void {
    if (by > 0 && this.#admits(key, labels)) this.#counters.get(counters[key])?.inc({ ...labels }, by);
  }

  #admits(key: CounterKey | GaugeKey, labels: Labels): boolean {
    const values = Object.values(labels);
    if (values.length === 0) return true;
    const series = `${key}:${values.join("\0")}`;
    if (this.#series.has(series)) return true;
    if (this.#series.size >= SERIES_MAX) return false;
    this.#series.add(series);
    return true;
  }
}

function number(value: unknown): number {
  return typeof value === "number" && Number.isFinite(value) ? value : 0;
}

function label(value: unknown): string {
  return typeof value === "number" || typeof value === "string" ? String(value) : "none";
}
