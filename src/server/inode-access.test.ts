/** Permissions for paths in `InodeService`, the validation of its requests, and what operators see of its sessions. */
// @slow
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { jsonLines } from "../cli/testing/run-cli.ts";
import { runInProcess } from "../cli/testing/run-in-process.ts";
import { clock } from "../client/clock.ts";
import { HttpInodes } from "../client/http-inodes.ts";
import { collected } from "../database/testing/memory-database.ts";
import { withKey } from "../fs/encryption/encrypted-writes.ts";
import type { EntryRef, FileLock, InodeRef } from "../fs/inodes/inode-service.ts";
import type { ObjectStore } from "../fs/objects/object-store.ts";
import { ClientSession } from "../fs/sessions/client-session.ts";
import { writePrefix } from "../wire/inode-wire.ts";
import { type Account, permissionsOf, SecuredNode } from "./testing/secured-node.ts";

const bucket = "box";
const DENIED = { code: "ACCESS_DENIED" };
const lock: FileLock = { kind: "posix", type: "read", owner: "1", from: 0, pid: 42 };

interface Client {
  readonly account: Account;
  readonly service: HttpInodes;
  readonly session: ClientSession;
}

let node: SecuredNode;
let root: Client;
/** She has every permission for `anna/`, and may read `shared/`. */
let anna: Client;
const clients: Client[] = [];

async function clientOf(account: Account, name = bucket): Promise<Client> {
  const service = new HttpInodes({ urls: [node.endpoint], clock, credentials: { token: account.token } });
  const session = await ClientSession.open({ service, bucket: name, client: `${account.name}:/mnt/ü`, clock });
  clients.push({ account, service, session });
  return { account, service, session };
}

async function ref(path: string): Promise<InodeRef> {
  return { path, inode: (await root.service.call("resolve", { bucket, path })).attributes.inode };
}

async function entry(path: string): Promise<EntryRef> {
  const names = path.split("/");
  return { parent: await ref(names.slice(0, -1).join("/")), name: names.at(-1) ?? "" };
}

const store = (): ObjectStore => node.server.node.files?.objects ?? expect.unreachable();
const put = (path: string): Promise<unknown> =>
  node.fetch(node.root, `files/box/${path}`, { method: "PUT", body: "x" });
const listing = (): Promise<unknown> => node.administer("files/list", { path: "box/" });
const write = ({ session }: Client, file: InodeRef): Promise<unknown> =>
  session.write({ file, ranges: [{ offset: 0, byteCount: 1 }] }, utf8("y"));
const read = async ({ service }: Client, file: InodeRef): Promise<unknown> =>
  await collected((await service.read({ bucket, file, from: 0, to: 1 })).bytes);
const rename = async ({ session }: Client, from: string, to: string, mode?: "exchange"): Promise<unknown> =>
  await session.change("rename", { from: await entry(from), to: await entry(to), ...(mode !== undefined && { mode }) });

beforeAll(async () => {
  node = await SecuredNode.open();
  await node.administer("files/create-bucket", { bucket });
  for (const path of ["anna/a", "anna/tree/secret", "anna/other/b", "shared/s", "private/p"]) await put(path);
  const Statement = [
    { Effect: "Deny", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::box/anna/tree/secret" },
  ];
  await node.server.node.files?.objects.changeBucket(bucket, (settings) => ({
    ...settings,
    documents: { policy: JSON.stringify({ Statement }) },
  }));
  root = await clientOf(node.root);
  anna = await clientOf(
    await node.addUser("anna", "read,write,delete,list bucket:box/anna/", "read,list bucket:box/shared/"),
  );
});

afterAll(async () => {
  for (const { session, service } of clients) await session.end().finally(() => service.close());
  await node.close();
});

describe("permissions", () => {
  test("inode-guard/stat-as-listing: a user works below her prefix, and reads where she may", async () => {
    const { service, session } = anna;
    for (const path of ["", "anna", "shared/s", "anna/tree/secret"]) await service.call("resolve", { bucket, path });
    await service.call("readdir", { bucket, directory: await ref("anna"), limit: 10 });
    await session.change("create", { ...(await entry("anna/new")), type: "file" });
    await service.call("getattr", { bucket, file: await ref("anna/new"), forWriting: true });
    await write(anna, await ref("anna/new"));
    await session.change("link", { ...(await entry("anna/linked")), file: await ref("anna/new") });
    await rename(anna, "anna/other", "anna/renamed");
    await session.change("unlink", await entry("anna/linked"));
    await read(anna, await ref("shared/s"));
    expect(await session.lock(await ref("shared/s"), lock)).toBeUndefined();
  });

  test("file-write/version-id: a write never replaces the version of another user", async () => {
    await node.administer("files/create-bucket", { bucket: "kept" });
    const { objects } = node.server.node.files ?? {};
    await objects?.changeBucket("kept", (settings) => ({ ...settings, versioning: "enabled" }));
    const first = await clientOf(node.root, "kept");
    const second = await clientOf(await node.addUser("ben", "write,list bucket:kept"), "kept");
    const top = await first.service.call("resolve", { bucket: "kept", path: "" });
    const parent = { path: "", inode: top.attributes.inode };
    const { attributes } = await first.session.change("create", { parent, name: "f", type: "file" });
    const counts = [];
    for (const writer of [first, first, second, second, first]) {
      await write(writer, { path: "f", inode: attributes.inode });
      counts.push((await objects?.listVersions({ bucket: "kept", limit: 10 }))?.versions.length);
    }
    expect(counts).toEqual([1, 1, 2, 2, 3]);

    const appended = await node.fetch(second.account, "files/kept/f?append=a", { method: "PUT", body: "z" });
    expect(appended.status).toBe(200);
    await write(first, { path: "f", inode: attributes.inode });
    expect((await objects?.listVersions({ bucket: "kept", limit: 10 }))?.versions).toHaveLength(5); // the append adds one too
  });

  test("every call is denied outside of them, reveals no name, and changes nothing", async () => {
    const { service, session } = anna;
    const [shared, hidden, own] = [await ref("shared/s"), await ref("private/p"), await ref("anna/a")];
    const calls: readonly (() => Promise<unknown>)[] = [
      () => service.call("resolve", { bucket, path: "private/p" }),
      () => service.call("resolve", { bucket, path: "private/missing" }),
      () => service.call("resolve", { bucket, path: "private/p/below" }),
      async () => await service.call("lookup", { bucket, ...(await entry("private/missing")) }),
      () => service.call("getattr", { bucket, file: hidden }),
      async () => await service.call("readdir", { bucket, directory: await ref(""), limit: 10 }),
      () => service.call("xattrs", { bucket, file: hidden }),
      () => service.call("data-ranges", { bucket, file: hidden, from: 0, limit: 1 }),
      () => service.call("statfs", { bucket, path: "private" }),
      () => read(anna, hidden),
      async () => await read(anna, await ref("anna/tree/secret")),
      () => write(anna, shared),
      () => service.call("getattr", { bucket, file: shared, forWriting: true }),
      () => session.change("setattr", { file: shared, size: 0 }),
      () => session.change("setxattr", { file: shared, name: "user.a", value: "" }),
      () => session.change("punch-hole", { file: shared, from: 0, to: 1 }),
      async () => await session.change("create", { ...(await entry("shared/new")), type: "directory" }),
      async () => await session.change("create", { ...(await entry("private/p")), type: "file" }),
      async () => await session.change("unlink", await entry("shared/s")),
      async () => await session.change("unlink", await entry("private/missing")),
      async () => await session.change("rmdir", await entry("shared")),
      async () => await session.change("link", { ...(await entry("anna/l")), file: shared }),
      async () => await session.change("link", { ...(await entry("anna/l")), file: await ref("anna/tree/secret") }),
      async () => await session.change("link", { ...(await entry("shared/l")), file: own }),
      () => rename(anna, "shared/s", "anna/s"),
      () => rename(anna, "anna/a", "shared/a"),
      () => rename(anna, "anna/tree/secret", "anna/exposed"),
      () => rename(anna, "anna/a", "anna/tree/secret", "exchange"),
      () => rename(anna, "anna/tree", "anna/exposed"),
      () => session.lock(hidden, lock),
      () => session.testLock(hidden, lock),
      () => session.lock(shared, { ...lock, type: "write" }),
    ];
    const before = await listing();
    for (const call of calls) await expect.soft(call(), String(call)).rejects.toMatchObject(DENIED);
    expect(await listing()).toEqual(before);
  });

  test("node-inodes/authorize-current-path: a handle gives no access after its file has left the prefix", async () => {
    await anna.session.change("create", { ...(await entry("anna/moved")), type: "file" });
    const file = await ref("anna/moved");
    await rename(root, "anna/moved", "private/moved");
    await write(root, file);
    for (const call of [read, write]) await expect(call(anna, file)).rejects.toMatchObject(DENIED);
    await expect(anna.session.lock(file, lock)).rejects.toMatchObject(DENIED);
  });

  test("inode-guard/denial-reveals-nothing: a file, a directory and a missing name are denied alike", async () => {
    await put("private/directory/x");
    const denial = (path: string): Promise<unknown> => anna.service.call("resolve", { bucket, path }).catch(String);
    const denials = await Promise.all(["private/p", "private/directory", "private/missing"].map(denial));
    expect([...new Set(denials)]).toEqual([expect.stringContaining("Cannot use this path")]);
    await expect(write(anna, await ref("shared/s"))).rejects.toThrow(/box\/shared\/s.*lacks the permission write/);
  });

  test("a snapshot reveals no more than its folder, and cannot be changed", async () => {
    await node.administer("files/make-snapshot", { path: "box/anna/", name: "früh" });
    await node.administer("files/make-snapshot", { path: "box/", name: "all" });
    const [file, secret] = [await ref("anna/.snapshot/früh/a"), await ref("anna/.snapshot/früh/tree/secret")];
    await read(anna, file);
    for (const hidden of [secret, await ref(".snapshot/all/private/p")]) {
      await expect(read(anna, hidden)).rejects.toMatchObject(DENIED);
      await expect(anna.service.call("xattrs", { bucket, file: hidden })).rejects.toMatchObject(DENIED);
      const link = anna.session.change("link", { ...(await entry("anna/l")), file: hidden });
      await expect(link).rejects.toMatchObject(DENIED);
    }
    const READ_ONLY = { details: { errno: "EROFS" } };
    await expect(write(anna, file)).rejects.toMatchObject(READ_ONLY);
    await expect(rename(anna, file.path, "anna/out")).rejects.toMatchObject(READ_ONLY);
  });

  test("inode-guard/kept-as-prefix: a deleted file is not readable through the ACL of its successor", async () => {
    const keep = async ({ session }: Client, path: string): Promise<InodeRef> => {
      await put(path);
      const { kept } = await session.change("unlink", { ...(await entry(path)), keep: [(await ref(path)).inode] });
      return kept ?? expect.unreachable();
    };
    await read(anna, await keep(anna, "anna/open"));
    const kept = await keep(root, "private/open");
    await put("private/open");
    await node.server.node.files?.objects.setAttributes({ bucket, key: "private/open" }, { acl: "public-read" });
    await read(anna, await ref("private/open"));
    await expect(read(anna, kept)).rejects.toMatchObject(DENIED);
    await expect(anna.session.lock(kept, lock)).rejects.toMatchObject(DENIED);
  });

  test("the permission for a bucket does not reach a hidden bucket whose name continues with a slash", async () => {
    const response = await node.fetch(node.root, "files/remove-bucket", { method: "POST", body: '{"bucket":"box/x"}' });
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining("without a slash")]);
  });

  test("a revocation ends the download of a deleted file", async () => {
    const size = 24 * 1024 * 1024; // more than the socket buffers hold
    const kim = await clientOf(await node.addUser("kim", "read bucket:box/kim/", "write,delete,list bucket:box/kim/"));
    await node.fetch(node.root, "files/box/kim/big", { method: "PUT", body: Buffer.alloc(size) });
    const keep = [(await ref("kim/big")).inode];
    const { kept } = await kim.session.change("unlink", { ...(await entry("kim/big")), keep });
    const body = JSON.stringify({ bucket, file: kept, from: 0, to: size });
    const response = await node.fetch(kim.account, "inodes/read", { method: "POST", body });
    expect(response.status).toBe(200);
    await node.revoke(kim.account, "read bucket:box/kim/");
    await expect(response.arrayBuffer().then(() => "complete")).rejects.toThrow("terminated");
  });

  test("inode/all-names-writable: a link does not change a file that has left the prefix", async () => {
    await put("anna/submitted");
    const file = await ref("anna/submitted");
    await anna.session.change("link", { ...(await entry("anna/back-door")), file });
    const append = async (token: string): Promise<number> =>
      (await node.fetch(anna.account, `files/box/anna/back-door?append=${token}`, { method: "PUT", body: "z" })).status;
    expect(await append("a")).toBe(200);
    await rename(root, "anna/submitted", "shared/approved");
    const link = await ref("anna/back-door");
    await expect(write(anna, link)).rejects.toMatchObject(DENIED);
    await expect(anna.service.call("getattr", { bucket, file: link, forWriting: true })).rejects.toMatchObject(DENIED);
    await expect(anna.session.change("setattr", { file: link, mode: 0o4777 })).rejects.toMatchObject(DENIED);
    expect(await append("b")).toBe(403);
    expect(await (await node.fetch(node.root, "files/box/shared/approved")).text()).toBe("xz");
    await anna.session.change("unlink", await entry("anna/back-door"));
  });

  test("a folder cannot be listed by renaming it into a prefix that the user may list", async () => {
    await put("unlisted/folder/name");
    const lena = await clientOf(
      await node.addUser("lena", "read,write,delete,list bucket:box/lena/", "read,write,delete bucket:box/unlisted/"),
    );
    await put("lena/own");
    await expect.soft(rename(lena, "unlisted/folder", "lena/folder")).rejects.toMatchObject(DENIED);
    const body = JSON.stringify({ from: "box/unlisted/", to: "box/lena/all/" });
    expect((await node.fetch(lena.account, "files/rename", { method: "POST", body })).status).toBe(403);
    await rename(lena, "unlisted/folder/name", "lena/name");
  });

  test("node-inodes/only-writers-store: a reader stores no bytes, unless a policy lets it write", async () => {
    const objects = node.server.node.files?.objects ?? expect.unreachable();
    await put("shared/large");
    const [reader, file] = [
      await clientOf(await node.addUser("rita", "read,list bucket:box")),
      await ref("shared/large"),
    ];
    const writeLarge = (path: string): Promise<unknown> =>
      reader.session.write({ file: { ...file, path }, ranges: [{ offset: 0, byteCount: 1e5 }] }, new Uint8Array(1e5));
    using stored = vi.spyOn(objects.contents, "write");
    await expect(writeLarge(file.path)).rejects.toMatchObject(DENIED);
    expect(stored).not.toHaveBeenCalled();
    const { documents } = (await objects.bucket(bucket)).settings;
    const Statement = [
      { Effect: "Allow", Principal: "*", Action: "s3:PutObject", Resource: "arn:aws:s3:::box/open/*" },
    ];
    await objects.changeBucket(bucket, (old) => ({ ...old, documents: { policy: JSON.stringify({ Statement }) } }));
    await put("open/other");
    await rename(root, file.path, "open/large");
    stored.mockClear();
    for (const path of [file.path, "open/large"]) await writeLarge(path);
    expect(stored).toHaveBeenCalledTimes(2);
    await objects.changeBucket(bucket, (old) => ({ ...old, documents }));
  });

  /** Replaces the bucket's policy until it is disposed. */
  async function withPolicy(...Statement: readonly object[]): Promise<AsyncDisposable> {
    const { documents } = (await store().bucket(bucket)).settings;
    await store().changeBucket(bucket, (old) => ({ ...old, documents: { policy: JSON.stringify({ Statement }) } }));
    return { [Symbol.asyncDispose]: () => store().changeBucket(bucket, (old) => ({ ...old, documents })) };
  }

  test("inode-guard/tags-move: a rename or a link brings no tags where the user may not set them", async () => {
    const below = { Principal: "*", Resource: "arn:aws:s3:::box/anna/pub/*" };
    const Condition = { StringEquals: { "s3:ExistingObjectTag/public": "yes" } };
    await using _ = await withPolicy(
      { ...below, Effect: "Allow", Action: "s3:GetObject", Condition },
      { ...below, Effect: "Deny", Action: "s3:PutObjectTagging" },
    );
    for (const path of ["anna/tagged", "anna/pub/old"]) await put(path);
    await store().setAttributes({ bucket, key: "anna/tagged" }, { tags: { public: "yes" } });
    const link = async (path: string): Promise<unknown> =>
      await anna.session.change("link", { ...(await entry(path)), file: await ref("anna/tagged") });
    await expect.soft(link("anna/pub/link")).rejects.toMatchObject(DENIED);
    await expect.soft(rename(anna, "anna/pub/old", "anna/tagged", "exchange")).rejects.toMatchObject(DENIED);
    await expect.soft(rename(anna, "anna/tagged", "anna/pub/new")).rejects.toMatchObject(DENIED);
    await link("anna/tagged-link");
    await rename(anna, "anna/tagged", "anna/tagged-too");
    const owner = await clientOf(await node.addUser("olga", "write,list bucket:box"));
    await owner.session.change("setattr", { file: await ref(""), mode: 0o755 }); // the root is no object
  });

  test("a Deny for the source of a copy applies to copies and renames through the file API", async () => {
    const Condition = { StringLike: { "s3:x-amz-copy-source": "box/anna/draft*" } };
    await using _ = await withPolicy({
      ...{ Effect: "Deny", Principal: "*", Action: "s3:PutObject", Resource: "arn:aws:s3:::box/anna/out/*" },
      Condition,
    });
    for (const path of ["anna/draft", "anna/final"]) await put(path);
    const statuses: number[] = [];
    for (const name of ["draft", "final"])
      for (const call of ["copy", "rename"]) {
        const body = { from: `box/anna/${name}`, to: `box/anna/out/${call}` };
        statuses.push((await node.post(anna.account, `files/${call}`, body)).status);
      }
    expect(statuses).toEqual([403, 403, 200, 200]);
  });

  test("file-guard/customer-key-moves: a Deny for SSE-C applies to copies, renames and links", async () => {
    await using _ = await withPolicy({
      ...{ Effect: "Deny", Principal: "*", Action: "s3:PutObject", Resource: "arn:aws:s3:::box/anna/keyless/*" },
      Condition: { Null: { "s3:x-amz-server-side-encryption-customer-algorithm": "false" } },
    });
    await node.administer("files/create-bucket", { bucket: "far" });
    await node.administer("users/anna/grant", { permissions: permissionsOf(["read bucket:far"]) });
    const create = (key: string, hasKey: boolean, name = bucket): Promise<unknown> =>
      store().put({
        ...{ bucket: name, key, content: { type: "blobs", byteCount: 0, extents: [] }, etag: "0".repeat(32) },
        ...{ headers: {}, metadata: {}, tags: {} },
        ...withKey(store(), hasKey ? { type: "customer", key: new Uint8Array(32) } : undefined),
      });
    const post = async (call: string, from: string, to: string): Promise<void> => {
      const { json } = await node.post(anna.account, `files/${call}`, { from, to: `box/${to}` });
      if ("error" in json) throw Object.assign(new Error(call), json["error"]);
    };
    const ways: Record<string, (from: string, to: string) => Promise<unknown>> = {
      copy: (from, to) => post("copy", `box/${from}`, to),
      "copy from another bucket": (from, to) => post("copy", `far/${from}`, to),
      rename: (from, to) => post("rename", `box/${from}`, to),
      "rename an inode": (from, to) => rename(anna, from, to),
      link: async (from, to) => await anna.session.change("link", { ...(await entry(to)), file: await ref(from) }),
      exchange: (from, to) => put(to).then(() => rename(anna, to, from, "exchange")),
    };
    for (const path of ["anna/keyless/first", "anna/any/first"]) await put(path);
    for (const [name, way] of Object.entries(ways)) {
      for (const one of [bucket, "far"]) {
        await create(`anna/keyed ${name}`, true, one);
        await create(`anna/plain ${name}`, false, one);
      }
      await expect.soft(way(`anna/keyed ${name}`, `anna/keyless/${name}`), name).rejects.toMatchObject(DENIED);
      await create(`anna/keyed ${name}`, true);
      await way(`anna/keyed ${name}`, `anna/any/${name}`);
      await way(`anna/plain ${name}`, `anna/keyless/plain ${name}`);
    }
    const waysOfFolders: typeof ways = {
      api: (from, to) => post("rename", `box/${from}/`, `${to}/`),
      inode: (from, to) => rename(anna, from, to),
    };
    for (const [name, way] of Object.entries(waysOfFolders)) {
      await create(`anna/folder-${name}/keyed`, true);
      await expect.soft(way(`anna/folder-${name}`, `anna/keyless/${name}`), name).rejects.toMatchObject(DENIED);
      await way(`anna/folder-${name}`, `anna/any/folder-${name}`);
      await put(`anna/keyless/old-${name}/plain`);
      await way(`anna/keyless/old-${name}`, `anna/keyless/new-${name}`);
    }
  });

  test("pinned-bucket/same-bucket: the cached policy of a deleted bucket admits nothing in its successor", async () => {
    await put("private/successor");
    const [file, found] = [await ref("private/successor"), await store().bucket(bucket)];
    const Statement = [{ Effect: "Allow", Principal: "*", Action: "s3:*", Resource: "arn:aws:s3:::box/*" }];
    const settings = { ...found.settings, documents: { policy: JSON.stringify({ Statement }) } };
    using cached = vi.spyOn(store(), "bucket").mockResolvedValue({ ...found, id: "deleted", settings });
    const calls = [() => read(anna, file), () => write(anna, file), () => anna.session.lock(file, lock)];
    for (const call of calls) await expect.soft(call(), String(call)).rejects.toThrow("deleted and created again");
    expect((await node.fetch(anna.account, "files/box/private/successor")).status).toBe(404);
    cached.mockResolvedValue({ ...found, settings });
    await write(anna, file);
  });

  test("pinned-bucket/object-checked: the ACL of another version of the object admits no read", async () => {
    await put("private/replaced");
    const file = await ref("private/replaced");
    const found = await store().get({ bucket, key: file.path });
    using _ = vi.spyOn(store(), "get").mockResolvedValue({ ...found, info: { ...found.info, acl: "public-read" } });
    await expect(read(anna, file)).rejects.toMatchObject(DENIED);
  });

  test("replay/own-session: no client uses the session of another user, or in another bucket", async () => {
    await node.administer("files/create-bucket", { bucket: "other" });
    const [file, session] = [await ref("anna/a"), root.session.id];
    const change = { bucket, session, slot: 0, sequence: 1e6 };
    const { service } = anna;
    const calls = [
      () => service.call("heartbeat", { bucket, session, beat: 1 }),
      () => service.call("end-session", { bucket, session }),
      () => service.call("cancel", change),
      () => service.call("setattr", { ...change, file, mode: 0 }),
      () => service.call("lock", { ...change, file, lock }),
      () => service.call("test-lock", { bucket, session, file, lock }),
      () => root.service.call("cancel", { ...change, bucket: "other" }),
    ];
    for (const call of calls) await expect(call(), String(call)).rejects.toMatchObject(DENIED);
    await write(root, file);
  });

  test("replay/own-session: a narrowed token uses only the sessions of tokens with its restrictions", async () => {
    const narrowed = async (grant: string, ttlMs = 600_000): Promise<Client> => {
      const { json } = await node.post(anna.account, "tokens/narrow", { ttlMs, permissions: permissionsOf([grant]) });
      return await clientOf({ ...anna.account, token: String(json["token"]) });
    };
    const [reader, writer] = [await narrowed("read,list bucket:box/anna/"), await narrowed("all bucket:box/anna/")];
    const { service } = reader;
    for (const owner of [anna, writer]) {
      const session = owner.session.id;
      const name = await entry("anna/open");
      const { inode } = (await owner.session.change("create", { ...name, type: "file" })).attributes;
      const file = { path: "anna/open", inode };
      const change = { bucket, session, slot: 0, sequence: 1e6 };
      await owner.session.change("unlink", { ...name, keep: [inode] });
      expect((await service.call("getattr", { bucket, file })).path, "the id is no secret").toContain(session);
      const calls = [
        () => service.call("heartbeat", { bucket, session, beat: 1 }),
        () => service.call("cancel", change),
        () => service.call("unlink", { ...change, ...name, sequence: 1 }),
        () => service.call("lock", { ...change, file, lock }),
        () => service.call("unlock", { ...change, file, lock: { kind: "posix", owner: "1", from: 0 } }),
        () => service.call("test-lock", { bucket, session, file, lock }),
        () => service.call("end-session", { bucket, session }),
      ];
      for (const call of calls) await expect(call(), String(call)).rejects.toMatchObject(DENIED);
      await write(owner, file);
    }
    const renewed = await narrowed("all bucket:box/anna/", 700_000);
    for (const other of [renewed, anna])
      await other.service.call("cancel", { bucket, session: writer.session.id, slot: 63, sequence: 1 });
    const { sessions } = (await (await node.fetch(node.root, "file-sessions")).json()) as { sessions: object[] };
    expect(sessions).toContainEqual(expect.objectContaining({ id: writer.session.id, user: "anna" }));
    for (const { session } of [reader, writer, renewed]) await session.end();
  });
});

test("malformed requests are rejected", async () => {
  const file = await ref("anna/a");
  const change = { bucket, session: root.session.id, slot: 1, sequence: 1e9, file };
  const requests: readonly (readonly [name: string, field: string, request: object])[] = [
    ["setattr", "slot", { ...change, slot: 64 }],
    ["setattr", "mode", { ...change, mode: 0o10000 }],
    ["setattr", "modified.1", { ...change, modified: [0, 1e9] }],
    ["setattr", "owner", { ...change, owner: 1 }],
    ["setattr", "session", { ...change, session: "a/b" }],
    ["setxattr", "value", { ...change, name: "user.a", value: "no base64" }],
    ["lock", "lock", { ...change, lock: { ...lock, from: 5, to: 5 } }],
    ["getattr", "file.inode", { bucket, file: { ...file, inode: "-1" } }],
    ["resolve", "path", { bucket, path: "\ud800" }],
    ["resolve", "bucket", { bucket: "box/anna", path: "" }],
    ["unlink", "keep", { ...change, file: undefined, parent: file, name: "a", keep: Array<string>(1_001).fill("1") }],
    ["read", "from", { bucket, file, from: -1, to: 1 }],
  ];
  for (const [name, field, request] of requests)
    expect((await node.post(node.root, `inodes/${name}`, request)).json).toMatchObject({ error: { field } });
  const framed = Buffer.concat([writePrefix({ ...change, ranges: [{ offset: 0, byteCount: 2 }] }), utf8("abc")]);
  for (const body of [framed, framed.subarray(0, 20), framed.subarray(0, 2)])
    expect((await node.fetch(node.root, "inodes/write", { method: "POST", body: Buffer.from(body) })).status).toBe(400);
  const deep = `{"bucket":${"[".repeat(5_000)}${"]".repeat(5_000)}}`;
  for (const name of ["read", "lookup"])
    for (const body of ["null", "[]", "{", deep, '{"__proto__":{"bucket":"box"}}'])
      expect((await node.fetch(node.root, `inodes/${name}`, { method: "POST", body })).status).toBe(400);
  const errnoOf = async (name: string, request: object): Promise<unknown> =>
    JSON.stringify((await node.post(anna.account, `inodes/${name}`, request)).json).match(/"errno":"(\w+)"/)?.[1];
  expect(await errnoOf("resolve", { bucket, path: "anna/../private/p" })).toBe("EINVAL");
  expect(await errnoOf("resolve", { bucket, path: `anna${"/ü".repeat(4_000)}` })).toBe("ENAMETOOLONG");
  expect(await errnoOf("resolve", { bucket, path: `anna${"/ü".repeat(2_000)}` })).toBe("ENOENT");
  expect(await errnoOf("read", { bucket, file, from: 2, to: 1 })).toBe("EINVAL");
});

test("an operator lists sessions and locks, and terminates a session, which is fenced and audited", async () => {
  const run = async ({ token }: Account, ...args: readonly string[]): Promise<string> => {
    vi.stubEnv("ALTHING_TOKEN", token);
    const { stdout, stderr } = await runInProcess(["fs", "session", ...args, "--endpoints", node.server.address]);
    vi.unstubAllEnvs();
    return stdout + stderr;
  };
  const [holder, file] = [await clientOf(anna.account), await ref("anna/a")];
  const { id } = holder.session;
  const exclusive: FileLock = { ...lock, type: "write", from: 3, to: 9 };
  await holder.session.lock(file, exclusive);
  const waiting = root.session.lock(file, exclusive, { wait: true });

  expect(jsonLines(await run(node.root, "list", "--json"))).toContainEqual(
    expect.objectContaining({ id, bucket, user: "anna", client: "anna:/mnt/ü", lockedFiles: 1 }),
  );
  expect(await run(node.root, "locks", id)).toMatch(/posix +write +3-8 +42 +anna\/a/);
  const monitor = await node.addUser("monitor", "monitor cluster");
  expect(await run(monitor, "locks", id)).toContain(`inode ${file.inode}`);
  expect(await run(monitor, "terminate", id)).toContain("lacks the permission operate");

  expect(await run(node.root, "terminate", id)).toContain("terminated");
  expect(await waiting).toBeUndefined();
  await expect(write(holder, file)).rejects.toMatchObject({ code: "SESSION_EXPIRED" });
  expect(holder.session.lost.aborted).toBe(true);
  expect(await run(node.root, "terminate", id)).toContain("Cannot find the session");

  const text = async (path: string): Promise<string> => await (await node.fetch(node.root, path)).text();
  await expect.poll(() => text("audit?category=admin"), { timeout: 10_000 }).toContain("file-sessions.terminate");
  const metrics = await text("/metrics");
  expect(metrics).toMatch(/^althing_inode_calls_total\{call="lock",outcome="ok"\} [1-9]/m);
  expect(metrics).toMatch(/^althing_file_lock_conflicts_total [1-9]/m);
});
