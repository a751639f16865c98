/**
 * The Files page: each file is split into blobs, and each blob is replicated on three nodes.
 * Source  Ghemawat, Gobioff & Leung 2003, "The Google file system", section 2 (chunks and their replicas). Here no
 *         master assigns them: a blob's id determines its slot, and the slot table lists the nodes.
 */
import type { AlthingNode } from "../../src/node/node.ts";
import type { ObservedEvent } from "../../src/ports/observer.ts";
import type { BlobId } from "../../src/storage/blobs/blob-id.ts";
import type { StoredBlobs } from "../../src/storage/blobs/blob-store.ts";
import type { TabletRequest } from "../../src/txn/tablet-protocol.ts";
import { Cluster, type ClusterClient, callAnyNode, callUntilSuccess, clusterPacket } from "./cluster.ts";
import { factsOf } from "./journal.ts";
import type { Cell, Exhibit, NodeView, PacketView, RunOptions, System, Table, Task } from "./system.ts";

const BUCKET = "files";
const BLOB_BYTES = 5_000;
/** The number of consecutive blobs that share a slot (`fs/contents/content-store.ts`). */
const GROUP_SIZE = 8;
const FILE_BYTES = 3 * GROUP_SIZE * BLOB_BYTES;
const REPLICAS = 3;
/** The lowest value of `replication.dead_node_timeout`. */
const DEAD_SECONDS = 10;

const BLOB: PacketView = { tone: "data", label: "blob", text: "A blob replica." };
const ROW: PacketView = { tone: "ask", label: "metadata", text: "A metadata write that lists the blobs." };

/** A run of a file's blobs that are stored on the same nodes. */
interface Part {
  readonly name: string;
  readonly file: number;
  readonly blobs: readonly BlobId[];
}

class FilesExhibit implements Exhibit {
  readonly #cluster: Cluster;
  readonly #parts: Part[] = [];
  readonly #stores = new Map<AlthingNode, StoredBlobs>();
  /** The files whose upload was acknowledged. */
  readonly #stored: number[] = [];
  /** The nodes whose repair was logged since the last crash. */
  readonly #repairing = new Set<number>();
  #files = 0;
  /** A crashed node had replicas that are not yet rebuilt. */
  #isDegraded = false;

  constructor(options: RunOptions) {
    this.#cluster = new Cluster(options, {
      tasks: tasksFor(options.size),
      tuning: () => ({
        controller: { mergeBytes: 0 },
        files: { blobBytes: BLOB_BYTES, upkeep: { checkMs: 1_000, restShare: 1 } },
      }),
      packet: (frame) => this.packet(frame),
      prepare,
      request: (client, what) => (what === "store" ? this.#store(client) : this.#read(client)),
      observe: (node, event) => this.#observed(node, event),
      crashed: (node) => this.#crashed(node),
    });
  }

  get run(): Cluster["run"] {
    return this.#cluster.run;
  }

  get journal(): Cluster["journal"] {
    return this.#cluster.journal;
  }

  nodeViews(): readonly NodeView[] {
    return this.#cluster.nodeViews((_, at) => {
      const store = this.#stores.get(at);
      const held = this.#parts.flatMap(({ blobs }) => blobs).filter((id) => store?.isIntact(id) === true).length;
      return { state: "follower", role: "", fact: `${held} blobs` };
    });
  }

  packet(frame: Uint8Array): PacketView | undefined {
    const request = ({ type }: TabletRequest): PacketView | undefined =>
      type === "one-phase-commit" ? ROW : undefined;
    return clusterPacket(frame, { request, answer: () => undefined, blobs: BLOB });
  }

  tables(): readonly Table[] {
    const rows = this.#cluster.nodeRows((at) => this.#cellsOf(at));
    const note = `Each box is a part of a file (${GROUP_SIZE} blobs), replicated on three nodes. A dashed border means that this node is still missing some of its blobs.`;
    return [{ title: "Disks", note, rows }, this.#cluster.logs()];
  }

  #cellsOf(node: AlthingNode): readonly Cell[] {
    const store = this.#stores.get(node);
    return this.#parts.flatMap(({ name, file, blobs }): readonly Cell[] => {
      const here = blobs.filter((id) => store?.isIntact(id) === true).length;
      const title = `${here} of ${blobs.length} blobs of this part`;
      return here === 0 ? [] : [{ text: name, shade: file, isOpen: here < blobs.length, title }];
    });
  }

  #observed(node: number, event: ObservedEvent): void {
    const at = this.run.nodes()[node - 1]?.instance?.node;
    if (at?.files !== undefined && !this.#stores.has(at)) {
      void at.files.local.store().then((store) => {
        if (store !== undefined) this.#stores.set(at, store);
      });
    }
    if (event.type !== "blob-copied") return;
    const text = `Node ${node} fetches its missing replicas from other nodes.`;
    if (!this.#repairing.has(node)) this.journal.emit(text, "ask", "copies", { type: "repaired", node });
    this.#repairing.add(node);
    if (!this.#isDegraded || this.#lacksReplicas()) return;
    this.#isDegraded = false;
    this.journal.emit("Every part has three replicas on running nodes again.", "yes", "dead-node", { type: "rebuilt" });
  }

  #lacksReplicas(): boolean {
    const stores = this.run.nodes().flatMap(({ instance }) => (instance && this.#stores.get(instance.node)) ?? []);
    const blobs = this.#parts.flatMap((part) => part.blobs);
    return blobs.some((id) => stores.filter((store) => store.isIntact(id)).length < REPLICAS);
  }

  #crashed(node: number): void {
    this.#repairing.clear();
    this.#isDegraded = this.#lacksReplicas();
    const running = this.run.nodes().filter(({ state }) => state !== "off").length;
    const text =
      running < REPLICAS
        ? `The replicas of node ${node} cannot be rebuilt: that needs ${REPLICAS} running nodes.`
        : `If node ${node} stays down for ${DEAD_SECONDS} s, its replicas are rebuilt on other nodes. A real cluster waits 5 minutes.`;
    this.journal.emit(text, "quiet", "dead-node");
  }

  async #store(client: ClusterClient): Promise<void> {
    const { emit } = this.journal;
    const file = ++this.#files;
    emit(
      `A client stores file ${file}, ${FILE_BYTES / 1_000} kB. It is split into ${FILE_BYTES / BLOB_BYTES} blobs.`,
      "data",
      "home",
    );
    const call = await callAnyNode(client, { isIdempotent: false }, async ({ files }) => {
      if (files === undefined) return [];
      const { objects } = files;
      const writer = objects.contents.write();
      await writer.write(new Uint8Array(FILE_BYTES).fill(file));
      const content = await writer.finish();
      await objects.put({
        bucket: BUCKET,
        key: `file ${file}`,
        content,
        etag: "",
        headers: {},
        metadata: {},
        tags: {},
      });
      return content.type === "blobs" ? content.extents : [];
    });
    if (call.type !== "response") return emit(`The upload of file ${file} was not acknowledged.`, "no", "copies");
    const parts = new Map<number, BlobId[]>();
    for (const { session, first, byteCount } of call.value) {
      for (let counter = first; counter < first + byteCount / BLOB_BYTES; counter++) {
        const home = Math.floor(counter / GROUP_SIZE);
        parts.set(home, [...(parts.get(home) ?? []), { session, counter }]);
      }
    }
    for (const [i, blobs] of [...parts.values()].entries())
      this.#parts.push({ name: `${file}${"abcdefgh"[i] ?? ""}`, file, blobs });
    this.#stored.push(file);
    this.#isDegraded ||= this.run.nodes().some(({ state }) => state === "off") && this.#lacksReplicas();
    emit(`File ${file} is stored: each part is on disk on a majority of its replicas.`, "yes", "copies", {
      type: "stored",
    });
  }

  async #read(client: ClusterClient): Promise<void> {
    const { emit } = this.journal;
    const stored = [...this.#stored];
    if (stored.length === 0) return emit("No file is stored yet.", "quiet");
    const call = await callAnyNode(client, { isIdempotent: true }, async ({ files }) => {
      if (files === undefined) throw new Error("Cannot read: the node has no files");
      let bytes = 0;
      for (const file of stored) {
        const { content } = await files.objects.get({ bucket: BUCKET, key: `file ${file}` });
        for await (const part of files.objects.contents.read(content, 0, FILE_BYTES)) bytes += part.length;
      }
      return bytes;
    });
    if (call.type !== "response") return emit("Some files are currently unavailable.", "no", "copies");
    const what = stored.length === 1 ? "the stored file" : `all ${stored.length} stored files`;
    emit(`A client reads ${what}, ${call.value / 1_000} kB. No data is missing.`, "yes", "home", { type: "read" });
  }
}

async function prepare(client: ClusterClient): Promise<void> {
  await callUntilSuccess(client, 1, async ({ files }) => await files?.objects.createBucket(BUCKET, { owner: "" }));
  await callUntilSuccess(client, 1, async ({ coordination }) => {
    await coordination.settings.set("replication.dead_node_timeout", `${DEAD_SECONDS}s`);
  });
}

// ── The tour ──

function tasksFor(size: number): readonly Task[] {
  const rebuild: Task = {
    text: `Leave the node down for ${DEAD_SECONDS} s of simulated time. Watch the other disks.`,
    // It may have happened during the previous task.
    isDone: (_, all) => all.findLast(({ type }) => type === "stop" || type === "rebuilt")?.type === "rebuilt",
    lesson: "The node now counts as dead. The others copied its parts from the remaining replicas.",
  };
  return [
    {
      text: "Press “Store a file” twice. Which nodes store the parts?",
      isDone: (facts) => factsOf(facts, "stored").length >= 2,
      lesson:
        size > REPLICAS
          ? "Each part has three replicas, and different parts use different nodes. A large file therefore does not fill a single disk, and reads are spread over several nodes."
          : "Each part has three replicas, so each of these nodes has every part. With more nodes, different parts use different ones.",
    },
    {
      text: "Crash a node that has blobs. Press “Store a file”. Press “Read all”. Wait for both responses.",
      isDone: (facts) =>
        (["stored", "read"] as const).every((type) => factsOf(facts, type).some(({ off }) => off.length > 0)),
      lesson: "Every part still has at least two of its three replicas, which is enough to read and to write.",
    },
    ...(size > REPLICAS ? [rebuild] : []),
    {
      text: "Restart all crashed nodes. Wait a few seconds.",
      isDone: (facts) =>
        factsOf(facts, "start").some(({ node }) => factsOf(facts, "repaired").some((fact) => fact.node === node)),
      lesson: "The node detects which replicas it is missing and repairs them automatically.",
    },
  ];
}

export const files: System = {
  id: "files",
  name: "Files",
  summary:
    "Files are split into blobs with three replicas each, spread over the nodes. File metadata is stored in the database.",
  sizes: [5, 4, 3],
  beginsAtMs: 5_000,
  speed: 500,
  hasNetwork: true,
  requests: [
    { what: "store", label: "Store a file", key: "f" },
    { what: "read", label: "Read all", key: "r" },
  ],
  tasks: tasksFor,
  open: (options) => new FilesExhibit(options),
};
