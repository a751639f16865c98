/**
 * `GET /_althing/v1/node`: a node's status, membership, request metrics and events. The console polls every node once
 * per second. Polling needs no long-lived connection, stops in a hidden tab, and detects an unreachable node quickly.
 *
 * console/cross-origin-status. Consoles on the cluster's other nodes may read only this route and `node/instance`. A
 *     page can therefore fail over when its own node dies, and no other origin can change anything.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import { type NodeJson, nodeReport } from "../../api/node.ts";
import type { Member, StatusResponse } from "../../coordination/messages.ts";
import { API_PREFIX } from "../../database/remote/api-path.ts";
import type { DirectoryUsage } from "../../host/directory-usage.ts";
import type { Confinement } from "../../host/job-sandbox.ts";
import type { CertificateReport } from "../../host/tls/node-certificates.ts";
import type { ClusterVersion } from "../../node/version/cluster-version.ts";
import type { Observer } from "../../ports/observer.ts";
import { apiFailure, respondFailure } from "../http/api-error.ts";
import type { HttpAccess } from "../http/http-access.ts";
import { respondJson, respondText } from "../http/respond.ts";
import type { Traffic } from "../request-metrics.ts";
import type { DevControl } from "./dev-control.ts";
import type { RecentEvents } from "./recent-events.ts";

export const NODE_PATH: string = `${API_PREFIX}node`;
/** Returns `Authenticator.instance`, and needs no credentials. */
export const INSTANCE_PATH: string = `${NODE_PATH}/instance`;

export interface NodeReportOptions {
  readonly id: number;
  readonly name: string;
  readonly cluster: string;
  readonly version: string;
  readonly clusterVersion?: Pick<ClusterVersion, "build" | "known">;
  /** The command prefix shown in hints, such as `npx althing`. */
  readonly invocation: string;
  readonly traffic: Traffic;
  readonly events: RecentEvents;
  readonly status: () => Promise<StatusResponse>;
  readonly members: () => Promise<readonly Member[]>;
  readonly keys: () => number;
  /** Returns the size in bytes of the rows stored on this node. */
  readonly rowBytes: () => number;
  /** Bytes of file contents on this node. */
  readonly fileBytes: () => Promise<number>;
  /** Absent if the node has no data directory. */
  readonly disk?: DirectoryUsage | undefined;
  readonly tls?: () => CertificateReport & { readonly insecure: boolean };
  readonly dev?: DevControl | undefined;
  /** Absent if the node runs no jobs. */
  readonly jobConfinement?: (() => Promise<Confinement>) | undefined;
}

export class NodeReport {
  readonly #options: NodeReportOptions;
  readonly #observer: Observer;
  readonly #http: HttpAccess;
  #usage = process.cpuUsage();
  #usageAtMs = performance.now();
  #cpu = 0;

  constructor(options: NodeReportOptions, http: HttpAccess, observer: Observer) {
    this.#http = http;
    this.#options = options;
    this.#observer = observer;
  }

  serve(path: string, request: IncomingMessage, response: ServerResponse): boolean {
    if (path !== NODE_PATH && path !== INSTANCE_PATH) return false;
    if (request.method !== "GET") {
      respondText(response, 405, "Method Not Allowed\n", { allow: "GET" });
      return true;
    }
    if (path === INSTANCE_PATH) {
      respondJson(response, 200, JSON.stringify({ instance: this.#http.authenticator.instance }));
      return true;
    }
    const query = new URL(request.url ?? "", "http://node").searchParams;
    this.#http
      .authorize(request, nodeReport.rule, nodeReport.operation)
      .then(() => this.#report(numberOf(query.get("second")), numberOf(query.get("event"))))
      .then(
        (report) => respondJson(response, 200, JSON.stringify(report, bigintAsString)),
        (error: unknown) => respondFailure(response, apiFailure(error, path, this.#observer)),
      );
    return true;
  }

  /** Returns the origins of the cluster's nodes for a page served from `host`. */
  async origins(host: string): Promise<readonly string[]> {
    const urls = (await this.#options.members()).flatMap(({ clientUrls }) => clientUrls);
    return urls.flatMap((url) => originOf(url, host));
  }

  async #report(
    second: number,
    event: number,
  ): Promise<
    Omit<NodeJson, "status" | "members"> & { readonly status: StatusResponse; readonly members: readonly Member[] }
  > {
    const { id, name, cluster, version, invocation, traffic, events, dev } = this.#options;
    const [status, members] = await Promise.all([this.#options.status(), this.#options.members()]);
    const confinement = await this.#options.jobConfinement?.().catch(() => undefined); // not known yet
    return {
      id,
      name,
      cluster,
      version,
      build: this.#options.clusterVersion?.build,
      clusterVersion: this.#options.clusterVersion?.known,
      invocation,
      status,
      members,
      connected: events.connected,
      keys: this.#options.keys(),
      rowBytes: this.#options.rowBytes(),
      fileBytes: await this.#options.fileBytes(),
      diskBytes: (await this.#options.disk?.get())?.totalBytes,
      tls: this.#options.tls?.(),
      jobConfinement: confinement && {
        type: confinement.type,
        reason: confinement.type === "none" ? confinement.reason : null,
      },
      memoryBytes: process.memoryUsage.rss(),
      cpu: this.#cpuNow(),
      upMs: Math.round(process.uptime() * 1_000),
      ...events.resources,
      second: traffic.lastSecond,
      traffic: traffic.after(second),
      events: events.after(event),
      dev: dev === undefined || Object.keys(dev.states).length === 0 ? null : dev.states,
    };
  }

  /** Returns CPU usage as a fraction of one core, measured over at least 500 ms. */
  #cpuNow(): number {
    const nowMs = performance.now();
    const elapsedMs = nowMs - this.#usageAtMs;
    if (elapsedMs < 500) return this.#cpu;
    const { user, system } = process.cpuUsage(this.#usage);
    this.#cpu = (user + system) / 1_000 / elapsedMs;
    this.#usage = process.cpuUsage();
    this.#usageAtMs = nowMs;
    return this.#cpu;
  }
}

/** Returns the origin of a client URL. For a page at `localhost`, `127.0.0.1` becomes `localhost`. */
export function originOf(url: string, host: string): readonly string[] {
  if (!URL.canParse(url)) return [];
  const { protocol, hostname, port } = new URL(url);
  const name = hostname === "127.0.0.1" && /^localhost(:|$)/.test(host) ? "localhost" : hostname;
  return [`${protocol}//${name}${port === "" ? "" : `:${port}`}`];
}

const numberOf = (text: string | null): number => (text !== null && /^\d{1,15}$/.test(text) ? Number(text) : 0);

const bigintAsString = (_: string, value: unknown): unknown => (typeof value === "bigint" ? String(value) : value);
