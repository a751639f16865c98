/**
 * The object store compared with flat lists in memory (`testing/plain-objects.ts`), with random requests that also travel
 * together.
 */
// @slow
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { comparePaths } from "../namespace/name-order.ts";
import { ObjectWorld } from "../testing/object-world.ts";
import { PlainObjects, type PlainPage, type PlainVersion } from "../testing/plain-objects.ts";
import type { ObjectStoreTuning } from "./database-object-store.ts";
import { ObjectStoreError, type VersionPage } from "./object-store.ts";
import { references } from "./references.ts";

const anyKey = fc.oneof(
  { weight: 3, arbitrary: fc.constantFrom("a", "a/", "a/b", "a/b/c", "a+", "b/c", "..", "//", "c/./d") },
  {
    weight: 1,
    arbitrary: fc
      .array(fc.constantFrom("a", "b", "/", "/", "\0", "é", "\u{1f600}", "x".repeat(200)), {
        minLength: 1,
        maxLength: 4,
      })
      .map((parts) => parts.join("")),
  },
);

type Change =
  | {
      readonly type: "put";
      readonly key: string;
      readonly body: string;
      readonly condition: "absent" | "same" | "other" | undefined;
    }
  | { readonly type: "delete"; readonly key: string }
  | { readonly type: "delete version" | "tag"; readonly key: string; readonly nth: number }
  | { readonly type: "copy"; readonly key: string; readonly from: string; readonly nth: number | undefined };

interface ListStep {
  readonly type: "list";
  readonly prefix: string;
  readonly after: string;
  readonly delimiter: string;
  readonly limit: number;
}

interface UploadStep {
  readonly type: "upload";
  readonly key: string;
  /** In the order in which they are sent: later ones replace earlier ones with the same number. */
  readonly parts: readonly { readonly partNumber: number; readonly body: string }[];
  readonly isAborted: boolean;
}

type Step =
  | UploadStep
  | { readonly type: "append"; readonly key: string; readonly body: string; readonly isRepeated: boolean }
  | { readonly type: "rename"; readonly from: string; readonly to: string; readonly replace: boolean }
  | { readonly type: "changes"; readonly changes: readonly Change[] }
  | { readonly type: "versioning"; readonly to: "enabled" | "suspended" }
  | { readonly type: "quota"; readonly folder: string }
  | { readonly type: "snapshot"; readonly folder: string }
  | { readonly type: "drop snapshot" }
  | { readonly type: "trash" }
  | { readonly type: "restore"; readonly key: string; readonly replace: boolean }
  | ListStep;

const typed = <T extends string>(type: T): fc.Arbitrary<T> => fc.constant(type);
const often = <T>(usual: T, ...others: readonly T[]): fc.Arbitrary<T> =>
  fc.oneof({ weight: 8, arbitrary: fc.constant(usual) }, { weight: 2, arbitrary: fc.constantFrom(...others) });

/** Few keys, so that each gets versions. */
function stepsWith(keys: readonly string[]): fc.Arbitrary<readonly Step[]> {
  const key = fc.constantFrom(...keys);
  const text = fc.oneof(fc.constant(""), fc.constant(""), key);
  const body = fc.constantFrom("", "one", "two, which has blobs", "three with more");
  const condition = often<"absent" | "same" | "other" | undefined>(undefined, "absent", "same", "other");
  const nth = fc.nat(5);
  const change: fc.Arbitrary<Change> = fc.oneof(
    { weight: 6, arbitrary: fc.record({ type: typed("put"), key, body, condition }) },
    { weight: 2, arbitrary: fc.record({ type: typed("delete"), key }) },
    { weight: 2, arbitrary: fc.record({ type: typed("delete version"), key, nth }) },
    { weight: 1, arbitrary: fc.record({ type: typed("tag"), key, nth }) },
    {
      weight: 2,
      arbitrary: fc.record({ type: typed("copy"), key, from: key, nth: fc.option(nth, { nil: undefined }) }),
    },
  );
  const partNumber = fc.integer({ min: 1, max: 9 });
  const partBody = fc.constantFrom("five5", "longer part", "part with 18 bytes", "abc");
  const parts = fc.array(fc.record({ partNumber, body: partBody }), { minLength: 1, maxLength: 8, size: "max" });
  const folder = fc.tuple(key, fc.nat(3)).map(
    ([name, i]) =>
      `${name
        .split("/")
        .slice(0, i + 1)
        .join("/")}/`,
  );
  const renamed = fc.oneof(fc.record({ from: key, to: key }), fc.record({ from: folder, to: folder }));
  const changes = fc.array(change, { minLength: 1, maxLength: 6, size: "max" });
  const to = fc.constantFrom("enabled" as const, "suspended" as const);
  const delimiter = fc.constantFrom("", "/", "/", "b");
  const limit = fc.integer({ min: 1, max: 4 });
  const step: fc.Arbitrary<Step> = fc.oneof(
    { weight: 5, arbitrary: fc.record({ type: typed("changes"), changes }) },
    { weight: 1, arbitrary: fc.record({ type: typed("versioning"), to }) },
    { weight: 1, arbitrary: fc.record({ type: typed("quota"), folder }) },
    { weight: 2, arbitrary: fc.record({ type: typed("snapshot"), folder: often("", "a/", "a/b/") }) },
    { weight: 1, arbitrary: fc.record({ type: typed("drop snapshot") }) },
    { weight: 1, arbitrary: fc.record({ type: typed("trash") }) },
    { weight: 1, arbitrary: fc.record({ type: typed("restore"), key, replace: fc.boolean() }) },
    { weight: 1, arbitrary: fc.record({ type: typed("upload"), key, parts, isAborted: often(false, true) }) },
    { weight: 2, arbitrary: fc.record({ type: typed("append"), key, body, isRepeated: fc.boolean() }) },
    {
      weight: 1,
      arbitrary: fc
        .tuple(renamed, fc.boolean())
        .map(([names, replace]) => ({ type: "rename" as const, ...names, replace })),
    },
    { weight: 2, arbitrary: fc.record({ type: typed("list"), prefix: text, after: text, delimiter, limit }) },
  );
  return fc.array(step, { minLength: 10, maxLength: 30, size: "max" });
}

const run = fc.array(anyKey, { minLength: 1, maxLength: 5, size: "max" }).chain(stepsWith);

const size = fc.constantFrom(1, 2, 3, 6);
const anySizes = fc.record({
  batchMax: size,
  extentsMax: size,
  rowExtents: size,
  stepRows: size,
  joinMin: fc.constantFrom(2, 3, 6),
});

const outcomeOf = async <R>(work: Promise<R>): Promise<R | string> =>
  await work.catch((error: unknown) => {
    if (error instanceof ObjectStoreError) return error.reason;
    throw error;
  });

class Pair {
  readonly world: ObjectWorld;
  readonly plain = new PlainObjects();
  #tokens = 0;
  /** Folders that have one. */
  #quotas = new Set<string>();
  /** By the path below which they are read: the files of the folder as they were. */
  readonly #snapshots = new Map<string, ReadonlyMap<string, PlainVersion>>();
  #snapshotCount = 0;
  #hasTrash = false;
  /** What was deleted, the last one first. */
  readonly #trash = new Map<string, readonly PlainVersion[]>();

  constructor(sizes: ObjectStoreTuning) {
    this.world = new ObjectWorld({ tuning: { ...sizes, blobBytes: 4, partBytesMin: 5 } });
  }

  async run(one: Step): Promise<void> {
    if (one.type === "changes") {
      // All at the same time: they travel together, and have the effect of one after the other.
      const checks = one.changes.map((each) => this.begin(each));
      await this.world.until(Promise.all(checks.map(({ done }) => done)));
      for (const { check } of checks) await check();
    } else if (one.type === "versioning") {
      const versioning = one.to;
      await this.world.until(this.world.store.changeBucket("photos", (settings) => ({ ...settings, versioning })));
      this.plain.versioning = versioning;
    } else if (one.type === "quota") {
      const limits = { objects: 1_000 }; // never reached: this is about what is counted
      await this.world.until(this.world.store.changeFolderQuota("photos", one.folder, () => limits));
      this.#quotas.add(one.folder);
    } else if (one.type === "list") {
      await this.list(one);
    } else if (one.type === "upload") {
      await this.#upload(one);
    } else if (one.type === "append") {
      await this.#append(one);
    } else if (one.type === "snapshot") {
      await this.#snapshot(one.folder);
    } else if (one.type === "drop snapshot") {
      const [path] = this.#snapshots.keys();
      if (path !== undefined) await this.#dropSnapshot(path);
    } else if (one.type === "trash") {
      this.#hasTrash = !this.#hasTrash;
      const { trashDays: _, ...settings } = (await this.world.until(this.world.store.bucket("photos"))).settings;
      const changed = { ...settings, ...(this.#hasTrash && { trashDays: 1 }) };
      await this.world.until(this.world.store.changeBucket("photos", () => changed));
    } else if (one.type === "restore") {
      await this.#restore(one);
    } else {
      await this.#rename(one);
    }
  }

  async #snapshot(folder: string): Promise<void> {
    const { plain } = this;
    const name = `s${++this.#snapshotCount}`;
    const made = await this.world.until(
      outcomeOf(this.world.store.snapshots.create("photos", folder, name).then(() => undefined)),
    );
    const isThere = folder === "" || [...plain.objects.keys()].some((key) => key.startsWith(folder));
    expect(made).toBe(isThere ? undefined : "no-such-object");
    if (!isThere) return;
    const files = plain.keys().flatMap((key) => {
      const newest = plain.newest(key);
      return key.startsWith(folder) && newest !== undefined ? [[key.slice(folder.length), newest] as const] : [];
    });
    this.#snapshots.set(`${folder}.snapshot/${name}/`, new Map(files));
  }

  async #dropSnapshot(path: string): Promise<void> {
    const [folder = "", name = ""] = path.slice(0, -1).split(".snapshot/");
    await this.world.until(this.world.store.snapshots.remove("photos", folder, name));
    this.#snapshots.delete(path);
  }

  async dropSnapshots(): Promise<void> {
    for (const path of this.#snapshots.keys()) await this.#dropSnapshot(path);
  }

  /** fs-snapshot/immutable. */
  async compareSnapshots(): Promise<void> {
    const { store } = this.world;
    for (const [path, files] of this.#snapshots) {
      const keys: string[] = [];
      for (let continuation: string | undefined; ;) {
        const where = { prefix: path, limit: 2, ...(continuation !== undefined && { continuation }) };
        const page = await this.world.until(store.list({ bucket: "photos", ...where }));
        keys.push(...page.objects.map(({ key }) => key.slice(path.length)));
        if (page.next === undefined) break;
        continuation = page.next;
      }
      expect(keys, path).toEqual([...files.keys()]);
      for (const [key, { body, tags }] of files) {
        const found = await this.world.until(store.get(this.world.nameOf(path + key)));
        expect([this.world.textOf(found), found.info.tags], path + key).toEqual([body, tags]);
      }
      expect(await this.world.until(outcomeOf(this.world.put(`${path}new`, "one")))).toBe("read-only");
    }
  }

  async #restore({ key, replace }: Extract<Step, { type: "restore" }>): Promise<void> {
    const [last, ...others] = this.#trash.get(key) ?? [];
    const there = this.plain.newest(key);
    const restored = this.world.store.trash.restore(this.world.nameOf(key), { replace }).then(() => undefined);
    const result = await this.world.until(outcomeOf(restored));
    if (last === undefined) return expect(result).toBe("no-such-object");
    if (there !== undefined && !replace) return expect(result).toBe("precondition-failed");
    expect(result).toBeUndefined();
    const isTrashed = there !== undefined && this.#hasTrash && this.plain.versioning === "never";
    this.#trash.set(key, isTrashed ? [there, ...others] : others);
    this.plain.put(key, { ...last, id: await this.#newestId(key) });
  }

  /** The id of the newest version, where the store does not tell it. */
  async #newestId(key: string): Promise<string | null> {
    const { versions } = await this.world.until(
      this.world.store.listVersions({ bucket: "photos", prefix: key, limit: 1 }),
    );
    expect(versions[0]).toMatchObject({ key, isLatest: true });
    return versions[0]?.versionId ?? null;
  }

  async #upload({ key, parts, isAborted }: UploadStep): Promise<void> {
    const { store } = this.world;
    const until = <R>(work: Promise<R>): Promise<R> => this.world.until(work);
    const attributes = { headers: {}, metadata: {}, tags: { by: "parts" } };
    const uploadId = await until(store.startUpload({ bucket: "photos", key }, { ...attributes, owner: "ada" }));
    const upload = { bucket: "photos", key, uploadId };
    const sent = new Map<number, string>();
    for (const { partNumber, body } of parts) {
      const content = this.world.contents.store(utf8(body), body.length % 2 === 0);
      await until(store.putPart(upload, { partNumber, content, etag: `etag-${body}` }));
      sent.set(partNumber, body);
    }
    const numbers = [...sent.keys()].sort((a, b) => a - b);
    const listed = await until(store.listParts(upload, { limit: 100 }));
    expect(listed.parts.map((part) => part.partNumber)).toEqual(numbers);
    expect((await until(store.listUploads({ bucket: "photos", limit: 9 }))).uploads).toMatchObject([{ key, uploadId }]);
    if (isAborted) await until(store.abortUpload(upload));
    else {
      const chosen = numbers.filter((number, i) => i % 3 !== 2 || number === numbers.at(-1));
      const bodies = chosen.map((partNumber) => sent.get(partNumber) ?? "");
      const named = chosen.map((partNumber, i) => ({ partNumber, etag: `etag-${bodies[i] ?? ""}` }));
      const complete = () => until(outcomeOf(store.completeUpload(upload, named)));
      const result = await complete();
      if (bodies.slice(0, -1).some((body) => body.length < 5)) {
        expect(result).toBe("part-too-small");
        await until(store.abortUpload(upload));
      } else {
        expect(await complete()).toEqual(result);
        const id = await this.#newestId(key);
        this.plain.put(key, { id, isMarker: false, body: bodies.join(""), tags: { by: "parts" } });
      }
    }
    await expect(until(store.listParts(upload, { limit: 1 }))).rejects.toMatchObject({ reason: "no-such-upload" });
    expect((await until(store.listUploads({ bucket: "photos", limit: 9 }))).uploads).toEqual([]);
  }

  async #append({ key, body, isRepeated }: Extract<Step, { type: "append" }>): Promise<void> {
    const { store, contents } = this.world;
    const token = `token ${++this.#tokens}`;
    const append = () => this.world.until(store.append(this.world.nameOf(key), contents.store(utf8(body)), { token }));
    const old = this.plain.newest(key);
    const result = await append();
    expect(result.offset).toBe(old?.body.length ?? 0);
    if (isRepeated) expect(await append()).toEqual(result);
    const id = await this.#newestId(key);
    if (old === undefined) this.plain.put(key, { id, isMarker: false, body, tags: {}, isAppended: true });
    else {
      expect(id === null || id !== old.id, "append/new-version").toBe(true);
      this.plain.put(key, { ...old, id, body: old.body + body, isAppended: true });
    }
  }

  async #rename({ from, to, replace }: Extract<Step, { type: "rename" }>): Promise<void> {
    const { plain } = this;
    const result = await this.world.until(
      this.world.store.rename("photos", from, to, { replace }).catch((error: AlthingError) => error),
    );
    if (from.endsWith("/") || to.endsWith("/")) {
      const moved = [...plain.objects].filter(([key]) => key.startsWith(from));
      const isTaken = [...plain.objects.keys()].some((key) => key.startsWith(to));
      const isInvalid = !from.endsWith("/") || !to.endsWith("/") || (from !== to && to.startsWith(from));
      const hasQuota = [...this.#quotas].some((folder) => folder.startsWith(to));
      const isRefused = isInvalid || moved.length === 0 || ((isTaken || hasQuota) && from !== to);
      expect(result instanceof AlthingError, JSON.stringify([from, to, [...plain.objects.keys()]])).toBe(isRefused);
      if (isRefused) return;
      for (const [key] of moved) plain.objects.delete(key);
      for (const [key, versions] of moved) plain.objects.set(to + key.slice(from.length), versions);
      const renamed = (name: string): string => (name.startsWith(from) ? to + name.slice(from.length) : name);
      this.#quotas = new Set([...this.#quotas].map(renamed));
      return;
    }
    const object = plain.newest(from);
    const isRefused = object === undefined || (from !== to && plain.newest(to) !== undefined && !replace);
    expect(result instanceof AlthingError).toBe(isRefused);
    if (isRefused || from === to) return;
    if (plain.versioning === "never") plain.remove(from, null);
    else {
      plain.put(from, { id: await this.#newestId(from), isMarker: true, body: "", tags: {} });
    }
    plain.put(to, { ...object, id: await this.#newestId(to) });
  }

  begin(one: Change): { readonly done: Promise<unknown>; readonly check: () => Promise<void> } {
    const { world, plain } = this;
    const { store } = world;
    const name = world.nameOf(one.key);
    if (one.type === "put") {
      const { body, condition } = one;
      const conditions =
        condition === "absent"
          ? { ifNoneMatch: "*" as const }
          : { ifMatch: condition === "same" ? "etag-one" : "none" };
      const done = outcomeOf(world.put(one.key, body, condition === undefined ? {} : { conditions }));
      return {
        done,
        check: async () => {
          const newest = plain.newest(one.key);
          const result = await done;
          const rejection = rejectionOf(condition, newest);
          if (rejection !== undefined) return expect(result).toBe(rejection);
          expect(result).toMatchObject({ etag: `etag-${body}` });
          if (typeof result === "string") return;
          const { versionId } = result;
          expect(versionId).toEqual(
            { never: undefined, suspended: null, enabled: expect.any(String) }[plain.versioning],
          );
          plain.put(one.key, { id: versionId ?? null, isMarker: false, body, tags: {} });
        },
      };
    }
    if (one.type === "copy") return this.#copy(one);
    // A version is chosen before the changes run, as a client would.
    const versions = plain.objects.get(one.key) ?? [];
    const versionId = "nth" in one ? (versions[one.nth % Math.max(1, versions.length)]?.id ?? null) : undefined;
    if (one.type === "tag") {
      const done = outcomeOf(store.setAttributes(name, { tags: { seen: "yes" } }, { versionId: versionId ?? null }));
      return {
        done,
        check: async () => {
          const version = plain.version(one.key, versionId ?? null);
          const result = await done;
          if (version === undefined) return expect(result).toBe("no-such-version");
          if (version.isMarker) return expect(result).toBe("is-delete-marker");
          const all = plain.objects.get(one.key) ?? [];
          all[all.indexOf(version)] = { ...version, tags: { seen: "yes" } };
        },
      };
    }
    const done = outcomeOf(store.delete(name, versionId === undefined ? {} : { versionId }));
    return {
      done,
      check: async () => {
        const result = await done;
        if (typeof result === "string") throw new Error(`a delete was rejected: ${result}`);
        const isTrashed = this.#hasTrash && plain.versioning === "never";
        if (versionId !== undefined && !(versionId === null && isTrashed)) {
          expect(result.isDeleteMarker).toBe(plain.version(one.key, versionId)?.isMarker ?? false);
          plain.remove(one.key, versionId);
        } else if (plain.versioning === "never") {
          expect(result).toEqual({ versionId: undefined, isDeleteMarker: false });
          const old = plain.newest(one.key);
          if (this.#hasTrash && old !== undefined) {
            this.#trash.set(one.key, [old, ...(this.#trash.get(one.key) ?? [])]);
          }
          plain.remove(one.key, null);
        } else {
          expect(result.isDeleteMarker).toBe(true);
          plain.put(one.key, { id: result.versionId ?? null, isMarker: true, body: "", tags: {} });
        }
      },
    };
  }

  #copy({ key, from, nth }: Extract<Change, { type: "copy" }>): ReturnType<Pair["begin"]> {
    const { world, plain } = this;
    const versions = plain.objects.get(from) ?? [];
    const versionId = nth === undefined ? undefined : (versions[nth % Math.max(1, versions.length)]?.id ?? null);
    const source = { ...world.nameOf(from), ...(versionId !== undefined && { versionId }) };
    const done = outcomeOf(world.store.copy(source, world.nameOf(key), {}));
    return {
      done,
      check: async () => {
        const result = await done;
        const found = versionId === undefined ? plain.objects.get(from)?.[0] : plain.version(from, versionId);
        if (found === undefined)
          return expect(result).toBe(versionId === undefined ? "no-such-object" : "no-such-version");
        if (found.isMarker) return expect(result).toBe("is-delete-marker");
        if (typeof result === "string") throw new Error(`a copy was rejected: ${result}`);
        plain.put(key, { ...found, id: result.versionId ?? null });
      },
    };
  }

  /** Page by page. */
  async list({ prefix, after, delimiter, limit }: ListStep): Promise<void> {
    const items: string[] = [];
    const prefixes: string[] = [];
    let continuation: string | undefined;
    do {
      const where = continuation === undefined ? { after } : { continuation };
      const request = { bucket: "photos", prefix, delimiter, limit, ...where };
      const page = await this.world.until(this.world.store.list(request));
      expect(page.objects.length + page.prefixes.length).toBeLessThanOrEqual(limit);
      items.push(...page.objects.map((object) => object.key));
      prefixes.push(...page.prefixes);
      continuation = page.next;
    } while (continuation !== undefined);
    expect({ items, prefixes }).toEqual(this.plain.list({ prefix, delimiter, after }));
    expect(await this.#versions({ prefix, delimiter, limit })).toEqual(this.plain.listVersions({ prefix, delimiter }));
  }

  async #versions(request: {
    readonly prefix: string;
    readonly delimiter: string;
    readonly limit: number;
  }): Promise<PlainPage<readonly [string, string | null]>> {
    const items: (readonly [string, string | null])[] = [];
    const prefixes: string[] = [];
    let from: VersionPage["next"];
    do {
      const page = await this.world.until(
        this.world.store.listVersions({ bucket: "photos", ...request, ...(from !== undefined && { from }) }),
      );
      for (const version of page.versions) {
        expect(version.isLatest).toBe(this.plain.objects.get(version.key)?.[0]?.id === version.versionId);
        items.push([version.key, version.versionId]);
      }
      prefixes.push(...page.prefixes);
      from = page.next;
    } while (from !== undefined);
    return { items, prefixes };
  }

  /** Every version is there and whole, and nothing else is. */
  async compareAll(): Promise<void> {
    const { world, plain } = this;
    for (const [name, versions] of plain.objects) {
      for (const { id, isMarker, body, tags } of versions) {
        const found = await outcomeOf(world.until(world.store.get(world.nameOf(name), { versionId: id })));
        if (isMarker || typeof found === "string") expect([isMarker, found]).toEqual([true, "is-delete-marker"]);
        else expect([world.textOf(found), found.info.tags, found.info.byteCount]).toEqual([body, tags, body.length]);
      }
    }
    await this.list({ type: "list", prefix: "", after: "", delimiter: "", limit: 100 });
    const trash = await world.until(world.store.trash.list("photos", { limit: 1_000 }));
    expect(trash.objects.map(({ key, byteCount }) => [key, byteCount])).toEqual(
      [...this.#trash.keys()]
        .sort(comparePaths)
        .flatMap((key) => (this.#trash.get(key) ?? []).map(({ body }) => [key, body.length])),
    );
    if (this.#snapshots.size === 0) {
      const { bytes, objects } = plain.usage();
      const trashed = trash.objects.reduce((sum, { byteCount }) => sum + byteCount, 0);
      const total = { bytes: bytes + trashed, objects: objects + trash.objects.length };
      expect(await world.until(world.store.usage("photos"))).toEqual(total);
    }
    for (const folder of new Set(["a/", ...this.#quotas])) {
      expect(await world.until(world.store.usage("photos", folder)), folder).toEqual(plain.usage(folder));
    }
    const quotas = await world.until(world.store.folderQuotas("photos", "", 100));
    expect(new Set(quotas.map(({ folder }) => folder))).toEqual(this.#quotas);
  }

  /** blob-audit/complete-scan: the rows name all blobs that are needed, and no others are left. */
  async audit(): Promise<void> {
    const { contents, cluster } = this.world;
    await cluster.pass(5_000); // garbage is removed in the background
    const named = new Set<string>();
    for (const page of await cluster.collect(references(cluster.db, cluster.link.clock))) {
      for (const extent of page) for (const name of contents.namesOf(extent)) named.add(name);
    }
    expect(new Set(contents.blobs.keys())).toEqual(named);
    expect([...contents.unsettled]).toEqual([]);
  }
}

function rejectionOf(condition: string | undefined, newest: PlainVersion | undefined): string | undefined {
  if (condition === undefined) return undefined;
  if (condition === "absent") return newest === undefined ? undefined : "precondition-failed";
  if (newest === undefined) return "no-such-object";
  return condition === "same" && newest.body === "one" && newest.isAppended !== true
    ? undefined
    : "precondition-failed";
}

test("objects, versions and lists are those of flat lists, after any requests", async () => {
  await fc.assert(
    fc.property(run, anySizes, async (steps, sizes) => {
      const pair = new Pair(sizes);
      await pair.world.bucket();
      for (const one of steps) await pair.run(one);
      await pair.compareSnapshots();
      await pair.audit();
      await pair.compareAll();
      await pair.compareSnapshots();
      await pair.dropSnapshots();
      await pair.world.cluster.pass(1_000);
      await pair.audit();
      await pair.compareAll();
    }),
    { numRuns: process.env["ALTHING_LONG"] === "1" ? 500 : 25, seed: 11, endOnFailure: true },
  );
});
