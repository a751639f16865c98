/**
 * Reads and verifies the audit logs of all members that store data, through calls between nodes.
 *
 * audit/partial-results. A result names each member that has not responded, so that it is not mistaken for an
 *     empty or intact log.
 */
import type { ChainReport } from "../access/audit/audit-chain.ts";
import type { AuditQuery, ChainRecord, NodeAudit } from "../access/audit/node-audit.ts";
import * as c from "../base/codec.ts";
import type { NodeId } from "../base/ids.ts";
import { CallService, type NodeCalls } from "../group/peers/node-calls.ts";
import { defineCall } from "../group/peers/typed-call.ts";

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

const auditCall = defineCall(CallService.audit, c.json<Request>(), c.json<readonly (ChainRecord | ChainReport)[]>());
/** A verification, or a search for rare events, reads the whole log. */
const TIMEOUT_MS = 50_000;

export class ClusterAudit {
  readonly #options: ClusterAuditOptions;

  constructor(options: ClusterAuditOptions) {
    this.#options = options;
    const { audit, calls } = options;
    auditCall.handle(calls, (request) =>
      request.type === "list" ? audit.list(request.query) : audit.verify(request.expected),
    );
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
    const results = await auditCall.each(calls, nodes(), request, { timeoutMs: TIMEOUT_MS });
    // The request decides the type of the items.
    const items = results.flatMap(({ node, response = [] }) => response.map((item) => ({ ...(item as T), node })));
    const unavailable = results.flatMap(({ node, error }) =>
      error === undefined ? [] : [{ node, reason: error.message }],
    );
    return { items, unavailable: unavailable.sort((a, b) => a.node - b.node) };
  }
}
