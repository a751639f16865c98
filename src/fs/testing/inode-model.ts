/**
 * Random POSIX and S3 requests, applied to a bucket and to a plain tree in memory. After each one the outcomes must be
 * equal, and `compare` checks every name, attribute and byte.
 */
import { assert } from "../../base/assert.ts";
import { utf8 } from "../../base/bytes.ts";
import type { Prng } from "../../base/prng.ts";
import type { InodeRef } from "../inodes/inode-service.ts";
import type { ObjectStore } from "../objects/object-store.ts";
import { type InodePaths, outcomeOf } from "./inode-paths.ts";

interface Node {
  /** Undefined: a file. */
  readonly entries?: Map<string, Node>;
  text: string;
  mode?: number | undefined;
  /** How a client that never looks it up again refers to it. */
  ref?: InodeRef;
}

export interface ModelTarget {
  readonly paths: InodePaths;
  /** Absent: no S3 requests and no snapshots, which cannot be retried. */
  readonly objects?: Pick<ObjectStore, "contents" | "put" | "get" | "delete" | "append" | "rename" | "snapshots">;
  readonly bucket: string;
  readonly isVersioned: boolean;
  /** The typical size of a write. */
  readonly writeBytes: number;
}

const NAMES = ["a", "a+", "ü", "d", "e", "x".repeat(230)];
const join = (directory: string, name: string): string => (directory === "" ? name : `${directory}/${name}`);
const patched = (text: string, offset: number, added: string): string =>
  text.slice(0, offset).padEnd(offset, "\0") + added + text.slice(offset + added.length);

function same(actual: unknown, expected: unknown, what: string): void {
  assert(JSON.stringify(actual) === JSON.stringify(expected), `${what} is as in the model`, { actual, expected });
}

export class InodeModel {
  /** How often each request has succeeded. */
  readonly counts: Map<string, number> = new Map();
  readonly #target: ModelTarget;
  readonly #prng: Prng;
  readonly #root: Node = { entries: new Map(), text: "" };
  readonly #kept = new Set<Node>();
  readonly #snapshots = new Map<string, Node>();
  #steps = 0;

  constructor(target: ModelTarget, prng: Prng) {
    this.#target = target;
    this.#prng = prng;
  }

  async step(): Promise<void> {
    const steps = {
      create: () => this.#create(),
      write: () => this.#write(),
      resize: () => this.#resize(),
      rename: () => this.#rename(),
      link: () => this.#link(),
      remove: () => this.#remove(),
      object: () => this.#object(),
      snapshot: () => this.#snapshot(),
    };
    const names = ["create", "create", "write", "write", "write", "write", "resize", "rename", "rename"] as const;
    const name = this.#pick([...names, "link", "remove", "object", "snapshot"] as const);
    this.#steps++;
    if (await steps[name]()) this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
  }

  async compare(): Promise<void> {
    const { paths } = this.#target;
    await this.#compareTree("", this.#root, true);
    for (const [name, root] of this.#snapshots) await this.#compareTree(`.snapshot/${name}`, root, false);
    for (const { ref = "", text } of this.#kept) {
      same([await paths.read(ref), (await paths.stat(ref)).links], [text, 0], "a kept inode");
    }
    const inodes = new Set(this.#all().map(([, node]) => node));
    same(new Set([...inodes].map(({ ref }) => ref?.inode)).size, inodes.size, "the number of inodes");
  }

  /** Removes every name, snapshot and kept inode. */
  async clear(): Promise<void> {
    const { paths, objects, bucket } = this.#target;
    for (const [path, { entries }] of this.#all().slice(1).toReversed()) {
      await (entries === undefined ? paths.unlink(path) : paths.rmdir(path));
    }
    for (const { ref } of this.#kept) if (ref !== undefined) await paths.call("release", { file: ref });
    for (const name of this.#snapshots.keys()) await objects?.snapshots.remove(bucket, "", name);
  }

  async #compareTree(root: string, top: Node, isLive: boolean): Promise<void> {
    const { paths, objects, bucket } = this.#target;
    const all = this.#all(root, top);
    for (const [path, node] of all) {
      const stat = await paths.stat(path);
      if (isLive) {
        node.ref ??= { path, inode: stat.inode };
        same(
          [stat.inode, (await paths.stat(node.ref)).inode],
          [node.ref.inode, node.ref.inode],
          `the number of ${path}`,
        );
      }
      if (node.entries !== undefined) {
        const entries = await paths.list(path);
        same(
          entries.map(({ name }) => name),
          [...node.entries.keys()].sort(),
          `the directory ${path}`,
        );
        for (const { name, attributes } of entries) {
          same(attributes.inode, (await paths.stat(join(path, name))).inode, `the entry ${name}`);
        }
        continue;
      }
      const links = all.filter(([, other]) => other === node).length;
      const actual = [stat.size, stat.mode, stat.links, await paths.read(path)];
      same(actual, [node.text.length, node.mode, links, node.text], `the file ${path}`);
      const [from, length] = [this.#prng.below(node.text.length + 2), this.#length()];
      same(await paths.read(path, from, from + length), node.text.slice(from, from + length), `a range of ${path}`);
      if (objects === undefined) continue;
      let text = "";
      const { content, info } = await objects.get({ bucket, key: path });
      for await (const bytes of objects.contents.read(content, 0, info.byteCount))
        text += String.fromCharCode(...bytes);
      same([text, info.etag], [node.text, stat.etag], `the object ${path}`);
    }
  }

  #all(path = "", node: Node = this.#root): readonly (readonly [string, Node])[] {
    return [[path, node], ...[...(node.entries ?? [])].flatMap(([name, one]) => this.#all(join(path, name), one))];
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#prng.below(items.length)] as T;
  }

  #length(): number {
    return 1 + this.#prng.below(this.#target.writeBytes * this.#pick([1, 1, 1, 5]));
  }

  #text(): string {
    return Array.from({ length: this.#length() }, () => String.fromCharCode(97 + this.#prng.below(26))).join("");
  }

  /** A name in an existing directory. `isUsed`: prefer one that exists. */
  #entry(isUsed = false): { path: string; name: string; entries: Map<string, Node>; node: Node | undefined } {
    const directories = this.#all().filter(([path, node]) => node.entries !== undefined && path.length < 500);
    const [directory, { entries = new Map<string, Node>() }] = this.#pick(directories);
    const name = this.#pick(isUsed && entries.size > 0 ? [...entries.keys()] : NAMES);
    return { path: join(directory, name), name, entries, node: entries.get(name) };
  }

  /** A file, with a reference whose path may be out of date. */
  #file(): { readonly node: Node; readonly file: string | InodeRef } | undefined {
    const named = this.#all().filter(([, node]) => node.entries === undefined);
    const files = [...named, ...[...this.#kept].map((node) => ["", node] as const)];
    if (files.length === 0) return undefined;
    const [path, node] = this.#pick(this.#pick([files, files.slice(0, 1)]));
    return { node, file: node.ref ?? path };
  }

  async #expect(work: Promise<unknown>, expected: string, what: string): Promise<boolean> {
    same(await outcomeOf(work), expected, `step ${this.#steps}, ${what}`);
    return expected === "ok";
  }

  async #create(): Promise<boolean> {
    const { path, name, entries, node } = this.#entry();
    const type = this.#pick(["file", "file", "directory"] as const);
    const created = this.#target.paths.create(path, { type, mode: 0o640 });
    if (!(await this.#expect(created, node === undefined ? "ok" : "EEXIST", `create ${path}`))) return false;
    entries.set(name, {
      text: "",
      mode: 0o640,
      ref: await created,
      ...(type === "directory" && { entries: new Map() }),
    });
    return true;
  }

  async #write(): Promise<boolean> {
    const { node, file = "" } = this.#file() ?? {};
    if (node === undefined) return false;
    const ranges = Array.from({ length: this.#pick([1, 1, 2, 6]) }, () => {
      const offset = this.#pick([true, false, false]) ? "end" : this.#prng.below(node.text.length + this.#length());
      const text = this.#text();
      node.text = patched(node.text, offset === "end" ? node.text.length : offset, text);
      return [offset, text] as const;
    });
    await this.#target.paths.write(file, ...ranges);
    return true;
  }

  async #resize(): Promise<boolean> {
    const { paths } = this.#target;
    const { node, file = "" } = this.#file() ?? {};
    if (node === undefined) return false;
    const [from, length] = [this.#prng.below(node.text.length + this.#length()), this.#length()];
    const kind = this.#pick(["truncate", "truncate", "empty", "hole", "hole", "mode"] as const);
    if (kind === "mode") {
      node.mode = this.#prng.below(0o10000);
      await paths.call("setattr", { file: await paths.ref(file), mode: node.mode });
    } else if (kind === "hole") {
      node.text = patched(node.text, from, "\0".repeat(length)).slice(0, node.text.length);
      await paths.call("punch-hole", { file: await paths.ref(file), from, to: from + length });
    } else {
      const size = kind === "empty" ? 0 : from;
      node.text = node.text.slice(0, size).padEnd(size, "\0");
      await paths.truncate(file, size);
    }
    return true;
  }

  #keep(node: Node | undefined): readonly string[] {
    return node?.ref !== undefined && this.#kept.size < 3 && this.#pick([true, false]) ? [node.ref.inode] : [];
  }

  /** Call after `node` has lost a name. */
  #lost(node: Node | undefined, keep: readonly string[], kept: InodeRef | undefined): void {
    const isGone = node !== undefined && node.entries === undefined && !this.#all().some(([, one]) => one === node);
    same(kept !== undefined, isGone && keep.length > 0, "whether the inode is kept");
    if (node !== undefined && kept !== undefined) this.#kept.add(node);
  }

  async #rename(): Promise<boolean> {
    const { paths, isVersioned } = this.#target;
    const [from, to] = [this.#entry(true), this.#entry()];
    if (
      from.node !== undefined &&
      to.path.length + Math.max(...this.#all("", from.node).map(([path]) => path.length)) > 900
    ) {
      return false; // S3 could not read it
    }
    const isExchange = !isVersioned && to.node !== undefined && this.#pick([true, false]);
    const keep = isExchange ? [] : this.#keep(to.node);
    const expected = renameOutcome(from, to, isExchange);
    const renamed = paths.rename(from.path, to.path, { keep, ...(isExchange && { mode: "exchange" }) });
    // The target may be a folder of delete markers.
    if (isVersioned && from.node?.entries !== undefined && (await outcomeOf(renamed)) === "EXDEV") return false;
    if (!(await this.#expect(renamed, expected, `rename ${from.path} to ${to.path}`))) return false;
    if (from.node === undefined || from.node === to.node) return false;
    from.entries.delete(from.name);
    to.entries.set(to.name, from.node);
    if (isExchange && to.node !== undefined) from.entries.set(from.name, to.node);
    this.#lost(to.node, keep, (await renamed).kept);
    return true;
  }

  async #link(): Promise<boolean> {
    const [from, to] = [this.#entry(true), this.#entry()];
    if (from.node === undefined) return false;
    const expected = to.node === undefined ? (from.node.entries === undefined ? "ok" : "EPERM") : "EEXIST";
    if (!(await this.#expect(this.#target.paths.link(from.path, to.path), expected, `link ${to.path}`))) return false;
    to.entries.set(to.name, from.node);
    return true;
  }

  async #remove(): Promise<boolean> {
    const { paths } = this.#target;
    const { path, name, entries, node } = this.#entry(true);
    const keep = this.#keep(node);
    const removed =
      node?.entries === undefined ? paths.unlink(path, keep) : paths.rmdir(path).then(() => ({ kept: undefined }));
    const expected = node === undefined ? "ENOENT" : (node.entries?.size ?? 0) > 0 ? "ENOTEMPTY" : "ok";
    if (!(await this.#expect(removed, expected, `remove ${path}`))) return false;
    entries.delete(name);
    this.#lost(node, keep, (await removed).kept);
    return true;
  }

  async #object(): Promise<boolean> {
    const { objects, bucket, paths } = this.#target;
    const [{ path: key, name, entries, node }, to] = [this.#entry(this.#pick([true, false])), this.#entry()];
    if (objects === undefined || node?.entries !== undefined) return false;
    const kind = node === undefined ? "put" : this.#pick(["put", "append", "delete", "rename"] as const);
    const text = this.#text();
    if (kind === "put" || kind === "append") {
      const writer = objects.contents.write();
      await writer.write(utf8(text));
      const content = await writer.finish();
      if (kind === "append") await objects.append({ bucket, key }, content);
      else await objects.put({ bucket, key, content, etag: `${this.#steps}`, headers: {}, metadata: {}, tags: {} });
      const mode = node?.mode === undefined ? undefined : node.mode & ~0o6000; // inode/keeps-access
      if (kind === "append" && node !== undefined) node.text += text;
      else entries.set(name, { text, mode, ref: await paths.ref(key) });
    } else if (kind === "delete") {
      await objects.delete({ bucket, key });
      entries.delete(name);
    } else if (node !== undefined && to.node?.entries === undefined && to.path !== key) {
      await objects.rename(bucket, key, to.path, { replace: true });
      entries.delete(name);
      to.entries.set(to.name, node);
    }
    return true;
  }

  async #snapshot(): Promise<boolean> {
    const { objects, bucket } = this.#target;
    if (objects === undefined) return false;
    const name = this.#pick(["one", "two"]);
    if (this.#snapshots.delete(name)) await objects.snapshots.remove(bucket, "", name);
    else if (this.#pick([true, false])) {
      await objects.snapshots.create(bucket, "", name);
      this.#snapshots.set(name, copyOf(this.#root, new Map()));
    }
    return true;
  }
}

function copyOf(node: Node, copies: Map<Node, Node>): Node {
  const entries = node.entries && new Map([...node.entries].map(([name, one]) => [name, copyOf(one, copies)]));
  const copy = copies.get(node) ?? { ...node, ...(entries && { entries }) };
  copies.set(node, copy);
  return copy;
}

type Named = { readonly path: string; readonly node: Node | undefined };

function renameOutcome(from: Named, to: Named, isExchange: boolean): string {
  if (from.node === undefined) return "ENOENT";
  if (from.node === to.node) return "ok";
  if (to.path.startsWith(`${from.path}/`)) return "EINVAL";
  if (from.path.startsWith(`${to.path}/`)) return isExchange ? "EINVAL" : "ENOTEMPTY";
  if (to.node === undefined || isExchange) return "ok";
  if (from.node.entries === undefined) return to.node.entries === undefined ? "ok" : "EISDIR";
  if (to.node.entries === undefined) return "ENOTDIR";
  return to.node.entries.size > 0 ? "ENOTEMPTY" : "ok";
}
