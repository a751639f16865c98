/**
 * `GET /_althing/v1/node`: what a node knows of itself and of the others, and what its clients noticed. The console asks each node once a second.
 *
 * A page asks, and the node does not push. A poll needs no connection that stays open, a hidden page stops asking, and a node that does not answer is
 * found at once.
 *
 * N1. Pages of the cluster's other nodes may read this, and only this. So a page goes on when its own node dies, and no page of another origin can change
 *     anything.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Member, StatusResponse } from "../../coordination/messages.ts";
import { API_PREFIX } from "../../database/remote/api-path.ts";
import type { Observer } from "../../ports/observer.ts";
import { apiFailure } from "../api/api-error.ts";
import { respondJson, respondText } from "../http/respond.ts";
import type { DevControl } from "./dev-control.ts";
import type { RecentEvents } from "./recent-events.ts";
import type { Traffic } from "../request-metrics.ts";

export const NODE_PATH: string = `${API_PREFIX}node`;

export interface NodeReportOptions {
  readonly id: number;
  readonly name: string;
  readonly cluster: string;
  readonly version: string;
  /** The words before a command of the command line, as in `npx althing`. */
  readonly invocation: string;
  readonly traffic: Traffic;
  readonly events: RecentEvents;
  readonly status: () => Promise<StatusResponse>;
  readonly members: () => Promise<readonly Member[]>;
  readonly keys: () => number;
  /** Bytes of rows on this node. */
  readonly rowBytes: () => number;
  readonly dev?: DevControl | undefined;
}

export class NodeReport {
  readonly #options: NodeReportOptions;
  readonly #observer: Observer;
  #usage = process.cpuUsage();
  #usageAtMs = performance.now();
  #cpu = 0;

  constructor(options: NodeReportOptions, observer: Observer) {
    this.#options = options;
    this.#observer = observer;
  }

  serve(path: string, request: IncomingMessage, response: ServerResponse): boolean {
    if (path !== NODE_PATH) return false;
    if (request.method !== "GET") {
      respondText(response, 405, "Method Not Allowed\n", { allow: "GET" });
      return true;
    }
    const query = new URL(request.url ?? "", "http://node").searchParams;
    this.#report(numberOf(query.get("second")), numberOf(query.get("event"))).then(
      (report) => respondJson(response, 200, JSON.stringify(report, bigintAsString)),
      (error: unknown) => {
        const failure = apiFailure(error, path, this.#observer);
        respondJson(response, failure.status, `${JSON.stringify(failure.body)}\n`);
      },
    );
    return true;
  }

  /** The origins of the cluster's nodes, as a page that was opened at `host` knows them. */
  async origins(host: string): Promise<readonly string[]> {
    const urls = (await this.#options.members()).flatMap(({ clientUrls }) => clientUrls);
    return urls.flatMap((url) => originOf(url, host));
  }

  async #report(second: number, event: number): Promise<object> {
    const { id, name, cluster, version, invocation, traffic, events, dev } = this.#options;
    const [status, members] = await Promise.all([this.#options.status(), this.#options.members()]);
    return {
      id,
      name,
      cluster,
      version,
      invocation,
      status,
      members,
      connected: events.connected,
      keys: this.#options.keys(),
      rowBytes: this.#options.rowBytes(),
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

  /** Of one core, since the last look that is at least half a second old. */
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

/** A page at `localhost` sees the other nodes there, too: both names mean this machine. */
export function originOf(url: string, host: string): readonly string[] {
  if (!URL.canParse(url)) return [];
  const { protocol, hostname, port } = new URL(url);
  const name = hostname === "127.0.0.1" && /^localhost(:|$)/.test(host) ? "localhost" : hostname;
  return [`${protocol}//${name}${port === "" ? "" : `:${port}`}`];
}

const numberOf = (text: string | null): number => (text !== null && /^\d{1,15}$/.test(text) ? Number(text) : 0);

const bigintAsString = (_: string, value: unknown): unknown => (typeof value === "bigint" ? String(value) : value);
