/**
 * Runs Debian's etcd as one node of a local cluster. It takes the flags of `althing node`, starts etcd with the
 * matching ones, and prints the same events on stdout. This tests the supervisor and the demo against another server.
 *
 * `setpriv --pdeathsig` (util-linux) terminates etcd when this process gets SIGKILL, so both exit like one node.
 */
import { spawn } from "node:child_process";
import path from "node:path";
import { parseArgs } from "node:util";
import { cluster as clusterCalls, maintenance } from "../../api/etcd.ts";
import { clock } from "../../client/clock.ts";
import { GrpcClient } from "../../client/grpc/client.ts";
import { sleep } from "../../ports/clock.ts";

const { values } = parseArgs({
  strict: false,
  options: {
    id: { type: "string", default: "1" },
    name: { type: "string", default: "node-1" },
    dir: { type: "string", default: "." },
    listen: { type: "string", default: "" },
    "peer-listen": { type: "string", default: "" },
    "initial-cluster": { type: "string", default: "" },
  },
});
const id = Number(values["id"]);
const url = `http://${values["listen"]}`;
const peerUrl = `http://${values["peer-listen"]}`;
const members = String(values["initial-cluster"])
  .split(",")
  .map((part) => part.split("="));
const cluster = members.map(([member, address]) => `node-${member}=http://${address}`).join(",");
const ids = new Map<bigint, number>();

const etcd = spawn(
  "setpriv",
  ["--pdeathsig", "KILL", "etcd"].concat(
    ["--name", String(values["name"]), "--data-dir", path.join(String(values["dir"]), "etcd")],
    ["--listen-client-urls", url, "--advertise-client-urls", url],
    ["--listen-peer-urls", peerUrl, "--initial-advertise-peer-urls", peerUrl],
    ["--initial-cluster", cluster, "--heartbeat-interval", "50", "--election-timeout", "500"],
  ),
  { stdio: ["ignore", "ignore", "inherit"] },
);
const emit = (event: Readonly<Record<string, unknown>>): void =>
  void process.stdout.write(`${JSON.stringify(event)}\n`);

let ending = false;
const end = (): void => {
  if (!ending) emit({ event: "draining" });
  ending = true;
  etcd.kill("SIGTERM");
};
process.on("SIGTERM", end);
process.stdin.on("end", end).on("error", end).resume();
etcd.on("exit", (code) => {
  if (!ending) emit({ event: "failed", message: `Cannot continue: etcd exited with code ${code}` });
  process.exit(ending ? 0 : 1);
});

const client = new GrpcClient([url], { timeoutMs: 500 });
let ready = false;
let reported = "";
while (!ending) {
  try {
    const status = await client.unary(maintenance.status, {});
    if (!ready) {
      ready = true;
      emit({ event: "ready", id, pid: process.pid, address: values["listen"], peerAddress: values["peer-listen"] });
    }
    const leader = status.leader === 0n ? 0 : await leaderNumber(status.leader);
    if (leader !== undefined && `${leader}@${status.raftTerm}` !== reported) {
      reported = `${leader}@${status.raftTerm}`;
      emit({ event: "leader-changed", leader, term: status.raftTerm });
    }
  } catch {
    // not started yet, or shutting down
  }
  await sleep(clock, 50);
}

/** etcd chooses random member ids; the member list shows which node each id is. */
async function leaderNumber(leader: bigint): Promise<number | undefined> {
  if (!ids.has(leader)) {
    const list = await client.unary(clusterCalls.list, {});
    for (const member of list.members) {
      const found = /^node-(\d+)$/.exec(member.name);
      if (found !== null) ids.set(member.id, Number(found[1]));
    }
  }
  return ids.get(leader);
}
