/**
 * Reports which master keys the members have, and makes a new one the cluster's.
 *
 * master-key/all-nodes-first. A rotation changes to a key only if every member that stores data has it. A node without
 *     it could neither read nor write encrypted objects.
 */
import * as c from "../base/codec.ts";
import { AlthingError } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import type { Keyring, KeyringStatus } from "../fs/encryption/keyring.ts";
import { CallService, type NodeCalls } from "../group/peers/node-calls.ts";
import { defineCall } from "../group/peers/typed-call.ts";

export interface NodeKeys {
  readonly node: number;
  /** The ids of the keys in its file, the newest last. */
  readonly keys: readonly string[];
  /** Why they are unknown. */
  readonly error: string | null;
}

export interface EncryptionStatus extends KeyringStatus {
  readonly nodes: readonly NodeKeys[];
}

export interface MasterKeyRotationOptions {
  readonly keyring: Keyring;
  readonly calls: NodeCalls;
  readonly self: NodeId;
  /** The members that store data. */
  readonly nodes: () => readonly NodeId[];
}

const masterKeysCall = defineCall(CallService.masterKeys, c.nothing, c.json<readonly string[]>());

export class MasterKeyRotation {
  readonly #options: MasterKeyRotationOptions;

  constructor(options: MasterKeyRotationOptions) {
    this.#options = options;
    const { calls, keyring } = options;
    masterKeysCall.handle(calls, () => keyring.masterKeyIds());
  }

  async status(): Promise<EncryptionStatus> {
    const [status, nodes] = await Promise.all([this.#options.keyring.status(), this.#nodeKeys()]);
    return { ...status, nodes };
  }

  /** Changes to the newest key in this node's file. `force` ignores nodes that lack it. Fails with CONFIG_INVALID. */
  async rotate({ force }: { readonly force: boolean }): Promise<EncryptionStatus> {
    const { keyring, self } = this.#options;
    const rejection = (why: string, next: string): AlthingError =>
      new AlthingError("CONFIG_INVALID", `Cannot rotate the master key: ${why}; nothing was changed`, {
        details: { next },
      });
    const newest = (await keyring.masterKeyIds()).at(-1);
    if (newest === undefined)
      throw rejection(`node ${self} has no master key file`, "start every node with --master-key-file");
    const nodes = await this.#nodeKeys();
    const lacking = nodes.filter(({ keys }) => !keys.includes(newest));
    if (lacking.length > 0 && !force) {
      // master-key/all-nodes-first
      const why = lacking.map(({ node, error }) => `node ${node} ${error === null ? "lacks it" : "does not respond"}`);
      throw rejection(
        `every node needs the key ${newest}, and ${why.join(", ")}`,
        "copy the key file to every node, and start those that are down",
      );
    }
    return { ...(await keyring.rotate(newest)), nodes };
  }

  async #nodeKeys(): Promise<readonly NodeKeys[]> {
    const results = await masterKeysCall.each(this.#options.calls, this.#options.nodes());
    return results.map(({ node, response = [], error }) => ({ node, keys: response, error: error?.message ?? null }));
  }
}
