/** The audit log on a disk in memory. */
import { describe, expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { MemoryDisk } from "../../host/memory-disk.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { NodeRandom } from "../../host/node-random.ts";
import { MapDirectory } from "../../node/placement/testing/map-directory.ts";
import { noopObserver } from "../../ports/observer.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { NodeAccess } from "../node-access.ts";
import { memoryAccess } from "../testing/memory-access.ts";
import { SEGMENTS_MAX } from "./audit-chain.ts";
import type { AuditEvent, LoginAttempt } from "./audit-log.ts";
import { type AuditLimits, NodeAudit } from "./node-audit.ts";

function rig(limits: Partial<AuditLimits> = {}) {
  const [clock, disk] = [new ManualClock(), new MemoryDisk({ pageBytes: 1_024 })];
  const open = (): NodeAudit =>
    new NodeAudit(
      { clock, disk, kernels: nodeKernels, observer: noopObserver },
      { auditBytesMax: 2 ** 24, loginFailuresMax: 3, diskReserveBytes: 2, ...limits },
    );
  const fileAt = async (name: string) => (await disk.open(`audit/${name}`, { create: false })) ?? expect.unreachable();
  const read = async (name: string): Promise<string> => {
    const file = await fileAt(name);
    const bytes = new Uint8Array(await file.length());
    await file.read(bytes, 0);
    return fromUtf8(bytes);
  };
  const edit = async (name: string, change: (text: string) => string): Promise<void> => {
    const [file, text] = [await fileAt(name), await read(name)];
    await file.truncate(0);
    await file.write([utf8(change(text))], 0);
  };
  return { clock, disk, open, read, edit, fileAt, audit: open() };
}

const FIRST = "changes-0000000001.jsonl";
const created = (target: string): AuditEvent => ({
  ...{ category: "permission", action: "user.create", outcome: "success" },
  ...{ user: "anna", address: "10.0.0.1", target },
});
const attempt = (name: string, address: string, method: LoginAttempt["method"] = "password"): LoginAttempt => ({
  ...{ protocol: "postgresql", method, name, address },
});
const problems = async (audit: NodeAudit): Promise<readonly string[]> =>
  (await audit.verify()).flatMap(({ problem }) => problem ?? []);
const targets = async (audit: NodeAudit): Promise<readonly unknown[]> =>
  (await audit.list({ limit: 1_000, category: "permission" })).map(({ target }) => target);

function isBlocked(login: () => void): boolean {
  try {
    login();
    return false;
  } catch (error) {
    expect(error).toMatchObject({ code: "GROUP_OVERLOADED", details: { retryAfterMs: expect.any(Number) as unknown } });
    return true;
  }
}

describe("the chains", () => {
  test("audit/chained continue after a restart with a torn write, and store any string on one line", async () => {
    const { audit, open, edit, disk, clock } = rig();
    expect([await problems(audit), await disk.list("audit"), clock.timerCount]).toEqual([[], [], 0]);
    audit.record(created('żółć\n"\u{1f511}'));
    await audit.close();
    await edit(FIRST, (text) => `${text}{"seq":2,${"x".repeat(2_000)}`);
    const next = open();
    next.record(created("b".repeat(10_000)));
    expect(await targets(next)).toEqual([`${"b".repeat(256)}…`, 'żółć\n"\u{1f511}']);
    expect(await problems(next)).toEqual([]);
  });

  const lines = (order: readonly number[]) => (text: string) => order.map((i) => `${text.split("\n")[i]}\n`).join("");
  test.each([
    ["a changed byte", (text: string) => text.replace('"b"', '"x"'), "line 2: record 2 does not match its hash"],
    ["a removed record", lines([0, 2]), "line 2: record 3 is not the successor of record 1"],
    ["a removed first record", lines([1, 2]), "line 1: record 2 is not the successor of record 0"],
    ["a repeated record", lines([0, 1, 1, 2]), "line 3: record 2 is not the successor of record 2"],
    ["garbage", (text: string) => `{}\n${text}`, "line 1: it is not an audit record"],
    ["a removed last record", lines([0, 1]), "do not end with record 3"],
  ])("audit/chained verify() names %s", async (_, change, problem) => {
    const { audit, edit } = rig();
    for (const name of ["a", "b", "c"]) audit.record(created(name));
    const [{ head } = expect.unreachable()] = await audit.verify();
    expect((await audit.verify(head.hash))[0]).toMatchObject({ records: 3, hasExpected: true, problem: null });
    await edit(FIRST, change);
    expect(await problems(audit)).toEqual([expect.stringContaining(problem)]);
    expect((await audit.verify(head.hash))[0]?.hasExpected).toBe(false);
  });

  test("audit/bounded and audit/recorded-rotation: rotation is valid, and a removed segment is not", async () => {
    const { audit, disk, clock, open } = rig({ auditBytesMax: 1 });
    for (let i = 1; i <= 40; i++) audit.record(created(String(i)));
    await clock.advance(1);
    const files = await disk.list("audit");
    expect([files.length, await problems(audit)]).toEqual([SEGMENTS_MAX, []]);
    expect(await targets(audit)).toEqual(Array.from({ length: SEGMENTS_MAX }, (_, i) => String(40 - i)));
    await disk.remove(`audit/${files[0]}`);
    expect(await problems(open())).toEqual([`audit/${files[0]} is missing`]);
  });

  test("audit/counted-loss entries wait for the disk, and the overflow is recorded", async () => {
    const { audit, clock, fileAt } = rig({ queuedMax: 2 });
    audit.record(created("a"));
    await clock.advance(1);
    const file = await fileAt(FIRST);
    const sync = file.sync.bind(file);
    file.sync = () => Promise.reject(new AlthingError("DISK_FULL", "Cannot write"));
    for (const name of ["b", "c", "d", "e"]) audit.record(created(name));
    await clock.advance(5_000);
    file.sync = sync;
    await clock.advance(60_000);
    expect([await targets(audit), await problems(audit), audit.counts.dropped]).toEqual([["c", "b", "a"], [], 2]);
    expect(await audit.list({ limit: 9, category: "admin" })).toMatchObject([{ action: "audit.dropped", count: 2 }]);
  });

  test("audit/separate-chains failed logins do not displace other records", async () => {
    const { audit, clock } = rig({ auditBytesMax: 1 });
    audit.record(created("a"));
    audit.record({ ...created("b"), outcome: "denied" });
    for (let i = 0; i < 40; i++) {
      audit.logins.failed(attempt("x", `10.0.1.${i}`, "token"), "unknown token");
      audit.record({
        ...created("c"),
        category: "access",
        outcome: "denied",
        user: "(anonymous)",
        address: `10.0.2.${i}`,
      });
    }
    await clock.advance(1);
    expect(await targets(audit)).toEqual(["a", "b"]);
  });

  test("audit/separate-chains a canceled change is recorded, even after a flood of denials", async () => {
    const { audit, clock } = rig();
    const { access, addUser } = memoryAccess({ audit });
    const { principal } = await addUser("anna");
    for (let i = 0; i < 30; i++) audit.record({ ...created(String(i)), outcome: "denied" });
    for (const code of ["ABORTED", "REQUEST_INVALID"] as const) {
      const event = { category: "membership", action: "member.add", target: code } as const;
      const failing = access.audited(principal, event, () => Promise.reject(new AlthingError(code, "Cannot add")));
      await expect(failing).rejects.toMatchObject({ code });
    }
    await clock.advance(1);
    expect(await audit.list({ limit: 9, category: "membership" })).toMatchObject([
      { chain: "changes", target: "ABORTED", outcome: "failure", details: { mayHaveHappened: true } },
    ]);
  });

  test("audit/aggregated a flood yields few records, which count every event", async () => {
    const { audit, clock } = rig();
    for (let i = 0; i < 3_000; i++) {
      const address = i < 1_000 ? "10.0.0.9" : `10.1.${i >> 8}.${i & 255}`;
      isBlocked(() => audit.logins.failed(attempt(`user-${i}`, address), "unknown user"));
      audit.logins.succeeded(attempt("anna", "10.0.0.1"), "anna");
    }
    await clock.advance(600_001);
    const records = await audit.list({ limit: 10_000 });
    expect(records.length).toBeLessThanOrEqual(2 * 200 + 1 + 2);
    expect(records.reduce((sum, { count }) => sum + count, 0)).toBe(6_000);
    expect(records.filter(({ address }) => address === "10.0.0.9")).toHaveLength(21);
    expect((await audit.list({ limit: 9, user: "anna" })).map(({ count }) => count)).toEqual([2_999, 1]);
    expect(clock.timerCount).toBe(0);
  });
});

describe("the rate limit of failed logins", () => {
  const fail = ({ logins }: NodeAudit, login: LoginAttempt): boolean => isBlocked(() => logins.failed(login, "wrong"));
  const pass = ({ logins }: NodeAudit, login: LoginAttempt): boolean => isBlocked(() => logins.succeeded(login, "u"));

  test("login-limit/no-oracle blocks right and wrong passwords alike, and blocked attempts do not extend it", async () => {
    const { audit, clock } = rig();
    const login = attempt("anna", "2001:db8::1");
    expect([1, 2, 3, 4].map(() => fail(audit, login))).toEqual([false, false, false, true]);
    await clock.advance(9_000);
    expect([pass(audit, { ...login, protocol: "etcd", address: "2001:db8::2" }), fail(audit, login)]).toEqual([
      true,
      true,
    ]);
    await clock.advance(1_000);
    expect([pass(audit, login), fail(audit, login), fail(audit, login)]).toEqual([false, false, true]);
    expect(Object.fromEntries(audit.counts.logins)).toEqual({
      "postgresql password failure": 4,
      "postgresql password throttled": 3,
      "postgresql password success": 1,
      "etcd password throttled": 1,
    });
  });

  test("authenticate/serial-guesses: a burst costs no more key derivations than the limit allows", async () => {
    const { audit, clock } = rig();
    let derivations = 0;
    const pbkdf2Sha256: typeof nodeKernels.pbkdf2Sha256 = (...all) => {
      derivations++;
      return nodeKernels.pbkdf2Sha256(...all);
    };
    const ports = { clock, kernels: { ...nodeKernels, pbkdf2Sha256 }, random: new NodeRandom() };
    const node = new NodeAccess({ directory: new MapDirectory(), ports, audit, clusterSecret: () => undefined });
    const authenticator = node.authenticator({ guestAccess: "none" });
    const logIn = (): Promise<unknown> => authenticator.logIn("anna", "guess", { protocol: "http", address: "::1" });
    const outcomes = await Promise.allSettled(Array.from({ length: 50 }, logIn));
    expect([derivations, outcomes.filter(({ status }) => status === "rejected").length]).toEqual([3, 50]);
  });

  test("login-limit/no-remote-lockout guessing from many addresses is slowed, and the user still logs in", () => {
    const { audit } = rig();
    const office = attempt("anna", "10.0.0.1");
    expect([pass(audit, office), fail(audit, office)]).toEqual([false, false]);
    for (let i = 0; i < 20; i++) expect(fail(audit, attempt("anna", `10.9.0.${i}`))).toBe(false);
    expect(fail(audit, attempt("anna", "10.9.0.19"))).toBe(true);
    expect([pass(audit, office), pass(audit, attempt("anna", "10.0.0.2"))]).toEqual([false, false]);
  });

  test.each([
    ["loopback", (i: number) => `${i % 2 === 0 ? "" : "::ffff:"}127.0.${i}.1`, 3],
    ["one IPv6 site", (i: number) => `2001:db8:1:${i}::1`, 15],
  ])("a new address of %s for each guess does not evade the limit", (_, addressOf, allowed) => {
    const { audit } = rig();
    expect(Array.from({ length: 20 }, (__, i) => fail(audit, attempt("anna", addressOf(i)))).indexOf(true)).toBe(
      allowed,
    );
    expect(pass(audit, attempt("anna", "2001:db8:2::1"))).toBe(false);
  });

  test("trying many names blocks the address, except for names that have logged in from it", () => {
    const { audit } = rig();
    pass(audit, attempt("anna", "::ffff:10.0.0.1"));
    expect(Array.from({ length: 16 }, (_, i) => fail(audit, attempt(`u${i}`, "10.0.0.1"))).indexOf(true)).toBe(15);
    expect([pass(audit, attempt("anna", "10.0.0.1")), pass(audit, attempt("mona", "10.0.0.1"))]).toEqual([false, true]);
  });

  test("login-limit/unguessable-passes tokens and known access keys work from the attacker's own address", () => {
    const { audit } = rig({ loginFailuresMax: 1 });
    const [known, fresh] = [attempt("AK1", "10.0.0.1", "access-key"), attempt("AK2", "10.0.0.1", "access-key")];
    const token = attempt("", "10.0.0.1", "token");
    pass(audit, known);
    for (const login of [known, fresh, token]) fail(audit, login);
    expect([known, fresh, token].map((login) => pass(audit, login))).toEqual([false, true, false]);
    expect([known, fresh, token].map((login) => fail(audit, login))).toEqual([true, true, false]);
  });
});
