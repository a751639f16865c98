/** POSIX calls by path on an `InodeStore`, for tests. */
import { concatBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import {
  type EntryRef,
  type Found,
  type InodeAttributes,
  type InodeCalls,
  type InodeRef,
  type InodeWrite,
  refOf,
} from "../inodes/inode-service.ts";
import type { InodeOptions, InodeStore, StoreCallName } from "../inodes/inode-store.ts";

type Own<Name extends StoreCallName> = Omit<InodeCalls[Name]["request"], "bucket" | "session" | "slot" | "sequence">;

/** The errno of a failure, or its code. `ok` after a success. */
export const outcomeOf = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    () => "ok",
    (error: unknown) => {
      if (!(error instanceof AlthingError)) throw error;
      return error.details["errno"] ?? error.code;
    },
  );

export class InodePaths {
  options: InodeOptions = {};
  readonly #store: Pick<InodeStore, "call" | "write" | "read">;
  readonly #base: { readonly bucket: string; readonly session: string; readonly slot: 0; readonly sequence: 1 };

  constructor(store: Pick<InodeStore, "call" | "write" | "read">, bucket: string, session = "s1") {
    this.#store = store;
    this.#base = { bucket, session, slot: 0, sequence: 1 };
  }

  call<Name extends StoreCallName>(name: Name, request: Own<Name>): Promise<InodeCalls[Name]["response"]> {
    return this.#store.call(name, { ...this.#base, ...request } as InodeCalls[Name]["request"], this.options);
  }

  async ref(file: string | InodeRef): Promise<InodeRef> {
    return typeof file === "string" ? refOf(await this.call("resolve", { path: file })) : file;
  }

  async entry(path: string): Promise<EntryRef> {
    const slash = path.lastIndexOf("/");
    return { parent: await this.ref(path.slice(0, Math.max(0, slash))), name: path.slice(slash + 1) };
  }

  async stat(file: string | InodeRef): Promise<InodeAttributes> {
    return (await this.call("getattr", { file: await this.ref(file) })).attributes;
  }

  async create(path: string, more: Partial<Own<"create">> = {}): Promise<InodeRef> {
    const request = { ...(await this.entry(path)), type: "file", ...more } as const;
    return refOf(await this.call("create", request), request.parent);
  }

  mkdir(path: string): Promise<InodeRef> {
    return this.create(path, { type: "directory" });
  }

  async write(file: string | InodeRef, ...ranges: readonly (readonly [number | "end", string])[]): Promise<Found> {
    const request: InodeWrite = {
      ...this.#base,
      file: await this.ref(file),
      ranges: ranges.map(([offset, text]) => ({ offset, byteCount: utf8(text).length })),
    };
    return await this.#store.write(request, utf8(ranges.map(([, text]) => text).join("")), this.options);
  }

  async read(file: string | InodeRef, from = 0, to = 2 ** 30): Promise<string> {
    const { bytes } = await this.#store.read({ ...this.#base, file: await this.ref(file), from, to }, this.options);
    const parts: Uint8Array[] = [];
    for await (const part of bytes) parts.push(part);
    return fromUtf8(concatBytes(parts));
  }

  async truncate(file: string | InodeRef, size: number): Promise<Found> {
    return await this.call("setattr", { file: await this.ref(file), size });
  }

  async link(from: string, to: string): Promise<Found> {
    return await this.call("link", { file: await this.ref(from), ...(await this.entry(to)) });
  }

  async unlink(path: string, keep: readonly string[] = []): Promise<InodeCalls["unlink"]["response"]> {
    return await this.call("unlink", { ...(await this.entry(path)), keep });
  }

  async rmdir(path: string): Promise<object> {
    return await this.call("rmdir", await this.entry(path));
  }

  async rename(from: string, to: string, more: Partial<Own<"rename">> = {}): Promise<InodeCalls["rename"]["response"]> {
    return await this.call("rename", { from: await this.entry(from), to: await this.entry(to), ...more });
  }

  /** All pages, sorted by name. */
  async list(path: string, limit = 2): Promise<InodeCalls["readdir"]["response"]["entries"]> {
    const directory = await this.ref(path);
    let page = await this.call("readdir", { directory, limit });
    const entries = [...page.entries];
    while (page.next !== undefined) {
      page = await this.call("readdir", { directory, limit, next: page.next });
      entries.push(...page.entries);
    }
    return entries.sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  async names(path: string): Promise<readonly string[]> {
    return (await this.list(path)).map(({ name }) => name);
  }
}
