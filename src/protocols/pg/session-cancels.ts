/**
 * Forwards cancel requests to other nodes: behind a load balancer a client does not know which node has its session.
 * Source  PostgreSQL's documentation, section 55.2.8: the client is not informed whether a cancel request had any
 *         effect.
 *
 * A session's process id begins with some bits of its node's id (`sql/session/sql-server.ts`), so the request goes to
 * the matching nodes, and the key selects the session.
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { NodeId } from "../../base/ids.ts";
import { CallService, type NodeCalls } from "../../group/peers/node-calls.ts";
import { isSessionOf } from "../../sql/session/session-id.ts";

export interface SessionCancelsOptions {
  readonly self: NodeId;
  readonly calls: NodeCalls;
  readonly nodes: () => readonly NodeId[];
  /** Cancels a session of this node, if there is one. */
  readonly cancel: (processId: number, key: number) => void;
}

export class SessionCancels {
  readonly #options: SessionCancelsOptions;

  constructor(options: SessionCancelsOptions) {
    this.#options = options;
    options.calls.handle(CallService.sessionCancels, (bytes) => {
      const input = new ByteReader(bytes);
      options.cancel(input.varint(), input.varint());
      return Promise.resolve(new Uint8Array(0));
    });
  }

  send(processId: number, key: number): void {
    const { self, calls, nodes } = this.#options;
    const bytes = new ByteWriter(16).varint(processId).varint(key).finish();
    for (const node of nodes()) {
      if (node !== self && isSessionOf(processId, Number(node))) calls.notify(node, CallService.sessionCancels, bytes);
    }
  }
}
