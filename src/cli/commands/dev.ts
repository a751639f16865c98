/**
 * `althing dev`: runs a local cluster, reports what happens, takes commands from the keyboard, and prints commands to
 * copy. `dev/cluster.ts` manages the processes; this module is the user interface.
 */

import { existsSync, readFileSync } from "node:fs";
import path from "node:path";
import { createInterface } from "node:readline";
import { hasCode } from "../../base/errors.ts";
import { DEV_PROFILE_FILE, findDevProfile } from "../../client/client-profile.ts";
import { fieldOf } from "../../client/http/response-error.ts";
import { makeDirectory } from "../../host/make-directory.ts";
import { replaceFile } from "../../host/private-file.ts";
import { readLocalAuthority } from "../../host/tls/local-authority.ts";
import { CA_FILE } from "../../host/tls/node-certificates.ts";
import { checkDataFormat } from "../../node/data-directory.ts";
import { ADMIN_TOKEN_FILE, openAdminToken } from "../../server/config/admin-token.ts";
import { CA_KEY_FILE } from "../certs/cluster-directory.ts";
import type { CommandContext, GlobalOptions } from "../context.ts";
import { Administrator, type S3Access } from "../dev/administrator.ts";
import { type ClusterEvent, DevCluster } from "../dev/cluster.ts";
import { consoleLink, openPage, writeRedirect } from "../dev/console-link.ts";
import { lockDirectory } from "../dev/directory-lock.ts";
import { hasOtherCredentials } from "../dev/first-user.ts";
import { actionOfKey, actionOfLine, type DevAction, KEYS_HELP } from "../dev/keyboard.ts";
import type { NodeCommand } from "../dev/node-process.ts";
import { actOnNode } from "../dev/page-actions.ts";
import {
  type ClusterPlan,
  directoryOf,
  dirFlag,
  endpointOf,
  HOST,
  nodeFlags,
  planCluster,
  profileOf,
} from "../dev/plan.ts";
import { portHolder, portProblem } from "../dev/port-check.ts";
import { devRestarts } from "../dev/restarts.ts";
import type { ExitName } from "../exit-codes.ts";
import { CliFailure, toFailure } from "../failure.ts";
import { clientHint, hint, hintDirectory, mainFile } from "../invocation.ts";
import { readJsonFile } from "../local-files.ts";
import type { Output } from "../output.ts";
import { type ProfileNode, readProfile, writeProfile } from "../profile.ts";
import { showDuration, showTerm } from "../show.ts";
import { StopRequests } from "../stop-signal.ts";
import { nodeV8Flags } from "../v8-flags.ts";

/** Given the endpoint `http://localhost:7400`, the AWS SDKs put the bucket into the host name by default. */
const DOMAINS = "localhost,s3.localhost";

interface DevOptions extends GlobalOptions {
  readonly nodes?: number;
  readonly port?: number;
  readonly dir: string;
  readonly consensus?: string;
  readonly quorums?: string;
}

export async function dev(context: CommandContext, options: DevOptions): Promise<ExitName> {
  const commandFor =
    (plan: ClusterPlan) =>
    (node: ProfileNode): NodeCommand => ({
      file: process.execPath,
      args: [...nodeV8Flags, mainFile(), ...nodeFlags(plan, node), "--local-tls"],
      env: {
        ALTHING_DOMAINS: process.env["ALTHING_DOMAINS"] ?? DOMAINS,
        ALTHING_ADMIN_TOKEN_FILE: path.join(plan.directory, ADMIN_TOKEN_FILE),
      },
    });
  return await runDev(context, options, commandFor, { hasUsers: true });
}

/** Runs `dev` with any program as the nodes. The tests also use etcd, which does not have Althing's users. */
export async function runDev(
  context: CommandContext,
  options: DevOptions,
  commandFor: (plan: ClusterPlan) => (node: ProfileNode) => NodeCommand,
  { hasUsers = false }: { readonly hasUsers?: boolean } = {},
): Promise<ExitName> {
  const { output } = context;
  const directory = path.resolve(options.dir);
  requireNoNode(directory, options.dir);
  requireNoOtherAuthority(directory, options.dir);
  if (!existsSync(path.join(directory, DEV_PROFILE_FILE)) && (await hasOtherCredentials(directory))) {
    const message = `Cannot start a cluster in ${options.dir}: it would replace the file credentials; nothing was changed`;
    throw new CliFailure("conflict", message, { next: "choose another --dir" });
  }
  await requireCurrentFormat(directory);
  await makeDirectory(directory, { mode: 0o777 }); // it holds logs, which other users may read if the umask allows it
  const problem = (holder: string): string =>
    `Cannot start a cluster in ${directory}: ${holder} already runs one there`;
  const lock = await lockDirectory(directory, problem, "use that one, stop it, or choose another --dir");
  try {
    const existing = await readProfile(directory);
    const { nodes, port, consensus, quorums } = options;
    const plan = planCluster({ directory, nodes, port, consensus, quorums }, existing);
    await requireFreePorts(plan, existing !== undefined);
    await writeProfile(directory, profileOf(plan));
    const ca = publishAuthority(directory);
    const token = hasUsers ? await openAdminToken(path.join(directory, ADMIN_TOKEN_FILE)) : undefined;
    const admin = token === undefined ? undefined : new Administrator(context, plan, { token, ca });
    const reporter = new EventReporter(output, plan, existing !== undefined, endpointsFlag(plan), admin);
    const cluster: DevCluster = new DevCluster({
      plan,
      command: commandFor(plan),
      hasControls: true,
      onEvent: (event) => {
        reporter.onEvent(event);
        if (event.type !== "action-requested") return;
        actOnNode(cluster, event.action, event.id).catch((error: unknown) => output.failure(toFailure(error)));
      },
      restarts: devRestarts,
    });
    return await run(context, cluster, reporter);
  } finally {
    await lock.close();
  }
}

/** Copies the local CA's certificate into the directory, for clients, and returns it. Creates a missing CA. */
function publishAuthority(directory: string): string {
  const file = path.join(directory, CA_FILE);
  const pem = readLocalAuthority().certificate.toString();
  if (!existsSync(file) || readFileSync(file, "utf8") !== pem) replaceFile(file, pem);
  return pem;
}

/** `publishAuthority` may replace only its own copy, and not the certificate of `althing init`, for example. */
function requireNoOtherAuthority(directory: string, name: string): void {
  const has = (file: string): boolean => existsSync(path.join(directory, file));
  if (!has(CA_FILE) || (has(DEV_PROFILE_FILE) && !has(CA_KEY_FILE))) return;
  if (readFileSync(path.join(directory, CA_FILE), "utf8") === readLocalAuthority().certificate.toString()) return;
  const reason = `its ${CA_FILE} is the certificate of another CA; nothing was changed`;
  throw new CliFailure("conflict", `Cannot start a cluster in ${name}: ${reason}`, {
    next: `choose another --dir; ${hint("node --config FILE")} starts a node that ${hint("init")} has configured`,
  });
}

/** A cluster directory inside a node's data directory would appear to be part of it, and be deleted with it. */
function requireNoNode(directory: string, name: string): void {
  if (!["identity", "wal"].every((part) => existsSync(path.join(directory, part)))) return;
  throw new CliFailure("conflict", `Cannot start a cluster in ${name}: it is the data directory of one node`, {
    next: `choose another --dir; ${hint("node --dir DIR")} starts a single node`,
  });
}

/** Runs before the lock, the profile or a log is written, so a directory of another format stays unchanged. */
async function requireCurrentFormat(directory: string): Promise<void> {
  // The start reports a profile or an identity that cannot be read.
  const profile = await readProfile(directory).catch(() => undefined);
  for (const { dir } of profile?.nodes ?? []) {
    const identity = await readJsonFile(path.resolve(directory, dir, "identity"), "failure").catch(() => undefined);
    const format = fieldOf(identity, "format");
    if (typeof format === "number") checkDataFormat(format);
  }
}

interface Entrances {
  readonly s3?: S3Access | undefined;
  /** The console's link. */
  readonly link?: string | undefined;
}

async function run(context: CommandContext, cluster: DevCluster, reporter: EventReporter): Promise<ExitName> {
  const quit = Promise.withResolvers<void>();
  let isStopping = false;
  const close = (): void => {
    if (!isStopping) reporter.closing();
    isStopping = true;
    void cluster.close().then(quit.resolve, quit.reject); // a second request kills the nodes instead of draining them
  };
  const requests = new StopRequests();
  const onSignal = (): void => {
    if (requests.next() !== "same") close();
  };
  process.on("SIGINT", onSignal).on("SIGTERM", onSignal).on("SIGHUP", onSignal);
  let stopInput: () => void = () => undefined;
  try {
    reporter.starting();
    await cluster.start().catch((error: unknown) => {
      if (!isStopping) throw error;
    });
    const entrances = isStopping ? {} : await reporter.openEntrances();
    if (isStopping) {
      await quit.promise;
      return "success";
    }
    reporter.ready(cluster, entrances);
    stopInput = listenForActions(context.output, (action) => {
      if (action.type === "quit") close();
      else
        void act(action, cluster, reporter).catch((error: unknown) => {
          // An error is expected if closing interrupted the start
          if (!isStopping) context.output.failure(toFailure(error));
        });
    });
    await quit.promise;
    reporter.closed();
    return "success";
  } finally {
    stopInput();
    process.off("SIGINT", onSignal).off("SIGTERM", onSignal).off("SIGHUP", onSignal);
  }
}

async function act(
  action: Exclude<DevAction, { type: "quit" }>,
  cluster: DevCluster,
  reporter: EventReporter,
): Promise<void> {
  switch (action.type) {
    case "kill-leader": {
      const running = cluster.nodes().filter((view) => view.state === "ready");
      const id = cluster.leader === 0 ? running[0]?.node.id : cluster.leader;
      if (id === undefined)
        throw new CliFailure("notFound", "Cannot kill a node: none is running", { next: "r restarts them" });
      await cluster.kill(id);
      return;
    }
    case "kill":
      if (!(await cluster.kill(action.id))) {
        throw new CliFailure("notFound", `Cannot kill node ${action.id}: it is not running`, { next: "r restarts it" });
      }
      return;
    case "restart": {
      if (action.id !== undefined) cluster.requireNode(action.id);
      const stopped = cluster
        .nodes()
        .filter(({ state }) => state === "stopped" || state === "waiting")
        .filter((view) => (action.id ?? view.node.id) === view.node.id);
      if (stopped.length === 0) reporter.nothingToRestart();
      else reporter.restarting(stopped.map((view) => view.node.id));
      await Promise.all(stopped.map((view) => cluster.startNode(view.node.id)));
      return;
    }
    case "console": {
      const up = cluster.nodes().find((view) => view.state === "ready") ?? cluster.nodes()[0];
      if (up !== undefined) await reporter.openConsole(up.node);
      return;
    }
    case "status":
      reporter.status(cluster);
      return;
    case "help":
      reporter.help();
      return;
  }
}

/** Reads keys on a terminal, or lines from a pipe with `--json`. Returns the function that stops it. */
function listenForActions(output: Output, onAction: (action: DevAction) => void): () => void {
  const { stdin } = process;
  if (stdin.isTTY) {
    const onData = (chunk: Buffer): void => {
      for (const key of chunk.toString()) {
        const action = actionOfKey(key);
        if (action !== undefined) onAction(action);
      }
    };
    stdin.setRawMode(true).on("data", onData).resume();
    return () => {
      stdin.off("data", onData).setRawMode(false).pause();
    };
  }
  if (!output.json) return () => undefined;
  const lines = createInterface({ input: stdin });
  lines.on("line", (line) => {
    const action = actionOfLine(line);
    if (action !== undefined) onAction(action);
    else output.failure(new CliFailure("usage", `Cannot run "${line}": use kill, restart, status or quit`));
  });
  return () => {
    lines.close();
    if ("unref" in stdin) stdin.unref(); // an open pipe must not keep the process alive; a file does not
  };
}

async function requireFreePorts(plan: ClusterPlan, hasData: boolean): Promise<void> {
  for (const node of plan.nodes) {
    for (const port of [node.port, node.peerPort]) {
      const problem = await portProblem(HOST, port);
      if (problem === undefined) continue;
      if (problem === "not-permitted") {
        throw new CliFailure("permission", `Cannot listen on ${HOST}:${port}: permission denied`, {
          next: "choose ports above 1023 with --port",
        });
      }
      const who = await portHolder(port);
      const other = port + 1_000 <= 65_000 ? port + 1_000 - (port % 100) : 17_400;
      throw new CliFailure("conflict", `Cannot listen on ${HOST}:${port}: ${who} uses this port`, {
        code: "ADDRESS_IN_USE",
        next: hint(`dev --port ${other}${hasData ? " --dir ANOTHER, or stop it" : dirFlag(plan.directory)}`),
      });
    }
  }
}

/** Must run after the directory's profile was written. */
function endpointsFlag(plan: ClusterPlan): string {
  try {
    if (findDevProfile(hintDirectory())?.endpoints.join() === profileOf(plan).endpoints.join()) return "";
  } catch (error) {
    if (!hasCode(error, "CONFIG_INVALID")) throw error; // a broken profile elsewhere must not prevent the start
  }
  return ` --endpoints ${plan.nodes.map((node) => `${HOST}:${node.port}`).join(",")}`;
}

function awsLine({ endpoint, accessKeyId, secretAccessKey }: S3Access): string {
  const key = `AWS_ACCESS_KEY_ID=${accessKeyId} AWS_SECRET_ACCESS_KEY=${secretAccessKey}`;
  return `${key} aws --endpoint-url ${endpoint} s3 ls`;
}

/** Reports events as text on stderr and, once the cluster is ready, as JSON lines on stdout. */
class EventReporter {
  readonly #output: Output;
  readonly #plan: ClusterPlan;
  readonly #hadData: boolean;
  /** The flags with which a command finds this cluster, after a space; empty if it needs none. */
  readonly #endpointsFlag: string;
  /** Undefined if the nodes have no users. */
  readonly #admin: Administrator | undefined;
  readonly #startedAt = performance.now();
  #ready = false;
  #closing = false;
  /** When the cluster lost its leader, to report how long it had none. */
  #leaderlessSince: number | undefined;

  constructor(output: Output, plan: ClusterPlan, hadData: boolean, endpointsFlag: string, admin?: Administrator) {
    this.#admin = admin;
    this.#output = output;
    this.#plan = plan;
    this.#hadData = hadData;
    this.#endpointsFlag = endpointsFlag;
  }

  starting(): void {
    const { nodes, directory } = this.#plan;
    const what = nodes.length === 1 ? "a cluster of one node" : `a cluster of ${nodes.length} nodes`;
    this.#output.note(
      `Starting ${what}, ${this.#hadData ? "with existing data in" : "data in"} ${this.#displayPath(directory)}`,
    );
  }

  onEvent(event: ClusterEvent): void {
    const style = this.#output.noteStyle;
    if (this.#ready) this.#record(event);
    switch (event.type) {
      case "node-started":
        return;
      case "action-requested":
        this.#log(`${style.dim("◌")} console request: ${event.action} node ${event.id}`);
        return;
      case "node-ready":
        this.#log(
          `${style.ok("●")} node ${event.id} listens on ${HOST}:${event.port} ${style.dim(`(pid ${event.pid})`)}`,
        );
        return;
      case "leader-changed": {
        const now = performance.now();
        if (event.leader === 0) {
          this.#leaderlessSince = now;
          return;
        }
        const without =
          this.#leaderlessSince === undefined
            ? ""
            : ` after ${showDuration(now - this.#leaderlessSince)} without a leader`;
        this.#leaderlessSince = undefined;
        this.#log(
          `${style.accent("★")} node ${event.leader} is the leader in term ${showTerm(event.term, this.#plan.consensus)}${style.dim(without)}`,
        );
        return;
      }
      case "node-exited": {
        const { exit } = event;
        const how = exit.signal === null ? `exited with code ${exit.code}` : `was killed (${exit.signal})`;
        const reason = exit.reason === undefined ? "" : `: ${exit.reason}`;
        const down = event.expected && !this.#closing ? style.dim(" and stays down; r restarts it") : "";
        this.#log(`${style.bad("○")} node ${event.id} ${how}${reason}${down}`);
        return;
      }
      case "node-restarts": {
        const which = event.attempt === 1 ? "" : ` (${event.attempt} of ${event.maxAttempts})`;
        this.#log(`${style.dim("↻")} node ${event.id} restarts in ${showDuration(event.inMs)}${which}`);
        return;
      }
      case "node-not-started":
        this.#log(`${style.bad("○")} node ${event.id} did not start: ${event.reason}`);
        return;
      case "node-restarts-exhausted":
        this.#log(
          `${style.bad("✗")} node ${event.id} exited after each of ${event.attempts} starts and stays down. Next: read ${this.#displayPath(event.log)}; r restarts it`,
        );
        return;
    }
  }

  async openEntrances(): Promise<Entrances> {
    const [first] = this.#plan.nodes;
    const s3 = await this.#admin?.s3Access();
    return { s3, link: first && (await this.#linkTo(first)) };
  }

  async #linkTo(node: ProfileNode): Promise<string> {
    return consoleLink(endpointOf(node), await this.#admin?.consoleToken(node));
  }

  ready(cluster: DevCluster, { s3, link }: Entrances): void {
    this.#ready = true;
    const { nodes, directory } = this.#plan;
    this.#output.record({
      event: "ready",
      nodes: cluster.nodes().map(({ node, pid }) => ({
        id: node.id,
        name: node.name,
        port: node.port,
        peerPort: node.peerPort,
        pid,
        dir: directoryOf(this.#plan, node),
        endpoint: endpointOf(node),
      })),
      leader: cluster.leader,
      term: cluster.term,
      dir: directory,
      ...(this.#admin === undefined ? {} : { tokenFile: path.join(directory, ADMIN_TOKEN_FILE), console: link }),
      ...(s3 === undefined ? {} : { s3 }),
    });
    const style = this.#output.noteStyle;
    const endpoints = nodes.map((node) => `${HOST}:${node.port}`);
    const [first] = endpoints;
    const row = (name: string, text: string): void => this.#output.note(`  ${style.dim(name.padEnd(9))} ${text}`);
    this.#output.note();
    this.#output.note(
      style.strong(`Ready in ${showDuration(performance.now() - this.#startedAt)}. Try, in another terminal:`),
    );
    if (link !== undefined) row("console", link);
    row("althing", hint(`kv put greeting hello${this.#endpointsFlag}`));
    // guests/owner-only
    const guestPassword = process.platform === "linux" ? undefined : this.#admin?.guestPassword;
    const psql = guestPassword === undefined ? "psql" : `PGPASSWORD=${guestPassword} psql`;
    if (nodes[0] !== undefined) row("psql", `${psql} -h ${HOST} -p ${nodes[0].port} -U althing althing`);
    if (s3 !== undefined) row("aws", awsLine(s3));
    row("etcdctl", `etcdctl --endpoints=${endpoints.join(",")} get greeting`);
    row("curl", `curl -s http://${first}/v3/kv/range -d '{"key":"${Buffer.from("greeting").toString("base64")}"}'`);
    row("etcd3", `new Etcd3({ hosts: [${endpoints.map((endpoint) => `"http://${endpoint}"`).join(", ")}] })`);
    row("database", clientHint(endpoints.join(",")));
    row("TLS", `the same ports, verified with ${this.#displayPath(path.join(directory, CA_FILE))}`);
    const rest = nodes.length > 1 ? ` … node-${nodes.length}, logs in node-N.log` : ", log in node-1.log";
    row("data", `${this.#displayPath(directory)}/node-1${rest}`);
    this.#output.note();
    this.help();
  }

  help(): void {
    if (process.stdin.isTTY) this.#output.note(this.#output.noteStyle.dim(KEYS_HELP));
  }

  status(cluster: DevCluster): void {
    const nodes = cluster
      .nodes()
      .map(({ node, state, pid }) => ({ id: node.id, state, pid, leader: node.id === cluster.leader }));
    this.#output.record({ event: "status", leader: cluster.leader, term: cluster.term, nodes });
    for (const { id, state, pid, leader } of nodes) {
      const process = pid === undefined ? "" : ` (pid ${pid})`;
      this.#output.note(
        `  node ${id}: ${state}${process}${leader ? `, leads in term ${showTerm(cluster.term, this.#plan.consensus)}` : ""}`,
      );
    }
  }

  /** Confirms the key press immediately, because a node takes a second or two to start. */
  restarting(ids: readonly number[]): void {
    this.#log(`${this.#output.noteStyle.dim("◌")} restarting node ${ids.join(" and node ")}`);
  }

  async openConsole(node: ProfileNode): Promise<void> {
    const url = await this.#linkTo(node);
    const isOpen = await openPage(await writeRedirect(this.#plan.directory, url));
    this.#output.note(isOpen ? `The console is at ${url}` : `Open ${url} in a browser: none was found on this machine`);
  }

  nothingToRestart(): void {
    this.#output.note("Every node is running; k kills one");
  }

  closing(): void {
    this.#closing = true;
    this.#output.note("Shutting down; signal again to stop immediately");
  }

  closed(): void {
    this.#output.record({ event: "stopped" });
    this.#output.note(
      `Stopped. The data is in ${this.#displayPath(this.#plan.directory)}; run the same command to resume`,
    );
  }

  #log(text: string): void {
    const at = showDuration(performance.now() - this.#startedAt).padStart(7);
    this.#output.note(`${this.#output.noteStyle.dim(at)}  ${text}`);
  }

  #record(event: ClusterEvent): void {
    const { type, ...fields } = event;
    if (event.type !== "node-exited") return this.#output.record({ event: type, ...fields });
    const { pid, code, signal, reason } = event.exit;
    this.#output.record({ event: type, id: event.id, expected: event.expected, pid, code, signal, reason });
  }

  /** A path in the working directory is shown relative to it. */
  #displayPath(directory: string): string {
    const relative = path.relative(process.cwd(), directory);
    return relative !== "" && !relative.startsWith("..") ? relative : directory;
  }
}
