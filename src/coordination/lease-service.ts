/** etcd's Lease service. Only the leader knows the remaining time of a lease, so the other nodes call it. */

import { constantDelay } from "../base/backoff.ts";
import type { Steps } from "../base/slices.ts";
import type { CallOptions } from "../group/handle.ts";
import { Retries } from "../ports/retry.ts";
import { EtcdError } from "./etcd-error.ts";
import { decodeLeaderReply, encodeLeaderCall, type LeaderCall } from "./leader-call.ts";
import type { Lessor } from "./lessor.ts";
import {
  type LeaseGrantRequest,
  type LeaseGrantResponse,
  type LeaseKeepAliveRequest,
  type LeaseKeepAliveResponse,
  type LeaseLeasesResponse,
  type LeaseRevokeRequest,
  type LeaseRevokeResponse,
  type LeaseTimeToLiveRequest,
  type LeaseTimeToLiveResponse,
} from "./messages.ts";
import { etcdErrorOf, type ReplicatedStore, resultOf } from "./replicated-store.ts";
import { CommandTag, command, LeaseGrant, LeaseRevoke } from "./store/command.ts";
import type { Lease } from "./store/lease-table.ts";
import { FOUND_BYTES_MAX } from "./store/range.ts";
import { bytesOfName } from "./store/record.ts";

export interface LeaseServiceOptions {
  /** How long a call tries to reach a leader, if the caller sets no timeout. */
  readonly callTimeoutMs: number;
  /** The timeout for one leader. The call is then retried with the current leader. */
  readonly attemptMs: number;
}

/** Shorter TTLs are raised to this, as in etcd: 1.5 of its default election timeouts, rounded up. */
const TTL_SECONDS_MIN = 2;
const NO_LEASE = -1;
const RETRY_MS = 50;
const ID_TRIES = 8;

export class LeaseService {
  readonly #store: ReplicatedStore;
  readonly #lessor: Lessor;
  readonly #options: LeaseServiceOptions;

  constructor(store: ReplicatedStore, lessor: Lessor, options: LeaseServiceOptions) {
    this.#store = store;
    this.#lessor = lessor;
    this.#options = options;
  }

  /** An id of 0 requests a random one. `owner`: see `Lease`. */
  async grant(request: LeaseGrantRequest, options?: CallOptions, owner = ""): Promise<LeaseGrantResponse> {
    const ttl = Math.max(request.ttl, TTL_SECONDS_MIN);
    for (let tries = 1; ; tries++) {
      const id = request.id === 0n ? this.#randomId() : request.id;
      try {
        const bytes = command(CommandTag.leaseGrant, LeaseGrant, { id, ttl, owner });
        const result = resultOf(await this.#store.propose(bytes, options), "lease-grant");
        return { header: this.#store.header(result.revision), id: result.id, ttl: result.ttl, error: "" };
      } catch (error) {
        const taken = error instanceof EtcdError && error.code === "LEASE_EXISTS";
        if (!taken || request.id !== 0n || tries === ID_TRIES) throw error;
      }
    }
  }

  /** 63 random bits, never 0. */
  #randomId(): bigint {
    let id = 0n;
    for (const byte of this.#store.random.bytes(8)) id = (id << 8n) | BigInt(byte);
    id &= 0x7fff_ffff_ffff_ffffn;
    return id === 0n ? 1n : id;
  }

  /** With `owner`, a lease that another user has granted is not found. */
  async revoke({ id }: LeaseRevokeRequest, options?: CallOptions, owner = ""): Promise<LeaseRevokeResponse> {
    const bytes = command(CommandTag.leaseRevoke, LeaseRevoke, { id, owner });
    const { revision } = resultOf(await this.#store.propose(bytes, { ...options, urgent: true }), "lease-revoke");
    return { header: this.#store.header(revision) };
  }

  /** The response has a TTL of 0 if the lease does not exist. `owner`: as for `revoke`. */
  async keepAlive(
    request: LeaseKeepAliveRequest,
    options: CallOptions = {},
    owner = "",
  ): Promise<LeaseKeepAliveResponse> {
    const ttl = await this.#callLeader({ type: "lease-renew", id: request.id, owner }, options);
    return { header: this.#store.headerNow(), id: request.id, ttl: ttl === NO_LEASE ? 0 : ttl };
  }

  /** The response has a TTL of −1 if the lease does not exist. `owner`: as for `revoke`. */
  async timeToLive(
    request: LeaseTimeToLiveRequest,
    options: CallOptions = {},
    owner = "",
  ): Promise<LeaseTimeToLiveResponse> {
    const left = await this.#callLeader({ type: "lease-time-to-live", id: request.id }, options);
    const read = (): LeaseTimeToLiveResponse => {
      const lease = this.#store.local.leases.get(request.id, owner);
      const header = this.#store.headerNow();
      if (left === NO_LEASE || lease === undefined)
        return { header, id: request.id, ttl: NO_LEASE, grantedTtl: 0, keys: [] };
      const names = request.keys ? [...lease.keys].map((entry) => entry.name).sort() : [];
      if (names.reduce((sum, { length }) => sum + length, 0) > FOUND_BYTES_MAX)
        throw new EtcdError("RESPONSE_TOO_LARGE");
      return { header, id: request.id, ttl: left, grantedTtl: lease.ttl, keys: names.map(bytesOfName) };
    };
    if (!request.keys) return await this.#store.read(false, read, options);
    const { mvcc } = this.#store.local;
    const readAfterDeletion = function* (): Steps<LeaseTimeToLiveResponse> {
      while (mvcc.isSuspended) yield; // a large deletion is in progress, and may have removed some of the keys
      return read();
    };
    return await this.#store.readInSlices("lease", false, readAfterDeletion, options);
  }

  /** The lease in this node's replica, which may be stale. */
  find(id: bigint): Pick<Lease, "owner" | "keys"> | undefined {
    return this.#store.local.leases.get(id);
  }

  /** With `owner`, only the leases that it has granted. */
  list(options?: CallOptions, owner?: string): Promise<LeaseLeasesResponse> {
    const read = (): LeaseLeasesResponse => {
      const owned = this.#store.local.leases.all().filter((lease) => (owner ?? lease.owner) === lease.owner);
      const leases = owned.map(({ id }) => ({ id }));
      return { header: this.#store.headerNow(), leases };
    };
    return this.#store.read(false, read, options);
  }

  /** Serves a call on the leader. */
  async handleCall(call: LeaderCall & { readonly id: bigint }): Promise<number> {
    const left =
      call.type === "lease-renew"
        ? await this.#lessor.renew(call.id, call.owner)
        : await this.#lessor.timeToLive(call.id);
    return left ?? NO_LEASE;
  }

  /** Retries until a leader responds or the timeout expires, so that no client loses its lease in a leader change. */
  async #callLeader(call: LeaderCall & { readonly id: bigint }, options: CallOptions): Promise<number> {
    const { clock, handle } = this.#store;
    const timeoutMs = options.timeoutMs ?? this.#options.callTimeoutMs;
    const endMs = clock.monotonicMs() + timeoutMs;
    const retries = new Retries({ clock }, { ...constantDelay(RETRY_MS), timeoutMs: timeoutMs - RETRY_MS });
    for (;;) {
      let failure: EtcdError;
      try {
        if (this.#lessor.isLeading) return await this.handleCall(call);
        const attemptMs = Math.max(1, Math.min(this.#options.attemptMs, endMs - clock.monotonicMs()));
        const attempt = { ...options, timeoutMs: attemptMs }; // because a leader that is paused never responds
        return decodeLeaderReply(await handle.callLeader(encodeLeaderCall(call), attempt));
      } catch (error) {
        failure = etcdErrorOf(error);
      }
      const canRetry = failure.code === "NO_LEADER" || failure.code === "LEADER_CHANGED" || failure.code === "TIMEOUT";
      if (!canRetry) throw failure;
      if (options.signal?.aborted === true) throw new EtcdError("ABORTED", { cause: failure });
      if (!(await retries.wait())) throw failure;
    }
  }
}
