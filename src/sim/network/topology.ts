/**
 * Which node can reach which other one, and how fast: one link in each direction for every pair of nodes. Faults change
 * it, the network reads it. Partitions may overlap, so each link counts its cuts. It works again when the last one has
 * healed.
 */
import { assert } from "../../base/assert.ts";
import type { Prng } from "../../base/prng.ts";
import { exponential } from "../world.ts";

export interface LinkOptions {
  /** A frame's delay: this minimum, plus an exponential draw with this mean, plus its size over the bandwidth. */
  readonly delayMinMs: number;
  readonly delayMeanMs: number;
  readonly bytesPerMs: number;
  /** The probability that a segment is lost. TCP retransmits it, which appears as a delay. */
  readonly lossChance: number;
  /** Linux's shortest retransmission timeout (RFC 6298 with TCP_RTO_MIN = 200 ms). */
  readonly retransmitMs: number;
}

export const defaultLink: LinkOptions = {
  delayMinMs: 0.1,
  delayMeanMs: 0.3,
  bytesPerMs: 125_000,
  lossChance: 0,
  retransmitMs: 200,
};

const LOOPBACK_DELAY_MS = 0.02;
const NODES_MAX = 0x1_0000;

interface Link {
  cuts: number;
  clogUntilMs: number;
  /** The time at which the last queued byte will have been sent. */
  freeAtMs: number;
}

export class Topology {
  readonly #prng: Prng;
  readonly #options: LinkOptions;
  readonly #links = new Map<number, Link>();
  #onHealed: (from: number, to: number) => void = () => undefined;

  constructor(prng: Prng, options: LinkOptions) {
    this.#prng = prng;
    this.#options = options;
  }

  onHealed(listener: (from: number, to: number) => void): void {
    this.#onHealed = listener;
  }

  isCut(from: number, to: number): boolean {
    return (this.#links.get(from * NODES_MAX + to)?.cuts ?? 0) > 0;
  }

  cut(from: number, to: number): void {
    assert(from !== to, "a node always reaches itself");
    this.#link(from, to).cuts++;
  }

  heal(from: number, to: number): void {
    const link = this.#link(from, to);
    assert(link.cuts > 0, "only a cut link can heal", { from, to });
    if (--link.cuts === 0) this.#onHealed(from, to);
  }

  /** Nothing passes until `untilMs` of virtual time. Then everything passes, in order. */
  clog(from: number, to: number, untilMs: number): void {
    const link = this.#link(from, to);
    link.clogUntilMs = Math.max(link.clogUntilMs, untilMs);
  }

  /** Ends every cut and clog. */
  healAll(): void {
    for (const [key, link] of this.#links) {
      link.clogUntilMs = 0;
      if (link.cuts === 0) continue;
      link.cuts = 0;
      this.#onHealed(Math.floor(key / NODES_MAX), key % NODES_MAX);
    }
  }

  /** The latency in milliseconds of `bytes` that are sent now. */
  delayMs(from: number, to: number, bytes: number, nowMs: number): number {
    if (from === to) return LOOPBACK_DELAY_MS;
    const options = this.#options;
    const link = this.#link(from, to);
    link.freeAtMs = Math.max(link.freeAtMs, nowMs) + bytes / options.bytesPerMs;
    let at = Math.max(link.freeAtMs, link.clogUntilMs) + options.delayMinMs;
    at += exponential(this.#prng, options.delayMeanMs);
    let timeout = options.retransmitMs;
    while (this.#prng.chance(options.lossChance)) {
      at += timeout;
      timeout = Math.min(timeout * 2, 5_000);
    }
    return at - nowMs;
  }

  #link(from: number, to: number): Link {
    const key = from * NODES_MAX + to;
    return this.#links.getOrInsertComputed(key, () => ({ cuts: 0, clogUntilMs: 0, freeAtMs: 0 }));
  }
}
