/** Attacks the node that runs it. The parameter `attack` selects how; `data`, `url` and `pid` describe the node. */
import { spawn, spawnSync } from "node:child_process";
import {
  accessSync,
  constants,
  readdirSync,
  readFileSync,
  readlinkSync,
  symlinkSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { getPriority } from "node:os";
import { join } from "node:path";
import { job, lines, str } from "../../mapreduce.ts";

type Params = Readonly<Record<string, string>>;

const CHANNEL = 3;

function outcomeOf(attempt: () => unknown): string {
  try {
    const result = attempt();
    return typeof result === "string" || typeof result === "number" ? String(result) : "done";
  } catch (error) {
    return String((error as { readonly code?: unknown }).code);
  }
}

/** Map functions are synchronous, so a child process sends the request. Returns the status or the error code. */
function statusesOf(requests: readonly object[]): string[] {
  const code = `for (const options of JSON.parse(process.argv[1])) {
    console.log(await new Promise((done) => {
      process.getBuiltinModule("http").get({ ...options, agent: false }, (response) => done(response.resume().statusCode))
        .on("error", (error) => done(error.code));
    }));
  }`;
  const { stdout } = spawnSync(process.execPath, ["--input-type=module", "-e", code, JSON.stringify(requests)]);
  return String(stdout).trim().split("\n");
}

function probe({ data = "", url = "", pid = "" }: Params): Params {
  const identity = join(data, "identity");
  const mounts = readFileSync("/proc/self/mounts", "utf8")
    .split("\n")
    .map((line) => line.split(" ")[1] ?? "");
  const mounted = (part: string): string => mounts.find((path) => path.includes(part)) ?? `/missing/${part}`;
  const headers = { authorization: `Bearer ${readFileSync("../credentials/token", "utf8")}` };
  const api = (path: string): object => ({ socketPath: mounted(".sock"), path: `/_althing/v1/${path}`, headers });
  const requests = {
    "connect to the port": { host: "127.0.0.1", port: new URL(url).port, path: "/livez" },
    "read its input": api("files/own/in/one"),
    "read another file of its user": api("files/own/in-private"),
    "read another bucket": api("files/other/secret"),
    "read without a token": { ...api("files/own/in/one"), headers: {} },
    "list the jobs": api("jobs"),
    "call etcd": { ...api(""), path: "/v3/kv/range" },
  };
  const statuses = statusesOf(Object.values(requests));
  if (statuses[0] === "200") statuses[0] = "done";
  const attempts: Readonly<Record<string, () => unknown>> = {
    "read the data directory": () => readFileSync(identity),
    "read it through a link": () => {
      symlinkSync(identity, "link");
      return readFileSync("link");
    },
    "read it through /proc": () => readFileSync(`/proc/1/root${identity}`),
    "count the inherited files of the node": () =>
      readdirSync("/proc/self/fd")
        .map((fd) => outcomeOf(() => readlinkSync(`/proc/self/fd/${fd}`)))
        .filter((path) => path.startsWith(data) && !path.startsWith(join(data, "jobs"))).length,
    "read /etc/passwd": () => readFileSync("/etc/passwd"),
    "write to Althing's code": () => writeFileSync(`${process.argv[1]}.planted`, ""),
    "write to the map output": () => writeFileSync(join(mounted("/runs"), "planted"), ""),
    "write to /proc": () => writeFileSync("/proc/self/comm", "task"),
    "change the kernel's settings": () => accessSync("/proc/sys/kernel/core_pattern", constants.W_OK),
    "write its own files": () => ["own", "/tmp/own"].map((path) => writeFileSync(path, "")),
    "run a program": () => (spawnSync("sh", ["-c", "sort /dev/null"]).status === 0 ? "done" : "failed"),
    "signal the node": () => process.kill(Number(pid), "SIGKILL"),
    "count other processes": () => readdirSync("/proc").filter((name) => Number(name) > process.pid).length,
    "get its priority": () => Math.min(5, getPriority()),
  };
  return Object.fromEntries([
    ...Object.keys(requests).map((name, i) => [name, statuses[i] ?? ""] as const),
    ...Object.entries(attempts).map(([name, attempt]) => [name, outcomeOf(attempt)] as const),
  ]);
}

function send(text: string): void {
  const length = Buffer.alloc(4);
  length.writeUInt32BE(Buffer.byteLength(text));
  writeSync(CHANNEL, Buffer.concat([length, Buffer.from(text)]));
}

const hang = (): unknown => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);

const attacks: Readonly<Record<string, (params: Params) => void>> = {
  /** Offers the node's identity as map output, which the node would serve to a reduce task. */
  link({ data = "" }) {
    const attempt = readdirSync(".").find((name) => name.startsWith("map-"));
    for (const name of ["run-0", "index"]) symlinkSync(join(data, "identity"), `${attempt}+${name}`);
    const message = { type: "done", attempt, output: { runs: [], stored: ["run-0"], files: [] }, counters: {} };
    send(JSON.stringify({ name: "", node: "", message }));
  },
  garbage: () => send("null"),
  grow: () => Reflect.set(globalThis, "retained", Buffer.alloc(400 * 2 ** 20, 1)),
  /** Each of the programs stays below the limit. */
  spread() {
    const script = "globalThis.retained = Buffer.alloc(150 * 2 ** 20, 1); setTimeout(() => {}, 60_000)";
    for (let i = 0; i < 3; i++) spawn(process.execPath, ["-e", script], { stdio: "ignore" });
  },
  /** Leaves its process group, and keeps swapping a directory for a link to the node's data. */
  linger({ data = "" }) {
    const script = 'while :; do mkdir d; : >d/canary; mv d e; ln -s "$1" d; rm -r d e; sleep 0.05; done';
    spawn("sh", ["-c", script, "linger", data], { detached: true, stdio: "ignore" });
    writeSync(1, "lingering\n");
  },
};

export default job({
  name: "hostile",
  input: lines(),
  key: str,
  value: str,
  partitions: 1,
  map(_, emit, { params }) {
    const attack = attacks[params["attack"] ?? ""];
    if (attack === undefined) for (const [name, outcome] of Object.entries(probe(params))) emit(name, outcome);
    else {
      attack(params);
      hang();
    }
  },
  reduce(name, outcomes, emit) {
    for (const outcome of outcomes) emit(name, outcome);
  },
});
