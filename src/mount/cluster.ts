/** The mount's requests to its bucket, and its session. */
import { hasCode } from "../base/errors.ts";
import { clock } from "../client/clock.ts";
import type { Found, InodeCallName, InodeCalls, InodeRef, InodeService } from "../fs/inodes/inode-service.ts";
import {
  type ChangeName,
  type ClientSession,
  ClientSessions,
  type Unsequenced,
} from "../fs/sessions/client-session.ts";
import { increment, type Statistics } from "./statistics.ts";

const READ_ATTEMPTS = 3;

export class Cluster {
  /** Runs synchronously when the session is lost, and so before any request of the next session. */
  onSessionLost: (() => void) | undefined;
  readonly #service: InodeService;
  readonly #bucket: string;
  readonly #statistics: Statistics;
  readonly #sessions: ClientSessions;
  #watched: ClientSession | undefined;

  constructor(service: InodeService, of: { readonly bucket: string; readonly client: string }, statistics: Statistics) {
    this.#service = service;
    this.#bucket = of.bucket;
    this.#statistics = statistics;
    this.#sessions = new ClientSessions({ ...of, service, clock });
  }

  get hasSession(): boolean {
    return this.#watched?.lost.aborted === false;
  }

  /** The open session, which is a new one after a loss. `call` names the request that the caller will send. */
  async session(call?: InodeCallName | "write"): Promise<ClientSession> {
    const session = await this.#sessions.current();
    if (call !== undefined) increment(this.#statistics.requests, call);
    if (session !== this.#watched) {
      this.#watched = session;
      session.lost.addEventListener("abort", () => this.onSessionLost?.(), { once: true });
    }
    return session;
  }

  call<Name extends Exclude<InodeCallName, ChangeName>>(
    name: Name,
    request: Omit<InodeCalls[Name]["request"], "bucket">,
  ): Promise<InodeCalls[Name]["response"]> {
    increment(this.#statistics.requests, name);
    // With the bucket, the request is complete.
    return this.#service.call(name, { ...request, bucket: this.#bucket } as InodeCalls[Name]["request"]);
  }

  async change<Name extends ChangeName>(
    name: Name,
    request: Unsequenced<InodeCalls[Name]["request"]>,
  ): Promise<InodeCalls[Name]["response"]> {
    return await (await this.session(name)).change(name, request);
  }

  /** Reads a range of one version of the file. */
  async read(file: InodeRef, from: number, to: number): Promise<Found & { readonly chunks: readonly Uint8Array[] }> {
    for (let attempt = 1; ; attempt++) {
      increment(this.#statistics.requests, "read");
      try {
        const { bytes, ...found } = await this.#service.read({ bucket: this.#bucket, file, from, to });
        const chunks: Uint8Array[] = [];
        for await (const chunk of bytes) {
          chunks.push(chunk);
          this.#statistics.readBytes += chunk.length;
        }
        return { ...found, chunks };
      } catch (error) {
        // CHECK_FAILED: the file has changed during a failover.
        if (attempt === READ_ATTEMPTS || !hasCode(error, "CHECK_FAILED")) throw error;
      }
    }
  }

  /** Ends the session, which releases its locks and deletes its unlinked files. */
  close(): Promise<void> {
    this.onSessionLost = undefined;
    this.#watched = undefined;
    return this.#sessions.close();
  }
}
