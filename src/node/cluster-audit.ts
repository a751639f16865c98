/**
 * Reads and verifies the audit logs of all members that store data, through calls between nodes.
 *
 * audit/partial-results. A result names each member that has not responded, so that it is not mistaken for an
 *     empty or intact log.
 */
import type { ChainReport } from "../access/audit/audit-chain.ts";
import type { AuditQuery, ChainRecord, NodeAudit } from "../access/audit/node-audit.ts";
import { fromUtf8, utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import { CallService, type NodeCalls } from "../group/peers/node-calls.ts";

export interface ClusterAuditOptions {
  readonly audit: Pick<NodeAudit, "list" | "verify">;
  readonly calls: NodeCalls;
  /** The members that store data. */
  readonly nodes: () => readonly NodeId[];
}

export interface AuditResult<T> {
  readonly items: readonly (T & { readonly node: number })[];
  /** audit/partial-results */
  readonly unavailable: readonly { readonly node: number; readonly reason: string }[];
}

type Request =
  | { readonly type: "list"; readonly query: AuditQuery }
  | { readonly type: "verify"; readonly expected: string | undefined };

/** A verification, or a search for rare events, reads the whole log. */
const TIMEOUT_MS = 50_000;

export class ClusterAudit {
  readonly #options: ClusterAuditOptions;

  constructor(options: ClusterAuditOptions) {
    this.#options = options;
    const { audit, calls } = options;
    calls.handle(CallService.audit, async (bytes) => {
      const request = JSON.parse(fromUtf8(bytes)) as Request; // written by `#collect` of a member
      const result = await (request.type === "list" ? audit.list(request.query) : audit.verify(request.expected));
      return utf8(JSON.stringify(result));
    });
  }

  /** The newest matching records of all nodes, newest first by the clock of each node. */
  async list(query: AuditQuery): Promise<AuditResult<ChainRecord>> {
    const { items, unavailable } = await this.#collect<ChainRecord>({ type: "list", query });
    return { items: items.toSorted((a, b) => b.atMs - a.atMs).slice(0, query.limit), unavailable };
  }

  verify(expected: string | undefined): Promise<AuditResult<ChainReport>> {
    return this.#collect({ type: "verify", expected });
  }

  async #collect<T>(request: Request): Promise<AuditResult<T>> {
    const { calls, nodes } = this.#options;
    const bytes = utf8(JSON.stringify(request));
    const unavailable: { node: number; reason: string }[] = [];
    const itemsOf = async (node: NodeId): Promise<AuditResult<T>["items"]> => {
      try {
        const response = await calls.call(node, CallService.audit, bytes, { timeoutMs: TIMEOUT_MS });
        return (JSON.parse(fromUtf8(response)) as readonly T[]).map((item) => ({ ...item, node })); // from the handler
      } catch (error) {
        if (!(error instanceof AlthingError)) throw error;
        unavailable.push({ node, reason: error.message });
        return [];
      }
    };
    const items = (await Promise.all(nodes().map(itemsOf))).flat();
    return { items, unavailable: unavailable.sort((a, b) => a.node - b.node) };
  }
}
