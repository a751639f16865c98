/**
 * The data keys of SSE-S3. They are in one row of the database, encrypted with a master key that the nodes read from a
 * file (envelope encryption, design/files.md#encryption).
 *
 *     first use              master A wraps data key 1
 *     add B to the files     nothing changes in the cluster
 *     rotate                 master B wraps data keys 1 and 2; new bytes use 2, and A can be deleted
 *
 * keyring/wrapped-only. The database has data keys only in encrypted form, and of a master key only its id.
 * keyring/keys-stay. A data key is never removed or changed, so a rotation rewrites no object, and nodes cache it.
 * keyring/no-return. A rotation does not return to an earlier master key, which may have been replaced after a leak.
 */
import { assert } from "../../base/assert.ts";
import { fromBase64 } from "../../base/base64.ts";
import { concatBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import type { Database } from "../../database/database.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Ports } from "../../ports/ports.ts";
import { KEYRING } from "../objects/object-keys.ts";
import { EncryptionError } from "./encryption-error.ts";

/** Reads the node's master keys of 32 bytes, the newest last. Fails with CONFIG_INVALID. */
export type MasterKeys = () => Promise<readonly Uint8Array[]>;

export interface DataKey {
  readonly id: string;
  readonly key: Uint8Array;
}

export interface KeyringStatus {
  /** The id of the master key that wraps the data keys. Null: nothing was encrypted yet. */
  readonly masterKey: string | null;
  readonly rotatedMs: number | null;
  readonly dataKeys: number;
}

interface KeyringRow {
  readonly master: string;
  /** The ids of earlier master keys, oldest first. */
  readonly former?: readonly string[];
  readonly rotatedMs: number;
  /** The id of the data key for new bytes. */
  readonly current: string;
  /** Id and wrapped key, oldest first. */
  readonly keys: readonly (readonly [string, string])[];
}

export interface KeyringOptions extends Pick<Ports, "clock" | "random" | "kernels"> {
  readonly database: Database<Uint8Array>;
  /** Undefined: the node has no key file. */
  readonly masterKeys?: MasterKeys | undefined;
}

export const KEY_BYTES = 32;
const NONCE_BYTES = 12;
const ID_BYTES = 6;
/** Every node uses a new data key within this time. */
const FRESH_MS = 1_000;
/** Keeps the row below 100 kB. Later rotations only replace the master key. */
const DATA_KEYS_MAX = 1_000;
const FORMER_KEYS_MAX = 100;

/** Identifies a master key in messages, and reveals nothing about it. */
export const masterKeyId = (kernels: Pick<Kernels, "hmacSha256">, key: Uint8Array): string =>
  kernels.hmacSha256(key, utf8("althing master key id")).subarray(0, 8).toHex();

const encode = (row: KeyringRow): Uint8Array => utf8(JSON.stringify(row));
const decode = (bytes: Uint8Array | undefined): KeyringRow | undefined =>
  bytes === undefined ? undefined : (JSON.parse(fromUtf8(bytes)) as KeyringRow); // written by `encode`

export class Keyring {
  /** Operations that failed because this node lacks the master key. */
  failures = 0;
  readonly #options: KeyringOptions;
  /** keyring/keys-stay */
  readonly #keys = new Map<string, Uint8Array>();
  #first: Uint8Array | undefined;
  #exists: { readonly answer: Promise<boolean>; untilMs: number } | undefined;
  #current: { readonly key: Promise<DataKey>; readonly sinceMs: number } | undefined;

  constructor(options: KeyringOptions) {
    this.#options = options;
  }

  get hasKeyFile(): boolean {
    return this.#options.masterKeys !== undefined;
  }

  /** False: no object has SSE-S3, or the first one is younger than `FRESH_MS` and this node has no key file. */
  mayBeInUse(): Promise<boolean> {
    if (this.hasKeyFile) return Promise.resolve(true);
    const { clock, database } = this.#options;
    const nowMs = clock.monotonicMs();
    if (this.#exists !== undefined && nowMs < this.#exists.untilMs) return this.#exists.answer;
    const cached = { answer: database.get(KEYRING).then((row) => row !== undefined), untilMs: nowMs + FRESH_MS };
    this.#exists = cached;
    cached.answer.catch(() => (cached.untilMs = Number.NEGATIVE_INFINITY));
    return cached.answer;
  }

  /** The key for new bytes. The first call in a cluster creates it. Fails with CONFIG_INVALID. */
  current(): Promise<DataKey> {
    const nowMs = this.#options.clock.monotonicMs();
    if (this.#current !== undefined && nowMs - this.#current.sinceMs < FRESH_MS) return this.#current.key;
    const cached = { key: this.#loadCurrent(), sinceMs: nowMs };
    this.#current = cached;
    cached.key.catch(() => {
      if (this.#current === cached) this.#current = undefined;
    });
    return cached.key;
  }

  async #loadCurrent(): Promise<DataKey> {
    const row = (await this.#load()) ?? (await this.#change(async (old) => old ?? (await this.#rotated(undefined))));
    return { id: row.current, key: await this.dataKey(row.current) };
  }

  /** Fails with CONFIG_INVALID, and with DATA_CORRUPT if the cluster has no such key. */
  async dataKey(id: string): Promise<Uint8Array> {
    if (!this.#keys.has(id)) await this.#load();
    const key = this.#keys.get(id);
    if (key !== undefined) return key;
    throw new EncryptionError("DATA_CORRUPT", `Cannot decrypt: the cluster has no data key ${id}`);
  }

  /** The oldest data key. Undefined: nothing was encrypted yet. Fails with CONFIG_INVALID. */
  async first(): Promise<Uint8Array | undefined> {
    if (this.#first === undefined) await this.#load();
    return this.#first;
  }

  async status(): Promise<KeyringStatus> {
    return statusOf(decode(await this.#options.database.get(KEYRING)));
  }

  /** The ids of the keys in this node's file, the newest last. Fails with CONFIG_INVALID. */
  async masterKeyIds(): Promise<readonly string[]> {
    const { masterKeys, kernels } = this.#options;
    return ((await masterKeys?.()) ?? []).map((key) => masterKeyId(kernels, key));
  }

  /** Wraps all data keys with this master key, and adds one. Idempotent. Fails with CONFIG_INVALID. */
  async rotate(master: string): Promise<KeyringStatus> {
    const row = await this.#change(async (old) => {
      if (old?.master === master) return old;
      if (old?.former?.includes(master) !== true) return await this.#rotated(old, master);
      // keyring/no-return
      const why = `${master}, the last key in the file, was the master key before`;
      const next = "add a new key with `althing encryption add-key FILE`";
      throw new EncryptionError("CONFIG_INVALID", `Cannot rotate the master key: ${why}; nothing was changed; ${next}`);
    });
    this.#current = undefined;
    return statusOf(row);
  }

  /**
   * Adds the data keys of a backup, so that its ciphertext can be restored as it is. Returns its oldest data key. Only
   * unknown keys need the backup's master key. Fails with CONFIG_INVALID.
   */
  async adopt(stored: Uint8Array): Promise<Uint8Array> {
    const other = decode(stored) as KeyringRow; // there are bytes
    await this.#load();
    if (other.keys.some(([id]) => !this.#keys.has(id))) {
      const added = this.#unwrap(other, await this.#master(other.master, "the backup"));
      await this.#change(async (old) => {
        const row = old ?? (await this.#rotated(undefined));
        const master = await this.#master(row.master);
        const missing = added.filter(({ id }) => !row.keys.some(([known]) => known === id));
        return { ...row, keys: [...row.keys, ...missing.map((key) => this.#wrap(key, master))] };
      });
    }
    return await this.dataKey(other.keys[0]?.[0] ?? "");
  }

  async #rotated(old: KeyringRow | undefined, masterId?: string): Promise<KeyringRow> {
    const { random, clock, kernels } = this.#options;
    const master = await this.#master(masterId);
    const keys = old === undefined ? [] : this.#unwrap(old, await this.#master(old.master));
    const added = { id: random.bytes(ID_BYTES).toBase64(), key: random.bytes(KEY_BYTES) };
    const isFull = old !== undefined && keys.length >= DATA_KEYS_MAX;
    return {
      master: masterKeyId(kernels, master),
      ...(old && { former: [...(old.former ?? []), old.master].slice(-FORMER_KEYS_MAX) }),
      rotatedMs: clock.wallMs(),
      current: isFull ? old.current : added.id,
      keys: (isFull ? keys : [...keys, added]).map((key) => this.#wrap(key, master)),
    };
  }

  async #change(change: (old: KeyringRow | undefined) => Promise<KeyringRow>): Promise<KeyringRow> {
    return await this.#options.database.transaction(async (tx) => {
      const old = decode(await tx.get(KEYRING));
      const row = await change(old);
      const isKept = (old?.keys ?? []).every(([id], i) => row.keys[i]?.[0] === id);
      assert(isKept, "keyring/keys-stay: a change only adds data keys");
      if (row !== old) tx.put(KEYRING, encode(row));
      return row;
    });
  }

  async #load(): Promise<KeyringRow | undefined> {
    const row = decode(await this.#options.database.get(KEYRING));
    if (row === undefined || row.keys.every(([id]) => this.#keys.has(id))) return row;
    const keys = this.#unwrap(row, await this.#master(row.master));
    for (const { id, key } of keys) this.#keys.set(id, key);
    this.#first = keys[0]?.key;
    return row;
  }

  /** Without `id`: the newest. */
  async #master(id: string | undefined, owner = "the cluster"): Promise<Uint8Array> {
    const { masterKeys, kernels } = this.#options;
    const keys = (await masterKeys?.()) ?? [];
    const found = keys.findLast((key) => id === undefined || masterKeyId(kernels, key) === id);
    if (found !== undefined) return found;
    this.failures++;
    const has =
      masterKeys === undefined
        ? "this node has no master key file"
        : `this node's master key file has only ${keys.map((key) => masterKeyId(kernels, key)).join(", ")}`;
    const why = id === undefined ? has : `${owner} needs the master key ${id}, and ${has}`;
    const next =
      id === undefined
        ? "create one with `althing encryption add-key FILE`, and start every node with --master-key-file FILE"
        : "give every node a --master-key-file that contains this key";
    throw new EncryptionError(
      "CONFIG_INVALID",
      `Cannot use server-side encryption: ${why}; nothing was changed; ${next}`,
    );
  }

  /** keyring/wrapped-only */
  #wrap({ id, key }: DataKey, master: Uint8Array): readonly [string, string] {
    const nonce = this.#options.random.bytes(NONCE_BYTES);
    const wrapped = this.#options.kernels.encrypt({ key: master, nonce, context: utf8(id) }, key);
    return [id, concatBytes([nonce, wrapped]).toBase64()];
  }

  #unwrap({ keys }: KeyringRow, master: Uint8Array): readonly DataKey[] {
    return keys.map(([id, text]) => {
      const bytes = fromBase64(text);
      const cipher = { key: master, nonce: bytes.subarray(0, NONCE_BYTES), context: utf8(id) };
      const key = this.#options.kernels.decrypt(cipher, bytes.subarray(NONCE_BYTES));
      if (key !== undefined) return { id, key };
      throw new EncryptionError("DATA_CORRUPT", `Cannot decrypt the data key ${id}: it was modified; restore a backup`);
    });
  }
}

const statusOf = (row: KeyringRow | undefined): KeyringStatus => ({
  masterKey: row?.master ?? null,
  rotatedMs: row?.rotatedMs ?? null,
  dataKeys: row?.keys.length ?? 0,
});
