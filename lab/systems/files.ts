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
import type { Cell, Exhibit, LogEvent, NodeView, PacketView, RunOptions, System, Table, Task } from "./system.ts";

const BUCKET = "files";
const BLOB_BYTES = 5_000;
/** The number of consecutive blobs that share a slot (`fs/contents/content-store.ts`). */
const GROUP_SIZE = 8;
const FILE_BYTES = 3 * GROUP_SIZE * BLOB_BYTES;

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
  /** The last known state of each node, shown while it is down. */
  readonly #rows = new Map<number, readonly Cell[]>();
  #files = 0;

  constructor(options: RunOptions) {
    this.#cluster = new Cluster(options, {
      tuning: () => ({
        controller: { mergeBytes: 0 },
        files: { blobBytes: BLOB_BYTES, upkeep: { checkMs: 1_000, absentMs: 600_000, restShare: 1 } },
      }),
      packet: (frame) => this.packet(frame),
      prepare: (client) =>
        callUntilSuccess(client, 1, async ({ files }) => await files?.objects.createBucket(BUCKET, { owner: "" })),
      request: (client, what) => (what === "store" ? this.#store(client) : this.#read(client)),
      observe: (node, event) => this.#observed(node, event),
    });
  }

  get run(): Cluster["run"] {
    return this.#cluster.run;
  }

  get log(): readonly LogEvent[] {
    return this.#cluster.log;
  }

  nodeViews(): readonly NodeView[] {
    return this.run.nodes().map(({ node, state, instance }) => {
      const name = `n${node}`;
      if (instance === undefined || state !== "running") {
        const shown = state === "running" ? "starting" : state;
        return { node, name, state: shown, role: shown === "off" ? "down" : shown, fact: "", timer: undefined };
      }
      const store = this.#stores.get(instance.node);
      const held = this.#parts.flatMap(({ blobs }) => blobs).filter((id) => store?.isIntact(id) === true).length;
      return { node, name, state: "follower", role: "", fact: `${held} blobs`, timer: undefined };
    });
  }

  packet(frame: Uint8Array): PacketView | undefined {
    const request = ({ type }: TabletRequest): PacketView | undefined =>
      type === "one-phase-commit" ? ROW : undefined;
    return clusterPacket(frame, { request, answer: () => undefined, blobs: BLOB });
  }

  tables(): readonly Table[] {
    const rows = this.run.nodes().map(({ node, instance }) => {
      if (instance !== undefined) this.#rows.set(node, this.#cellsOf(instance.node));
      return { head: `n${node}`, isOff: instance === undefined, cells: this.#rows.get(node) ?? [] };
    });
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
    if (this.log.at(-1)?.text !== text) this.#cluster.emit(text, "ask", "copies");
  }

  async #store(client: ClusterClient): Promise<void> {
    const { emit } = this.#cluster;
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
    emit(`File ${file} is stored: each part is on disk on a majority of its replicas.`, "yes", "copies");
  }

  async #read(client: ClusterClient): Promise<void> {
    const { emit } = this.#cluster;
    const call = await callAnyNode(client, { isIdempotent: true }, async ({ files }) => {
      let bytes = 0;
      for (let file = 1; files !== undefined && file <= this.#files; file++) {
        const { content } = await files.objects.get({ bucket: BUCKET, key: `file ${file}` });
        for await (const part of files.objects.contents.read(content, 0, FILE_BYTES)) bytes += part.length;
      }
      return bytes;
    });
    if (call.type === "response")
      emit(`A client reads all ${this.#files} files, ${call.value / 1_000} kB. No data is missing.`, "yes", "home");
    else emit("Some files are currently unavailable.", "no", "copies");
  }
}

// ── The tour ──

const logged = ({ log }: Exhibit, pattern: RegExp): boolean => log.some(({ text }) => pattern.test(text));

const tasks: readonly Task[] = [
  {
    text: "Press “Store a file” twice. Which nodes store the parts?",
    isDone: (exhibit) => logged(exhibit, /^File 2 is stored/),
    lesson:
      "Each part has three replicas, and different parts use different nodes. A large file therefore does not fill a single disk, and reads are spread over several nodes.",
  },
  {
    text: "Crash a node, store another file, and press “Read all”.",
    isDone: (exhibit) => logged(exhibit, /^You crashed/) && logged(exhibit, /No data is missing/),
    lesson: "Every part still has at least two of its three replicas, and new parts are written to the live nodes.",
  },
  {
    text: "Restart the node and wait a few seconds.",
    isDone: (exhibit) =>
      logged(exhibit, /fetches its missing replicas/) && exhibit.run.nodes().every(({ state }) => state === "running"),
    lesson: "The node detects which replicas it is missing and repairs them automatically.",
  },
];

export const files: System = {
  id: "files",
  name: "Files",
  summary:
    "Files are split into blobs with three replicas each, spread over the nodes. File metadata is stored in the database.",
  sizes: [5, 4, 3],
  beginsAtMs: 5_000,
  speed: 200,
  hasNetwork: true,
  requests: [
    { what: "store", label: "Store a file", key: "f" },
    { what: "read", label: "Read all", key: "r" },
  ],
  tasks: () => tasks,
  open: (options) => new FilesExhibit(options),
};
