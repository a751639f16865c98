/**
 * Uploads of new objects on all nodes at the same time, as a part of `files-scenario.ts`. So the nodes guess what they
 * read (design/files.md#small-requests). Some guesses are wrong: another node has just taken the name, or has renamed
 * the folder.
 *
 * - Puts of one name, with and without conditions, are linearizable. The folder has the last one when it is renamed.
 * - The bucket counts each object once.
 */
import { assert } from "../../../src/base/assert.ts";
import { type ObjectStore, ObjectStoreError } from "../../../src/fs/objects/object-store.ts";
import { History } from "../../../src/sim/checkers/history.ts";
import { checkLinearizability } from "../../../src/sim/checkers/linearizability.ts";
import { type RegisterInput, type RegisterOutput, registerModel } from "../../../src/sim/checkers/models.ts";
import { type Client, patient, swaps } from "./file-names.ts";

const bucket = "claims";
/** Of each node in a round. A node guesses after a few puts that it would have guessed right. */
const STEPS = 12;

export class FileClaims {
  readonly #history = new History<RegisterInput, RegisterOutput>();
  /** For each name, the last value that was acknowledged. */
  readonly #seen = new Map<string, string>();
  /** The names that were put into each folder before it was renamed. */
  readonly #rounds: Set<string>[] = [];
  #values = 0;

  /** All nodes fill the folder `in/`, and then one of them renames it. That is repeated until the end of the run. */
  async run(client: Client): Promise<void> {
    await insist(client, (objects) => objects.createBucket(bucket, { owner: "" }));
    while (!client.stopping) {
      const round = this.#rounds.length;
      const names = new Set<string>();
      const fill = (_: unknown, i: number): Promise<void> => this.#fill(client, i + 1, names);
      await Promise.all(Array.from({ length: client.nodes }, fill));
      if (!this.#hasAny(names)) return; // the run has ended
      // The folder exists, so a rejection means that an earlier call has renamed it.
      await insist(client, (objects) => objects.rename(bucket, "in/", `${round}/`));
      this.#rounds.push(names);
    }
  }

  /** After `run`. Returns why it cannot tell yet. */
  async check(client: Client): Promise<string | undefined> {
    const call = await client.call(client.anyNode(), ({ objects }) => etagsIn(objects), patient);
    if (call.type !== "response") return call.type === "error" ? String(call.error) : call.type;
    if (call.value === undefined) return "a put came late";
    for (const [round, names] of this.#rounds.entries()) {
      for (const key of names) {
        const id = this.#history.begin(0, { type: "read", key });
        this.#history.end(id, { type: "read", value: call.value.get(`${round}/${key}`) });
      }
    }
    const verdict = checkLinearizability(registerModel, this.#history.operations());
    assert(verdict.type === "ok", "puts of new names are linearizable", { verdict });
    return undefined;
  }

  #hasAny(names: ReadonlySet<string>): boolean {
    return [...names].some((name) => this.#seen.has(name));
  }

  /** Continues until a put of the round was acknowledged. */
  async #fill(client: Client, node: number, names: Set<string>): Promise<void> {
    const { random } = client;
    const round = this.#rounds.length;
    for (let step = 0; !client.stopping && (step < STEPS || !this.#hasAny(names)); step++) {
      const puts = Array.from({ length: random.between(1, 3) }, (_, i) => {
        const isShared = i === 0 && step % 6 === 4;
        const [key, value] = [`${round} ${step} ${isShared ? "of all" : `${node} ${i}`}`, `v${++this.#values}`];
        names.add(key);
        const from = random.chance(0.5) ? this.#seen.get(key) : undefined;
        const input: Put = random.chance(0.3) ? { type: "write", key, value } : { type: "cas", key, from, to: value };
        return this.#put(client, node, input);
      });
      await Promise.all(puts);
      await client.sleep(1 + random.below(5));
    }
  }

  async #put(client: Client, node: number, input: Put): Promise<void> {
    const id = this.#history.begin(node, input);
    const call = await client.call(node, ({ objects }) => put(objects, input), patient);
    if (call.type === "rejected") return this.#history.rejected(id);
    if (call.type !== "response") return this.#history.unknown(id);
    this.#history.end(id, input.type === "write" ? { type: "written" } : { type: "cas", swapped: call.value });
    if (call.value) this.#seen.set(input.key, input.type === "write" ? input.value : input.to);
  }
}

type Put = Exclude<RegisterInput, { readonly type: "read" }>;

function put(objects: ObjectStore, input: Put): Promise<boolean> {
  const content = { type: "inline", byteCount: 1, bytes: Uint8Array.of(1) } as const;
  const object = { bucket, key: `in/${input.key}`, content, headers: {}, metadata: {}, tags: {} };
  if (input.type === "write") return objects.put({ ...object, etag: input.value }).then(() => true);
  const conditions = input.from === undefined ? ({ ifNoneMatch: "*" } as const) : { ifMatch: input.from };
  return swaps(objects.put({ ...object, etag: input.to, conditions }));
}

/** Repeats a change until it is done, or is rejected because it was done. */
async function insist(client: Client, change: (objects: ObjectStore) => Promise<void>): Promise<void> {
  for (;;) {
    const call = await client.call(client.anyNode(), ({ objects }) => change(objects), patient);
    if (call.type === "response") return;
    if (call.type === "error" && call.error instanceof ObjectStoreError) return;
    await client.sleep(50);
  }
}

/** By keys. Undefined: an object came while they were listed. */
async function etagsIn(objects: ObjectStore): Promise<ReadonlyMap<string, string> | undefined> {
  const counted = await objects.usage(bucket);
  const etags = new Map<string, string>();
  for (let continuation: string | undefined; ;) {
    const page = await objects.list({ bucket, limit: 1_000, ...(continuation !== undefined && { continuation }) });
    for (const { key, etag } of page.objects) etags.set(key, etag);
    if (page.next === undefined) break;
    continuation = page.next;
  }
  if ((await objects.usage(bucket)).objects !== counted.objects) return undefined;
  assert(counted.objects === etags.size, "a bucket counts each object once", { counted, listed: etags.size });
  return etags;
}
