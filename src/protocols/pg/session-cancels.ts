/**
 * Forwards cancel requests to other nodes: behind a load balancer a client does not know which node has its session.
 * Source  PostgreSQL's documentation, section 55.2.8: the client is not informed whether a cancel request had any
 *         effect.
 *
 * A session's process id begins with some bits of its node's id (`sql/session/sql-server.ts`), so the request goes to
 * the matching nodes, and the key selects the session.
 */
import * as c from "../../base/codec.ts";
import type { NodeId } from "../../base/ids.ts";
import { CallService, type NodeCalls } from "../../group/peers/node-calls.ts";
import { defineCall } from "../../group/peers/typed-call.ts";
import { isSessionOf } from "../../sql/session/session-id.ts";

export interface SessionCancelsOptions {
  readonly self: NodeId;
  readonly calls: NodeCalls;
  readonly nodes: () => readonly NodeId[];
  /** Cancels a session of this node, if there is one. */
  readonly cancel: (processId: number, key: number) => void;
}

/** The process id and the key. */
const cancelCall = defineCall(CallService.sessionCancels, c.pair(c.varint, c.varint), c.nothing);

export class SessionCancels {
  readonly #options: SessionCancelsOptions;

  constructor(options: SessionCancelsOptions) {
    this.#options = options;
    cancelCall.handle(options.calls, ([processId, key]) => options.cancel(processId, key));
  }

  send(processId: number, key: number): void {
    const { self, calls, nodes } = this.#options;
    for (const node of nodes()) {
      if (node !== self && isSessionOf(processId, Number(node))) cancelCall.notify(calls, node, [processId, key]);
    }
  }
}
