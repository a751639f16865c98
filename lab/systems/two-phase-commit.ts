/**
 * The two-phase commit page: three accounts in three tablets with different leaders, and a coordinator that the user
 * can crash between the phases.
 * Source  Gray 1978 (two phases); Gray & Lamport 2006, section 4 (each vote is in a replicated log, so other nodes can
 *         finish the transaction).
 */

import { EMPTY_BYTES, equalBytes } from "../../src/base/bytes.ts";
import { type GroupId, nodeId } from "../../src/base/ids.ts";
import { defaultSettings } from "../../src/config/cluster-settings.ts";
import { decodeKey, encodeKey } from "../../src/database/database-key.ts";
import { jsonText, jsonValues } from "../../src/database/value-codec.ts";
import { containsKey } from "../../src/keyspace/key-range.ts";
import type { AlthingNode } from "../../src/node/node.ts";
import type { TabletReplica } from "../../src/node/tablets/tablet-replicas.ts";
import { valueOf } from "../../src/txn/tablet/stored-value.ts";
import type { TabletLink } from "../../src/txn/tablet-link.ts";
import type { TabletRequest, TabletResponse } from "../../src/txn/tablet-protocol.ts";
import { Cluster, type ClusterClient, callAnyNode, callUntilSuccess, clusterPacket } from "./cluster.ts";
import type { Cell, Exhibit, LogEvent, NodeView, PacketView, RunOptions, System, Table, Task, Tone } from "./system.ts";

const accounts = ["alice", "bob", "carol"] as const;
type Account = (typeof accounts)[number];
const START = 100;
const AMOUNT = 10;
const KEY_BYTES_MAX = 1_024;
const keyOf = (account: string): Uint8Array => encodeKey("look up", account, KEY_BYTES_MAX);

class CommitExhibit implements Exhibit {
  readonly #cluster: Cluster;
  /** The node that coordinates an open transaction. */
  #coordinator = 0;
  #transfers = 0;
  /** The last known state of each node, shown while it is down. */
  readonly #rows = new Map<number, readonly Cell[]>();

  constructor(options: RunOptions) {
    this.#cluster = new Cluster(options, {
      tuning: (node) => ({
        commitForm: "plain",
        controller: { mergeBytes: 0 },
        watchedLink: (link) => this.#watched(node, link),
      }),
      packet: (frame) => this.packet(frame),
      prepare,
      request: (client, what) => (what === "count" ? this.#count(client) : this.#transfer(client)),
    });
  }

  get run(): Cluster["run"] {
    return this.#cluster.run;
  }

  get log(): readonly LogEvent[] {
    return this.#cluster.log;
  }

  nodeViews(): readonly NodeView[] {
    return this.run.nodes().map(({ node, state, instance }) => {
      const name = `n${node}`;
      if (instance === undefined || state !== "running") {
        const shown = state === "running" ? "starting" : state;
        return { node, name, state: shown, role: shown === "off" ? "down" : shown, fact: "", timer: undefined };
      }
      const led = accounts.filter((account) => replicaOf(instance.node, account)?.group.isReadyLeader === true);
      const isCoordinator = node === this.#coordinator;
      const role = isCoordinator ? "coordinator" : led.length === 0 ? "replica" : `leads ${led.join(", ")}`;
      return { node, name, state: isCoordinator ? "leader" : "follower", role, fact: led.join(", "), timer: undefined };
    });
  }

  packet(frame: Uint8Array): PacketView | undefined {
    return clusterPacket(frame, { request: requestView, answer: responseView });
  }

  tables(): readonly Table[] {
    const rows = this.run.nodes().map(({ node, instance }) => {
      if (instance !== undefined)
        this.#rows.set(
          node,
          accounts.map((account) => cellOf(instance.node, account)),
        );
      return { head: `n${node}`, isOff: instance === undefined, cells: this.#rows.get(node) ?? [] };
    });
    const note = `Each account has three replicas. A dashed border marks a prepared write whose outcome is not yet known. The total is always ${START * accounts.length}.`;
    return [{ title: "Accounts", note, rows }, this.#cluster.logs(accounts)];
  }

  /** Transfers rotate through the accounts. The coordinator is a node that leads neither account. */
  async #transfer(client: ClusterClient): Promise<void> {
    const at = this.#transfers++;
    const [from = "alice", to = "bob"] = [accounts[at % 3], accounts[(at + 1) % 3]];
    const { emit } = this.#cluster;
    for (let i = 0; i < client.nodes; i++) {
      const node = (((at % 3) + 2 + i) % client.nodes) + 1;
      emit(
        `A client asks node ${node} to transfer ${AMOUNT} from ${from} to ${to}. Node ${node} is the coordinator.`,
        "data",
      );
      this.#coordinator = node;
      const call = await client.call(node, ({ node: here }) => move(here, from, to));
      if (call.type === "rejected") continue;
      if (this.#coordinator === node) this.#coordinator = 0;
      if (call.type === "response")
        emit(`The transfer is acknowledged: ${AMOUNT} moved from ${from} to ${to}.`, "yes", "commit-point");
      else
        emit(
          "The client gets no response. The outcome is unknown, but both accounts will agree on it.",
          "no",
          "recovery",
        );
      return;
    }
    emit("No node is reachable. No money has moved.", "no");
  }

  /** Reads all accounts from one snapshot. A read that finds a prepared write must determine its outcome. */
  async #count(client: ClusterClient): Promise<void> {
    const { emit } = this.#cluster;
    const call = await callAnyNode(
      client,
      { isIdempotent: true },
      async ({ keyspace }) => await keyspace?.database.getMany(accounts),
    );
    if (call.type !== "response") return emit("The read fails: an account's tablet is unavailable.", "no", "majority");
    const balances = (call.value ?? []).map(Number);
    const sum = balances.reduce((all, one) => all + one, 0);
    const each = balances.map((balance, i) => `${accounts[i] ?? ""} ${balance}`).join(", ");
    emit(`A client reads ${each}: ${sum} in total.`, "yes", "recovery");
  }

  #watched(node: number, link: TabletLink): TabletLink {
    return {
      get routing() {
        return link.routing; // changes with the tablet map
      },
      notify: (process, message) => link.notify(process, message),
      send: (key, request, timeoutMs, done) => {
        this.#onRequest(node, nameOf(key), request);
        return link.send(key, request, timeoutMs, (answer) => {
          this.#onResponse(nameOf(key), request, answer);
          done(answer);
        });
      },
    };
  }

  #onRequest(node: number, account: string, request: TabletRequest): void {
    const { emit } = this.#cluster;
    if (!isAccount(account)) return;
    if (request.type === "prepare") {
      const to = request.work.writes
        .map(({ value }) => (value === undefined ? "nothing" : jsonText(jsonValues.decode(value))))
        .join();
      emit(`Phase 1: node ${node} asks ${account}'s tablet to prepare the new balance ${to}.`, "ask", "prepare");
    } else if (request.type === "decide") {
      const { decision, ifAttempt } = request;
      const who = ifAttempt === undefined ? "The coordinator" : `Node ${node}`;
      emit(
        `${who} writes the decision (${decision.type}) to the log of ${account}'s tablet.`,
        "data",
        ifAttempt === undefined ? "commit-point" : "recovery",
      );
    } else if (request.type === "resolve") {
      emit(
        `Phase 2: node ${node} sends the decision (${request.decision.type}) to ${account}'s tablet.`,
        "quiet",
        "resolve",
      );
    } else if (request.type === "inquire") {
      emit(
        `Recovery: a request is blocked by a transaction whose coordinator has timed out. Node ${node} queries ${account}'s tablet for its status.`,
        "ask",
        "recovery",
      );
    }
  }

  #onResponse(account: string, request: TabletRequest, answer: TabletResponse): void {
    const { emit } = this.#cluster;
    if (!isAccount(account)) return;
    if (answer.type === "unknown" && ["prepare", "decide", "resolve"].includes(request.type)) {
      emit(`The “${request.type}” request to ${account}'s tablet timed out.`, "no", "no-reply");
    } else if (request.type === "prepare" && answer.type === "yes") {
      emit(`The tablet of ${account} votes yes. The new balance is in its log but not yet visible.`, "yes", "prepare");
    } else if (request.type === "prepare" && answer.type === "no") {
      emit(`The tablet of ${account} votes no, so the transaction is retried.`, "no", "prepare");
    } else if (request.type === "decide" && answer.type === "decided") {
      emit(`The decision is durable: ${answer.decision.type}. It can no longer change.`, "yes", "commit-point");
    }
  }
}

const isAccount = (name: string): name is Account => accounts.some((account) => account === name);

function nameOf(key: Uint8Array): string {
  const name = decodeKey(key);
  return typeof name === "string" ? name : "";
}

function tabletOf({ keyspace }: AlthingNode, account: Account): GroupId | undefined {
  const key = keyOf(account);
  return keyspace?.descriptors.find(({ range }) => containsKey(range, key))?.tablet;
}

function replicaOf(node: AlthingNode, account: Account): TabletReplica | undefined {
  const tablet = tabletOf(node, account);
  return [...(node.keyspace?.replicas ?? [])].find((replica) => replica.tablet === tablet);
}

function cellOf(node: AlthingNode, account: Account): Cell {
  const replica = replicaOf(node, account);
  const shade = accounts.indexOf(account) + 1;
  // Not while it splits
  const isHere = replica?.store.isReady === true && containsKey(replica.store.range, keyOf(account));
  if (replica === undefined)
    return { text: `no ${account}`, shade: undefined, isOpen: false, title: "No replica here" };
  if (!isHere) return { text: `${account} …`, shade, isOpen: false, title: "No replica here yet" };
  const value = replica.store.latest(keyOf(account))?.value;
  const text = value === undefined ? "…" : jsonText(jsonValues.decode(valueOf(value)));
  const report = replica.machine.query({ type: "intents", from: EMPTY_BYTES, limit: 1 });
  const isOpen = report.type === "intents" && report.intents.length > 0;
  const title = isOpen ? "A new balance is prepared here" : "No prepared writes";
  return { text: `${account} ${text}`, shade, isOpen, title };
}

/** Creates one tablet per account, each with a different leader. */
async function prepare(client: ClusterClient): Promise<void> {
  await callUntilSuccess(client, 1, async ({ keyspace }) => {
    await keyspace?.database.transaction((tx) => {
      for (const account of accounts) tx.put(account, START);
    });
  });
  for (const account of accounts.slice(1)) {
    await callUntilSuccess(client, 1, async (node) => {
      const key = keyOf(account);
      const held = node.keyspace?.descriptors.find(({ range }) => containsKey(range, key));
      if (held !== undefined && !equalBytes(held.range.from, key)) await node.keyspace?.admin.split(held.tablet, key);
    });
  }
  for (const [i, account] of accounts.entries()) await lead(client, account, i + 1);
}

/** Makes `wanted` the preferred leader of an account's tablet and transfers leadership to it immediately. */
async function lead(client: ClusterClient, account: Account, wanted: number): Promise<void> {
  const order = Array.from({ length: defaultSettings.get("replication.factor") }, (_, i) =>
    nodeId(((wanted - 1 + i) % client.nodes) + 1),
  );
  await callUntilSuccess(client, wanted, async (node) => {
    const tablet = tabletOf(node, account);
    if (tablet !== undefined) await node.keyspace?.admin.move(tablet, order);
  });
  const leads = async (at: AlthingNode): Promise<boolean> => replicaOf(at, account)?.group.isReadyLeader === true;
  for (let asked = wanted; !(await callUntilSuccess(client, wanted, leads)); asked++) {
    await client.call((asked % client.nodes) + 1, async ({ node }) => {
      if (await leads(node)) await replicaOf(node, account)?.group.transferLeader(nodeId(wanted));
    });
    await client.sleep(50);
  }
}

async function move({ keyspace }: AlthingNode, from: string, to: string): Promise<void> {
  await keyspace?.database.transaction(async (tx) => {
    const [had = 0, has = 0] = (await tx.getMany([from, to])).map(Number);
    tx.put(from, had - AMOUNT);
    tx.put(to, has + AMOUNT);
  });
}

function requestView(request: TabletRequest): PacketView | undefined {
  const labels: Partial<Record<TabletRequest["type"], readonly [tone: Tone, text: string]>> = {
    read: ["quiet", "Read the balance."],
    prepare: ["ask", "Prepare this write."],
    decide: ["data", "Record the decision."],
    resolve: ["data", "Apply the decision."],
    inquire: ["ask", "Query the transaction's status."],
  };
  const [tone, text] = labels[request.type] ?? [];
  if (tone === undefined || text === undefined) return undefined;
  return { tone, label: tone === "quiet" ? "" : request.type, text };
}

function responseView(answer: TabletResponse): PacketView | undefined {
  if (answer.type === "yes" || answer.type === "no")
    return { tone: answer.type, label: answer.type, text: `Vote: ${answer.type}.` };
  if (answer.type === "decided") return { tone: "yes", label: "decided", text: `Decided: ${answer.decision.type}.` };
  return { tone: "quiet", label: "", text: "A response." };
}

// ── The tour ──

const logged = ({ log }: Exhibit, pattern: RegExp): boolean => log.some(({ text }) => pattern.test(text));

const tasks: readonly Task[] = [
  {
    text: "Press “Transfer”, and follow the two phases.",
    isDone: (exhibit) => logged(exhibit, /^The transfer is acknowledged/),
    lesson:
      "In phase 1 every tablet votes that it can commit. Only then is the decision recorded, in one place, and phase 2 applies it to all tablets.",
  },
  {
    text: "Stop playback and press “Transfer” again. Step until a tablet has voted yes, then crash the coordinator.",
    isDone: (exhibit) =>
      logged(exhibit, /^The client gets no response/) && exhibit.run.nodes().some(({ state }) => state === "off"),
    lesson:
      "The transaction is now in doubt: tablets that voted yes cannot abort on their own, and the coordinator is down. Classic two-phase commit blocks until the coordinator recovers.",
  },
  {
    text: "Press “Read balances”, then “Play”.",
    isDone: (exhibit) => logged(exhibit, /^Recovery:/) && logged(exhibit, /^A client reads/),
    lesson: `Here the votes and the decision are in replicated logs, so another node can determine the outcome. The total is ${START * accounts.length}: either both balances changed or neither did.`,
  },
];

export const twoPhaseCommit: System = {
  id: "two-phase-commit",
  name: "Two-phase commit",
  summary:
    "A transfer between accounts on different nodes is atomic: both balances change or neither does, even if the coordinator crashes.",
  sizes: [3, 5],
  beginsAtMs: 6_000,
  speed: 100,
  hasNetwork: true,
  requests: [
    { what: "transfer", label: "Transfer", key: "t" },
    { what: "count", label: "Read balances", key: "m" },
  ],
  tasks: () => tasks,
  open: (options) => new CommitExhibit(options),
};
