/**
 * Clients that meet at the same names, as a part of `files-scenario.ts`.
 *
 * - Puts, conditional puts and reads of one object are linearizable.
 * - So are the renames of a folder, whose name is the value of a register. Every listing finds the folder once, with
 *   all its files.
 * - An appended record is in its file at most once and in one piece, although calls are repeated. If it was
 *   acknowledged, it is at the offset that was announced.
 */
import { assert } from "../../../src/base/assert.ts";
import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { hasCode } from "../../../src/base/errors.ts";
import type { Content } from "../../../src/fs/contents/content-store.ts";
import { type ObjectStore, ObjectStoreError, type WriteConditions } from "../../../src/fs/objects/object-store.ts";
import { History } from "../../../src/sim/checkers/history.ts";
import { checkLinearizability } from "../../../src/sim/checkers/linearizability.ts";
import { type RegisterInput, type RegisterOutput, registerModel } from "../../../src/sim/checkers/models.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import type { SimNode } from "../../../src/sim/sim-cluster.ts";

export type Client = SimClient<SimNode & { readonly objects: ObjectStore }>;

const bucket = "names";
const FILES = ["a", "tié/b"];
const FIRST = "v0";
export const patient: { readonly timeoutMs: number } = { timeoutMs: 20_000 };

export class FileNames {
  readonly #history = new History<RegisterInput, RegisterOutput>();
  /** What was last seen in each register. */
  readonly #seen = new Map<string, string | undefined>([["folder", FIRST]]);
  /** The offsets of records. Undefined: there was no response. */
  readonly #records = new Map<string, number | undefined>();
  #isReady = false;
  #values = 0;

  /** The calls that were handled. */
  get answered(): number {
    return this.#history.operations().filter(({ output }) => output !== undefined).length;
  }

  get appended(): number {
    return [...this.#records.values()].filter((offset) => offset !== undefined).length;
  }

  get renamed(): number {
    const ofFolder = this.#history.operations().filter(({ input }) => input.key === "folder");
    return ofFolder.filter(({ output }) => output?.type === "cas" && output.swapped).length;
  }

  /** One client's share, until `untilMs` or the end of the run. */
  async run(client: Client, untilMs: number): Promise<void> {
    if (client.number === 1) await this.#prepare(client);
    while (!client.stopping && client.nowMs < untilMs) {
      await client.sleep(1 + client.random.below(150));
      if (!this.#isReady) continue;
      const key = client.random.pick(["object", "folder", "log"]);
      const value = `v${++this.#values}`;
      const choice = client.random.unit();
      if (key === "log") await this.#append(client, `<${value}${".".repeat(client.random.below(6_000))}>`);
      else if (choice < 0.5) await this.#call(client, { type: "read", key });
      else if (key === "object" && choice < 0.75) await this.#call(client, { type: "write", key, value });
      else await this.#call(client, { type: "cas", key, from: this.#seen.get(key), to: value });
    }
  }

  /** After all clients have ended. Returns why it cannot tell yet. */
  async check(client: Client): Promise<string | undefined> {
    if (!this.#isReady) return undefined;
    for (const key of ["object", "folder"]) {
      if (!(await this.#call(client, { type: "read", key }))) return `no answer about the ${key}`;
    }
    const log = await client.call(client.anyNode(), ({ objects }) => readLog(objects), patient);
    if (log.type !== "response") return log.type === "error" ? String(log.error) : log.type;
    const found = log.value.match(/<[^<>]*>/g) ?? [];
    const isWhole = found.join("") === log.value && found.every((record) => this.#records.has(record));
    assert(isWhole && new Set(found).size === found.length, "a file has whole records, and each of them once");
    for (const [record, offset] of this.#records) {
      assert(offset === undefined || log.value.startsWith(record, offset), "a record is at its offset", { offset });
    }
    const verdict = checkLinearizability(registerModel, this.#history.operations());
    assert(verdict.type === "ok", "names are linearizable", { verdict });
    return undefined;
  }

  /** A put without a response may come late. So the folder is filled under another name, and such a put is not seen. */
  async #prepare(client: Client): Promise<void> {
    const fill = async (objects: ObjectStore): Promise<void> => {
      await objects.createBucket(bucket, { owner: "" }).catch((error: unknown) => {
        if (!hasCode(error, "ALREADY_EXISTS")) throw error;
      });
      for (const file of FILES) await put(objects, `new/${file}`, "");
    };
    const move = (objects: ObjectStore): Promise<unknown> => swaps(objects.rename(bucket, "new/", `at/${FIRST}/`));
    for (const step of [fill, move]) {
      for (;;) {
        if (client.stopping) return;
        if ((await client.call(client.anyNode(), ({ objects }) => step(objects), patient)).type === "response") break;
        await client.sleep(50);
      }
    }
    this.#history.end(this.#history.begin(client.number, { type: "write", key: "folder", value: FIRST }), {
      type: "written",
    });
    this.#isReady = true;
  }

  /** Returns whether it was handled. */
  async #call(client: Client, input: RegisterInput): Promise<boolean> {
    const id = this.#history.begin(client.number, input);
    const call = await client.call(client.anyNode(), ({ objects }) => perform(objects, input), patient);
    if (call.type !== "response") {
      if (call.type === "rejected" || input.type === "read") this.#history.rejected(id);
      else this.#history.unknown(id);
      return false;
    }
    const output = call.value;
    this.#history.end(id, output);
    if (output.type === "read") this.#seen.set(input.key, output.value);
    else if (input.type === "cas" && output.type === "cas" && output.swapped) this.#seen.set(input.key, input.to);
    return true;
  }

  async #append(client: Client, record: string): Promise<void> {
    const append = async (objects: ObjectStore): Promise<number> => {
      const token = record.slice(0, 20);
      return (await objects.append({ bucket, key: "log" }, await contentOf(objects, record), { token })).offset;
    };
    this.#records.set(record, undefined);
    for (let attempt = 0; attempt < 3 && !client.stopping; attempt++) {
      const call = await client.call(client.anyNode(), ({ objects }) => append(objects), patient);
      if (call.type !== "response") continue;
      this.#records.set(record, call.value);
      return;
    }
  }
}

async function perform(objects: ObjectStore, input: RegisterInput): Promise<RegisterOutput> {
  const { key } = input;
  switch (input.type) {
    case "read":
      return { type: "read", value: key === "folder" ? await nameOfFolder(objects) : await etagOf(objects, key) };
    case "write":
      await put(objects, key, input.value);
      return { type: "written" };
    case "cas": {
      const { from, to } = input;
      const change =
        key === "folder"
          ? objects.rename(bucket, `at/${from}/`, `at/${to}/`)
          : put(objects, key, to, from === undefined ? { ifNoneMatch: "*" } : { ifMatch: from });
      return { type: "cas", swapped: await swaps(change) };
    }
  }
}

export async function swaps(change: Promise<unknown>): Promise<boolean> {
  try {
    await change;
    return true;
  } catch (error) {
    if (error instanceof ObjectStoreError && ["precondition-failed", "no-such-object"].includes(error.reason))
      return false;
    throw error;
  }
}

async function nameOfFolder(objects: ObjectStore): Promise<string> {
  const keys = (await objects.list({ bucket, prefix: "at/", limit: 10 })).objects.map(({ key }) => key);
  const name = keys[0]?.split("/")[1] ?? "";
  assert(keys.join() === FILES.map((file) => `at/${name}/${file}`).join(), "a folder moves as a whole", { keys });
  return name;
}

function undefinedIfMissing(error: unknown): undefined {
  if (error instanceof ObjectStoreError && error.reason === "no-such-object") return undefined;
  throw error;
}

const etagOf = async (objects: ObjectStore, key: string): Promise<string | undefined> =>
  (await objects.get({ bucket, key }).catch(undefinedIfMissing))?.info.etag;

async function put(objects: ObjectStore, key: string, etag: string, conditions: WriteConditions = {}): Promise<void> {
  const content = await contentOf(objects, etag);
  await objects.put({ bucket, key, content, etag, conditions, headers: {}, metadata: {}, tags: {} });
}

async function contentOf({ contents }: ObjectStore, text: string): Promise<Content> {
  const writer = contents.write();
  try {
    await writer.write(utf8(text));
    return await writer.finish();
  } catch (error) {
    writer.abandon();
    throw error;
  }
}

async function readLog(objects: ObjectStore): Promise<string> {
  const log = await objects.get({ bucket, key: "log" }).catch(undefinedIfMissing);
  if (log === undefined) return "";
  let text = "";
  for await (const part of objects.contents.read(log.content, 0, log.info.byteCount)) text += fromUtf8(part);
  return text;
}
