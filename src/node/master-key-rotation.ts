/**
 * Reports which master keys the members have, and makes a new one the cluster's.
 *
 * master-key/all-nodes-first. A rotation changes to a key only if every member that stores data has it. A node without
 *     it could neither read nor write encrypted objects.
 */
import { fromUtf8, utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import type { Keyring, KeyringStatus } from "../fs/encryption/keyring.ts";
import { CallService, type NodeCalls } from "../group/peers/node-calls.ts";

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

export class MasterKeyRotation {
  readonly #options: MasterKeyRotationOptions;

  constructor(options: MasterKeyRotationOptions) {
    this.#options = options;
    const { calls, keyring } = options;
    calls.handle(CallService.masterKeys, async () => utf8(JSON.stringify(await keyring.masterKeyIds())));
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

  #nodeKeys(): Promise<readonly NodeKeys[]> {
    const { calls, nodes } = this.#options;
    const keysOf = async (node: NodeId): Promise<NodeKeys> => {
      try {
        const response = await calls.call(node, CallService.masterKeys, new Uint8Array(0));
        return { node, keys: JSON.parse(fromUtf8(response)) as readonly string[], error: null }; // from the handler
      } catch (error) {
        if (!(error instanceof AlthingError)) throw error;
        return { node, keys: [], error: error.message };
      }
    };
    return Promise.all(nodes().map(keysOf));
  }
}
