/** How `althing status` judges the responses. The calls themselves: `test/e2e/cli-*.test.ts`. */
import { describe, expect, onTestFinished, test } from "vitest";
import { diagnoseCluster } from "../../client/health/diagnose-cluster.ts";
import type { MemberReport } from "../../client/health/member-report.ts";
import { type Member, StatusResponse } from "../../coordination/messages.ts";
import { setConnectionFlags } from "../invocation.ts";
import { diagnose } from "./advice.ts";
import { appliedBy, reportJson, reportRow, statusColumns } from "./view.ts";

const member = (id: bigint, parts: Partial<Member> = {}): Member => ({
  id,
  name: `node-${id}`,
  peerUrls: [],
  clientUrls: [],
  isLearner: false,
  isAcceptor: false,
  isDataOnly: false,
  ...parts,
});
const up = (id: bigint, parts: Parameters<typeof StatusResponse.make>[0] = {}) => ({
  member: member(id),
  status: StatusResponse.make({ leader: 1n, raftIndex: 100, raftAppliedIndex: 100, ...parts }),
  unreachableReason: undefined,
});
const down = (id: bigint) => ({ member: member(id), status: undefined, unreachableReason: "connection refused" });

describe("judge()", () => {
  test("a healthy cluster has no problems", () => {
    expect(diagnose([up(1n), up(2n), up(3n)])).toEqual([]);
  });

  test("a member that is down is named, with the command that removes it", () => {
    const [advice, ...more] = diagnose([up(1n), up(2n), down(3n)]);
    expect(more).toEqual([]);
    expect(advice?.problem).toBe("node-3 is unreachable: connection refused");
    expect(advice?.next).toContain("member remove 3");
  });

  test("a member that rejects the client's certificate is not to be started or removed", () => {
    const unreachableReason = "this client was rejected: its certificate has expired";
    const [advice] = diagnose([up(1n), up(2n), { ...down(3n), unreachableReason }]);
    expect(advice?.next).toMatch(/^it is running: check its certificate files/);
  });

  test("a member that rejects the client's token is not to be started or removed", () => {
    const unreachableReason = "Cannot authenticate: the token is not valid";
    const [advice] = diagnose([up(1n), up(2n), { ...down(3n), unreachableReason }]);
    expect(advice?.next).toMatch(/^it is running: use credentials/);
  });

  test("a lost majority is the first problem", () => {
    const [first, ...each] = diagnose([up(1n, { leader: 0n }), down(2n), down(3n)]);
    expect(first?.problem).toBe("1 of 3 voters are reachable, 2 are required: writes are unavailable");
    expect(each.map(({ next }) => next)).toEqual(["start it", "start it"]); // a removal needs a majority
  });

  test("no recovery is advised if only this client cannot reach a majority", () => {
    const [first] = diagnose([up(1n, { leader: 2n }), down(2n), down(3n)]);
    expect(first?.problem).toContain("node-1 has a leader");
    expect(first?.next).not.toContain("recover");
  });

  test("a node with an empty directory whose initial members do not respond is told to join, not to recover", () => {
    const waiting = up(3n, { leader: 0n, errors: ["node 1 did not respond yet"], errorCodes: ["bootstrap-pending"] });
    const advice = diagnose([down(1n), down(2n), waiting]);
    expect(advice[0]?.problem).toBe(
      "1 of 3 voters are reachable, 2 are required; but no reachable node has joined a cluster",
    );
    expect(advice[0]?.next).toContain("--join");
    expect(advice.at(-1)?.next).toContain("--join");
    expect(advice.filter(({ next }) => next.includes("recover"))).toEqual([]);
    const survivor = up(1n, { leader: 0n });
    expect(diagnose([survivor, down(2n), waiting, down(4n), down(5n)])[0]?.next).toContain("recover");
  });

  test("a learner does not count for a majority", () => {
    expect(diagnose([up(1n), { ...down(2n), member: member(2n, { isLearner: true }) }])).toHaveLength(1);
  });

  test("no leader, an alarm and a lag are each named", () => {
    expect(diagnose([up(1n, { leader: 0n })])[0]?.problem).toBe("the cluster has no leader");
    expect(diagnose([up(1n, { errors: ["memberID:1 alarm:NOSPACE"] })])[0]?.problem).toContain("NOSPACE");
    expect(diagnose([up(1n, { raftIndex: 9_000, raftAppliedIndex: 9_000 }), up(2n)])[0]?.problem).toContain(
      "8900 entries behind",
    );
  });
});

describe("judge() advises by what a member reports", () => {
  const reporting = (error: string, code: string) => [
    up(1n),
    up(2n, {
      leader: 0n,
      errors: [error],
      ...(code === "from etcd" ? { errorCodes: [], consensus: "" } : { errorCodes: [code], consensus: "raft" }),
    }),
  ];
  test.each([
    ["from etcd", "etcdserver: no leader", "peer ports"],
    ["from etcd", "memberID:2 alarm:NOSPACE ", "delete keys and compact, or free disk space"],
    ["from etcd", "memberID:2 alarm:CORRUPT ", "member remove 2 --endpoints a:1,"],
    ["no-space", "memberID:2 alarm:NOSPACE ", "delete rows, files or branches"],
    ["corrupt", "memberID:2 alarm:CORRUPT ", "restart the corrupt node"],
    ["engine-mismatch", "node 3 runs raft, and node 2 runs paxos", "with the cluster's consensus engine"],
    [
      "foreign-cluster",
      "node 1 belongs to cluster 38ba460a, and node 3 to cluster d752b891",
      "belongs to another cluster",
    ],
    ["no-majority", "no majority: nodes 1 and 3 are unreachable", "peer ports of those nodes"],
    ["certificate", "a peer that claims to be node 4 has no certificate", "--certs-dir"],
    [
      "bootstrap-pending",
      "a new cluster starts when all its initial members have connected, and node 3 did not respond yet",
      "start every node",
    ],
    ["a-future-code", "something new", "check that node's log"],
    ["other", "no secret and no leader: the wording does not matter", "check that node's log"],
  ])("%s: %s", (code, error, next) => {
    setConnectionFlags({ endpoints: "a:1" });
    onTestFinished(() => setConnectionFlags({}));
    const [advice, ...more] = diagnose(reporting(error, code));
    expect(more).toEqual([]);
    expect(advice?.problem).toBe(`node-2 reports ${error.trim()}`);
    expect(advice?.next).toContain(next);
  });

  test("a lost majority is reported only once", () => {
    const lost = up(1n, {
      leader: 0n,
      errors: ["no majority: nodes 2 and 3 are unreachable"],
      errorCodes: ["no-majority"],
    });
    const problems = diagnose([lost, down(2n), down(3n)]).map((advice) => advice.problem);
    expect(problems).toHaveLength(3);
    expect(problems[0]).toContain("1 of 3 voters are reachable");
    expect(problems.filter((problem) => problem.includes("no majority"))).toEqual([]);
  });

  test("without a leader it does not advise a removal, which would fail", () => {
    expect(diagnose([up(1n, { leader: 0n }), up(2n, { leader: 0n }), down(3n)]).at(-1)?.next).toBe("start it");
  });

  test("a missing leader is reported only once", () => {
    const lost = { leader: 0n, errors: ["etcdserver: no leader"] };
    expect(diagnose([up(1n, lost), up(2n, lost)]).map((advice) => advice.problem)).toEqual([
      "the cluster has no leader",
    ]);
  });
});

describe("a node that is no member", () => {
  const error = "the member has been removed from the cluster";
  const removed = { ...up(3n, { leader: 0n, removedAsOf: 42, raftIndex: 40, errors: [error] }), isNonMember: true };
  const plain = { ok: String, bad: String, accent: String };
  const titles = statusColumns.map((column) => (typeof column === "string" ? column : column.title));
  const cells = (report: MemberReport): Readonly<Record<string, string>> => {
    const row = reportRow(report, appliedBy([report, up(1n)]), plain);
    return Object.fromEntries(row.map((cell, i) => [titles[i] ?? "", typeof cell === "string" ? cell : cell.text]));
  };

  test("a removed node is shown as removed in the table and in JSON, without a lag", () => {
    expect(cells(removed)).toMatchObject({ ROLE: "removed", HEALTH: "removed at index 42", LAG: "-" });
    const json = reportJson(removed, 100);
    expect(json).toMatchObject({ id: "3", role: "removed", removedAsOf: 42 });
    expect(json).not.toHaveProperty("lag");
    expect(reportJson(up(1n), 100)).not.toHaveProperty("removedAsOf");
  });

  test("a removed node is one problem: it is not a missing voter and does not affect the lag", () => {
    const [advice, ...more] = diagnose([up(1n), up(2n), removed]);
    expect(more).toEqual([]);
    expect(advice?.problem).toBe("node-3 was removed from the cluster (at index 42) and still runs");
    expect(advice?.next).toContain("stop it and delete its data directory");
    const ahead = up(3n, { removedAsOf: 42, raftIndex: 90_000, raftAppliedIndex: 90_000 });
    expect(diagnose([up(1n), up(2n), ahead])).toHaveLength(1);
    expect(appliedBy([up(1n), ahead])).toBe(100);
    expect(
      diagnose([up(1n), up(2n), removed, removed, removed])
        .map(({ problem }) => problem)
        .join(),
    ).not.toContain("voters");
  });

  test("the advice for a removed node does not repeat the endpoints, which may name that node", () => {
    const commands = { local: (args: string) => args, remote: (args: string) => `${args} --endpoints node-3` };
    const [advice] = diagnoseCluster([up(1n), up(2n), removed], commands);
    expect(advice?.next).toContain("member add");
    expect(advice?.next).not.toContain("node-3");
  });

  test("a node that does not know of its removal, or belongs to another cluster, is named by its address", () => {
    const of = (clusterId: bigint) => ({ header: { clusterId, memberId: 9n, revision: 1, raftTerm: 1 } });
    const at = { ...member(9n, { name: "", clientUrls: ["http://127.0.0.1:7420"] }) };
    const stray = { ...up(9n, of(7n)), member: at, isNonMember: true };
    expect(cells(stray)).toMatchObject({ ROLE: "non-member", HEALTH: "not a member", LAG: "-" });
    const [same, ...more] = diagnose([up(1n, of(7n)), stray]);
    expect(more).toEqual([]);
    expect(same?.problem).toBe("http://127.0.0.1:7420 responds, but is not a member of this cluster");
    expect(same?.next).toBe("stop that node if it was removed");
    expect(diagnose([up(1n, of(8n)), stray])[0]?.next).toContain("another cluster");
  });
});
