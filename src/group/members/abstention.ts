/**
 * Keeps a replica from voting while it may be an old copy (`node/directory-origin.ts`).
 * Owns    when the replica votes again.
 *
 * abstention/until-caught-up. A copy may lack entries that the original has acknowledged, so it neither votes nor
 *     campaigns until it has served a linearizable read. It then has every committed entry.
 * abstention/all-present. If too few voters are originals, no leader would ever be elected. A copy then votes, but only
 *     once every other voter has responded. Each of them has returned its watermark for this node in the handshake, so
 *     a copy that is older than the rest of the cluster has stopped by then (watermarks/old-copy-stops).
 *
 * Example: entry 9 is committed on n1 and n2, while n3 is down. n2 is then replaced by a copy without entry 9.
 *   1. n1 is down, and n2 and n3 start. n2 abstains, and n1 does not respond, so there is no leader.
 *   2. n1 returns. n1 and n3 are a quorum of originals, and elect n1, which sends entry 9 to n2.
 * If all three directories were moved to new disks instead, each finds only copies, and they elect a leader as usual.
 */
import { AlthingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { incomingVoters } from "../../consensus/contract/configuration.ts";
import type { CoreDriver } from "../driver.ts";
import type { GroupCallOptions } from "../requests/group-calls.ts";
import type { Reads } from "../requests/reads.ts";
import { hasQuorum } from "./majority.ts";

/** First byte of the control call. A node that rejects it as unknown counts as an original. */
const ABSTAINS = 18;
const ATTEMPT_MS = 1_000;

export interface AbstentionPort {
  readonly reads: Pick<Reads, "whenReadable">;
  callNode(to: NodeId, request: Uint8Array, options: GroupCallOptions): Promise<Uint8Array>;
}

export class Abstention {
  readonly #driver: CoreDriver;
  readonly #port: AbstentionPort;
  #isActive: boolean;
  #isChecking = false;

  constructor(driver: CoreDriver, port: AbstentionPort) {
    this.#driver = driver;
    this.#port = port;
    this.#isActive = driver.settings.isCopy === true;
  }

  get isActive(): boolean {
    return this.#isActive;
  }

  /** Undefined: it is another control call. */
  handleCall(request: Uint8Array): Promise<Uint8Array> | undefined {
    return request[0] === ABSTAINS ? Promise.resolve(Uint8Array.of(Number(this.#isActive))) : undefined;
  }

  /** Called by housekeeping. */
  check(): void {
    if (!this.#isActive || this.#isChecking) return;
    this.#isChecking = true;
    const driver = this.#driver;
    (driver.leader === undefined ? this.#isNeeded() : this.#hasCaughtUp())
      .then((mayVote) => {
        this.#isChecking = false;
        if (!mayVote || driver.closed) return;
        this.#isActive = false;
        driver.step({ type: "current" });
        driver.scheduleBatch();
      })
      .catch((error: unknown) => driver.failed(error));
  }

  /** abstention/until-caught-up */
  #hasCaughtUp(): Promise<boolean> {
    return new Promise((resolve) => {
      this.#port.reads.whenReadable("linearizable", (error) => resolve(error === undefined), { timeoutMs: ATTEMPT_MS });
    });
  }

  /** abstention/all-present */
  async #isNeeded(): Promise<boolean> {
    const { core, nodeId, ports, settings } = this.#driver;
    const { configuration } = core.status();
    const voters = new Set([...incomingVoters(configuration), ...configuration.outgoing]);
    voters.delete(nodeId);
    const others = [...voters];
    if (!others.every((id) => settings.peers.isConnected(id))) return false;
    const options = { control: true, deadlineMs: ports.clock.monotonicMs() + ATTEMPT_MS, signal: undefined };
    const ask = (id: NodeId): Promise<Uint8Array | undefined> =>
      this.#port.callNode(id, Uint8Array.of(ABSTAINS), options).catch((error: unknown) => {
        if (!(error instanceof AlthingError)) throw error;
        return error.code === "REQUEST_INVALID" ? Uint8Array.of(0) : undefined;
      });
    const responses = await Promise.all(others.map(ask));
    if (responses.includes(undefined)) return false;
    const originals = others.filter((_, i) => responses[i]?.[0] === 0);
    return !hasQuorum(configuration, (id) => originals.includes(id), false);
  }
}
