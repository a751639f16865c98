/**
 * The load of `branches.test.ts`. Clients of main place orders: a file, and then a row and a saga run in one
 * transaction. They close orders and delete their files. Meanwhile clients create, change, reset and delete branches.
 *
 * - At its timestamp a new branch has the bytes of its parent in every key that is not cut, and none in the others.
 * - Its orders, runs and files agree with each other, and its accounts have the right sum.
 * - From then on it changes only by its own writes, and all its files can be read.
 * - Replicas of a tablet that have applied the same entries are equal.
 * - When all branches and files are deleted, no node has a replica, a segment or a blob of them.
 */
import { deepStrictEqual } from "node:assert";
import { assert } from "../../../src/base/assert.ts";
import { AlthingError, hasCode } from "../../../src/base/errors.ts";
import { nodeId } from "../../../src/base/ids.ts";
import type { Timestamp } from "../../../src/base/timestamp.ts";
import { encodeKey } from "../../../src/database/database-key.ts";
import { rowsAt } from "../../../src/database/held-snapshot.ts";
import { erasureOf } from "../../../src/fs/files/bucket-erasure.ts";
import type { ObjectStore } from "../../../src/fs/objects/object-store.ts";
import { containsKey, EVERY_KEY } from "../../../src/keyspace/key-range.ts";
import { MAIN_BRANCH } from "../../../src/keyspace/tablet-descriptor.ts";
import type { Branch, BranchKeyspace } from "../../../src/node/branches/branch.ts";
import { cutRanges } from "../../../src/node/branches/inheritance.ts";
import type { KeyspaceFiles, NodeFiles } from "../../../src/node/files/node-files.ts";
import { headerIn, journalTransaction, startIn } from "../../../src/saga/journals/run-writes.ts";
import { branchesOf, type Client, remainsOf } from "./branch-stories.ts";
import type { End, Load } from "./keyspace-loads.ts";
import type { KeyspaceNode } from "./keyspace-scenario.ts";

export const BLOB_BYTES = 3_000;
const BUCKET = "orders";
const BRANCHES_MAX = 3;
const ACCOUNTS = ["account/a", "account/m", "account/z"];
const CALL_MS = 30_000;

/** What a keyspace has, apart from its accounts. */
interface Contents {
  /** Of an order: `open` has a file. `closed` may still have one. */
  readonly rows: Record<string, unknown>;
  readonly files: readonly string[];
}

interface Known {
  readonly branch: Branch;
  /** Undefined until it was read for the first time. */
  contents: Contents | undefined;
  /** One client at a time writes it or compares it. */
  isBusy: boolean;
}

const counted = [
  "created",
  "nested",
  "past",
  "compared",
  "reset",
  "deleted",
  "written",
  "reshaped",
  "files",
  "runs",
] as const;

const bytesOf = (key: string): Uint8Array =>
  new Uint8Array(BLOB_BYTES + 500).map((_, i) => i + key.charCodeAt(i % key.length));

export class BranchLoad implements Load {
  readonly counts = Object.fromEntries(counted.map((name) => [name, 0])) as Record<(typeof counted)[number], number>;
  readonly #known = new Map<string, Known>();
  /** Names whose creation has failed with an error that promises no change. */
  readonly #refused = new Set<string>();
  readonly #opened = new WeakMap<BranchKeyspace, KeyspaceFiles>();
  readonly #openOrders: string[] = [];
  #hasBucket = false;
  #next = 0;

  /** For one load of the scenario: the clients of main. */
  readonly orders: Load = {
    step: (client) => this.#try(client as Client, (node) => this.#order(client as Client, node)),
    last: async () => true,
    check: () => undefined,
  };

  async step(general: Parameters<Load["step"]>[0]): Promise<End> {
    const client = general as Client; // the scenario's nodes
    const { random } = client;
    const known = this.#known.size === 0 ? undefined : random.pick([...this.#known.values()]);
    if (known === undefined || (this.#known.size < BRANCHES_MAX && random.chance(0.2)))
      return await this.#create(client, random.chance(0.4) ? known?.branch : undefined);
    const roll = random.below(100);
    if (roll < 35) return await this.#try(client, (node) => transfer(client, keyspaceOf(node, known.branch)));
    if (roll < 45) return await this.#try(client, (node) => this.#reshape(client, node, known.branch));
    if (known.isBusy) return "aborted";
    known.isBusy = true;
    try {
      if (roll < 72 || known.contents === undefined) return await this.#verify(client, known);
      if (roll < 88) return await this.#write(client, known, known.contents);
      return await this.#end(client, known.branch, roll < 94 ? "reset" : "deleted");
    } finally {
      known.isBusy = false;
    }
  }

  async last(general: Parameters<Load["last"]>[0]): Promise<boolean> {
    const client = general as Client;
    for (const known of this.#known.values()) if ((await this.#verify(client, known)) !== "committed") return false;
    if (this.#known.size > 0) await compareReplicas(client);
    this.#known.clear();
    const cleared = await this.#try(client, async ({ node }) => {
      const [branches, { objects }] = [branchesOf(node), filesOf(node)];
      await branches.refresh();
      for (const { name } of branches.list()) {
        assert(!this.#refused.has(name), "branches/whole-or-absent: a failed creation changes nothing", { name });
        await branches.delete(name);
      }
      for (const key of await listFiles(objects)) await objects.delete({ bucket: BUCKET, key });
    });
    for (let node = 1; node <= client.nodes; node++) {
      const call = await client.call(
        node,
        async (at) => remainsOf(at.node).length + (await filesOf(at.node).state()).blobs,
      );
      if (call.type !== "response" || call.value > 0) return false;
    }
    return cleared === "committed";
  }

  check(): void {
    // Each step has checked what it read.
  }

  /** `aborted`: an operating error, after which the work may be partly done. */
  async #try(client: Client, work: (node: KeyspaceNode) => Promise<unknown>): Promise<End> {
    const call = await client.call(client.anyNode(), async (node) => await work(node), { timeoutMs: CALL_MS });
    if (call.type === "error" && !(call.error instanceof AlthingError)) throw call.error;
    if (call.type !== "response") return call.type === "unknown" ? "unknown" : "aborted";
    client.progress();
    return "committed";
  }

  async #order({ random }: Client, { node, keyspace }: KeyspaceNode): Promise<void> {
    const [{ objects }, { database }] = [filesOf(node), keyspace];
    if (!this.#hasBucket) {
      await objects.createBucket(BUCKET, { owner: "" }).catch((error: unknown) => {
        if (!hasCode(error, "ALREADY_EXISTS")) throw error;
      });
      await erasureOf(objects, BUCKET, { dataShards: 2, parityShards: 1 });
      this.#hasBucket = true;
    }
    if (random.chance(0.5)) return await transfer({ random }, keyspace);
    const closed = this.#openOrders.length > 3 ? this.#openOrders.shift() : undefined;
    if (closed !== undefined) {
      await database.put(closed, "closed");
      await objects.delete({ bucket: BUCKET, key: closed });
      return;
    }
    const id = `order/${this.#next++}`;
    await putFile(objects, id);
    await database.transaction(async (tx) => {
      tx.put(id, "open");
      const header = { id, saga: "order", version: 1, input: "1", seed: id, createdMs: 0 };
      await startIn(
        journalTransaction(tx, "default", () => undefined),
        header,
      );
    });
    this.#openOrders.push(id);
  }

  #create(client: Client, parent: Branch | undefined): Promise<End> {
    const name = `b${this.#next++}`;
    const at = client.random.chance(0.3) ? `-${client.random.between(1, 400)}ms` : undefined;
    return this.#try(client, async (node) => {
      const branch = await branchesOf(node.node)
        .create(name, { from: parent?.name, at })
        .catch((error: unknown) => {
          if (error instanceof AlthingError && error.retry !== "unsafe") this.#refused.add(name);
          throw error;
        });
      this.counts.created++;
      this.counts.nested += Number(parent !== undefined);
      this.counts.past += Number(at !== undefined);
      // A reset of the parent may have come first.
      if (parent === undefined || this.#known.get(parent.name)?.branch === parent)
        await this.#adopt(node, branch, parent);
    });
  }

  async #adopt(node: KeyspaceNode, branch: Branch, parent: Branch | undefined): Promise<void> {
    this.#known.set(branch.name, { branch, contents: undefined, isBusy: false });
    const [theirs, ours] = await Promise.all([parent, branch].map((one) => bytesAt(keyspaceOf(node, one), branch.at)));
    const cuts = cutRanges(true);
    const inherited = theirs?.filter(([key]) => !cuts.some((cut) => containsKey(cut, Uint8Array.fromHex(key))));
    deepStrictEqual(ours, inherited, `${branch.name} is not its parent's snapshot`);
    this.counts.compared++;
  }

  #end(client: Client, { name, parent }: Branch, how: "reset" | "deleted"): Promise<End> {
    this.#known.delete(name);
    const from = this.#known.get(parent)?.branch;
    return this.#try(client, async (node) => {
      const branches = branchesOf(node.node);
      const branch = how === "reset" ? await branches.reset(name) : await branches.delete(name);
      this.counts[how]++;
      if (branch && (parent === "main" || (from !== undefined && this.#known.get(parent)?.branch === from)))
        await this.#adopt(node, branch, from);
    });
  }

  /** The result of a call that has timed out may arrive during a later write, so only the client compares. */
  async #verify(client: Client, known: Known): Promise<End> {
    let found: Contents | undefined;
    const end = await this.#try(client, async (node) => {
      await branchesOf(node.node).refresh();
      assert(
        branchesOf(node.node).byId(known.branch.id) !== undefined || !this.#known.has(known.branch.name),
        "it exists",
      );
      found = await this.#read(node, keyspaceOf(node, known.branch));
    });
    if (end !== "committed" || found === undefined) return end;
    deepStrictEqual(found, (known.contents ??= found), `${known.branch.name} has changed by itself`);
    return end;
  }

  async #read(node: KeyspaceNode, keyspace: BranchKeyspace): Promise<Contents> {
    const { objects } = this.#filesIn(node, keyspace);
    const files = await listFiles(objects);
    const rows = await keyspace.database.transaction(async (tx) => {
      const balances = await tx.getMany<number>(ACCOUNTS);
      assert(balances.reduce((sum: number, each) => sum + (each ?? 0), 0) === 0, "no transfer is half done", {
        balances,
      });
      const found = await Array.fromAsync(tx.scan<string>({ from: "order/", to: "p" }));
      const journal = journalTransaction(tx, "default", () => undefined);
      for (const [id] of found.filter(([key, value]) => key.startsWith("order/") && value === "open")) {
        assert((await headerIn(journal, id)) !== undefined, "an order has its run", { id });
        this.counts.runs++;
      }
      for (const id of files.filter((key) => !found.some(([row]) => row === key)))
        assert((await headerIn(journal, id)) === undefined, "a run has its order", { id });
      return Object.fromEntries(found);
    });
    for (const [key, value] of Object.entries(rows))
      assert(value !== "open" || files.includes(key), "an open order has its file", { key });
    for (const key of files) {
      const { content } = await objects.get({ bucket: BUCKET, key });
      const read = objects.contents.read(content, 0, bytesOf(key).length);
      const parts = await Array.fromAsync(read, (part) => part.slice()).catch((error: unknown) => {
        const isLost = (hasCode(error, "NOT_FOUND") || hasCode(error, "DATA_CORRUPT")) && !keyspace.ended.aborted;
        const isKnown = [...this.#known.values()].some(({ branch }) => keyspaceOf(node, branch) === keyspace);
        assert(!isLost || !isKnown, "no blob of a branch is deleted", { key, error: String(error) });
        throw error;
      });
      assert(Buffer.concat(parts).equals(bytesOf(key)), "a file has its contents", { key });
      this.counts.files++;
    }
    return { rows, files };
  }

  /** Replaces a file by a new one. After a failure the contents are unknown, so the branch is left to the end. */
  async #write(client: Client, known: Known, { rows, files }: Contents): Promise<End> {
    const [added, removed] = [`own/${this.#next++}`, files[0]];
    const changes = { [added]: "open", ...(removed !== undefined && { [removed]: "closed" }) };
    const end = await this.#try(client, async (node) => {
      await branchesOf(node.node).refresh();
      const keyspace = keyspaceOf(node, known.branch);
      const { objects } = this.#filesIn(node, keyspace);
      await putFile(objects, added);
      await keyspace.database.transaction(async (tx) => {
        for (const [key, value] of Object.entries(changes)) tx.put(key, value);
      });
      if (removed !== undefined) await objects.delete({ bucket: BUCKET, key: removed });
    });
    if (end !== "committed") this.#known.delete(known.branch.name);
    known.contents = { rows: { ...rows, ...changes }, files: [...files.slice(1), added].sort() };
    this.counts.written += Number(end === "committed");
    return end;
  }

  async #reshape({ random, nodes }: Client, node: KeyspaceNode, branch: Branch): Promise<void> {
    const { admin } = node.keyspace;
    const { descriptors } = keyspaceOf(node, branch);
    if (descriptors.length === 0) return;
    const { tablet } = random.pick(descriptors);
    const at = encodeKey("split", random.pick([...ACCOUNTS, "order/5"]), 1_000);
    const holder = descriptors.find(({ range }) => containsKey(range, at))?.tablet ?? tablet;
    const all = Array.from({ length: nodes }, (_, i) => nodeId(i + 1));
    const roll = random.below(3);
    if (roll === 0) await admin.split(holder, at);
    else await (roll === 1 ? admin.merge(tablet) : admin.move(tablet, random.shuffle(all).slice(0, 3)));
    this.counts.reshaped++;
  }

  #filesIn({ node }: KeyspaceNode, keyspace: BranchKeyspace): KeyspaceFiles {
    keyspace.ended.throwIfAborted();
    let files = this.#opened.get(keyspace);
    if (files === undefined) {
      const opened = filesOf(node).ofBranch(keyspace);
      keyspace.ended.addEventListener("abort", () => void opened.close());
      this.#opened.set(keyspace, (files = opened));
    }
    return files;
  }
}

function filesOf({ files }: KeyspaceNode["node"]): NodeFiles {
  assert(files !== undefined, "a node with files");
  return files;
}

const keyspaceOf = ({ node }: KeyspaceNode, branch: Branch | undefined): BranchKeyspace =>
  branchesOf(node).keyspaceOf(branch?.id ?? MAIN_BRANCH);

/** Another client may reset or delete the branch meanwhile, which ends a commit with an unknown outcome. */
async function transfer({ random }: Pick<Client, "random">, { database, ended }: BranchKeyspace): Promise<void> {
  const [from = "", to = ""] = random.shuffle([...ACCOUNTS]);
  const amount = random.between(1, 99);
  try {
    await database.transaction(async (tx) => {
      const [has = 0, gets = 0] = await tx.getMany<number>([from, to]);
      tx.put(from, has - amount);
      tx.put(to, gets + amount);
    });
  } catch (error) {
    if (hasCode(error, "OUTCOME_UNKNOWN")) ended.throwIfAborted();
    throw error;
  }
}

async function putFile(objects: ObjectStore, key: string): Promise<void> {
  const writer = objects.contents.write();
  await writer.write(bytesOf(key));
  const content = await writer.finish();
  await objects.put({ bucket: BUCKET, key, content, etag: "etag", headers: {}, metadata: {}, tags: {} });
}

async function listFiles(objects: ObjectStore): Promise<readonly string[]> {
  if (!(await objects.listBuckets()).some(({ name }) => name === BUCKET)) return [];
  return (await objects.list({ bucket: BUCKET, prefix: "", limit: 1_000 })).objects.map(({ key }) => key).sort();
}

async function bytesAt({ service }: BranchKeyspace, at: Timestamp): Promise<readonly (readonly [string, string])[]> {
  const pages = await Array.fromAsync(rowsAt(service, EVERY_KEY, at));
  return pages.flat().map(([key, value]) => [key.toHex(), value.toHex()]);
}

export async function compareReplicas(client: Client): Promise<void> {
  const digests = new Map<string, string>();
  for (let node = 1; node <= client.nodes; node++) {
    const call = await client.call(node, ({ keyspace }) => {
      const ready = [...keyspace.replicas].filter(({ store, group }) => store.isReady && group.applied > 0);
      return Promise.all(
        ready.map(
          async ({ tablet, group, store }) =>
            [`${tablet}@${group.applied}`, JSON.stringify(await store.digest())] as const,
        ),
      );
    });
    for (const [state, digest] of call.type === "response" ? call.value : [])
      assert(digests.getOrInsert(state, digest) === digest, "tablet-fork/same-state: replicas are equal", { state });
  }
}
