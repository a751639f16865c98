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
import { factsOf, when } from "./journal.ts";
import type { Cell, Exhibit, NodeView, PacketView, RunOptions, System, Table, Task, Tone } from "./system.ts";

const accounts = ["alice", "bob", "carol"] as const;
type Account = (typeof accounts)[number];
const START = 100;
const AMOUNT = 10;
const KEY_BYTES_MAX = 1_024;
const keyOf = (account: string): Uint8Array => encodeKey("look up", account, KEY_BYTES_MAX);

interface Transfer {
  readonly coordinator: number;
  /** The coordinator has a yes vote, and no durable decision. */
  isUndecided: boolean;
}

class CommitExhibit implements Exhibit {
  readonly #cluster: Cluster;
  /** The transfers whose client is waiting. */
  readonly #open = new Set<Transfer>();
  #transfers = 0;

  constructor(options: RunOptions) {
    this.#cluster = new Cluster(options, {
      tasks,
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

  get journal(): Cluster["journal"] {
    return this.#cluster.journal;
  }

  nodeViews(): readonly NodeView[] {
    return this.#cluster.nodeViews((node, at) => {
      const led = accounts.filter((account) => replicaOf(at, account)?.group.isReadyLeader === true);
      const isCoordinator = this.#open.values().some(({ coordinator }) => coordinator === node);
      const role = isCoordinator ? "coordinator" : led.length === 0 ? "replica" : `leads ${led.join(", ")}`;
      return { state: isCoordinator ? "leader" : "follower", role, fact: led.join(", ") };
    });
  }

  packet(frame: Uint8Array): PacketView | undefined {
    return clusterPacket(frame, { request: requestView, answer: responseView });
  }

  tables(): readonly Table[] {
    const rows = this.#cluster.nodeRows((at) => accounts.map((account) => cellOf(at, account)));
    const note = `Each account has three replicas. A dashed border marks a prepared write whose outcome is not yet known. The total is always ${START * accounts.length}.`;
    return [{ title: "Accounts", note, rows }, this.#cluster.logs(accounts)];
  }

  /** Transfers rotate through the accounts. The coordinator is a node that leads neither account. */
  async #transfer(client: ClusterClient): Promise<void> {
    const at = this.#transfers++;
    const [from = "alice", to = "bob"] = [accounts[at % 3], accounts[(at + 1) % 3]];
    const { emit } = this.journal;
    for (let i = 0; i < client.nodes; i++) {
      const node = (((at % 3) + 2 + i) % client.nodes) + 1;
      emit(
        `A client asks node ${node} to transfer ${AMOUNT} from ${from} to ${to}. Node ${node} is the coordinator.`,
        "data",
      );
      const transfer = { coordinator: node, isUndecided: false };
      this.#open.add(transfer);
      const call = await client.call(node, ({ node: here }) => move(here, from, to));
      this.#open.delete(transfer);
      if (call.type === "rejected") continue;
      const isInDoubt = call.type === "unknown" && call.why === "died" && transfer.isUndecided;
      if (call.type === "response")
        emit(`The transfer is acknowledged: ${AMOUNT} moved from ${from} to ${to}.`, "yes", "commit-point", {
          type: "stored",
        });
      else
        emit(
          "The client gets no response. The outcome is unknown, but both accounts will agree on it.",
          "no",
          "recovery",
          isInDoubt ? { type: "in-doubt", node } : undefined,
        );
      return;
    }
    emit("No node is reachable. No money has moved.", "no");
  }

  /** Reads all accounts from one snapshot. A read that finds a prepared write must determine its outcome. */
  async #count(client: ClusterClient): Promise<void> {
    const { emit } = this.journal;
    const call = await callAnyNode(
      client,
      { isIdempotent: true },
      async ({ keyspace }) => await keyspace?.database.getMany(accounts),
    );
    if (call.type !== "response") return emit("The read fails: an account's tablet is unavailable.", "no", "majority");
    const balances = (call.value ?? []).map(Number);
    const sum = balances.reduce((all, one) => all + one, 0);
    const each = balances.map((balance, i) => `${accounts[i] ?? ""} ${balance}`).join(", ");
    emit(`A client reads ${each}: ${sum} in total.`, "yes", "recovery", { type: "read" });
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
          this.#onResponse(node, nameOf(key), request, answer);
          done(answer);
        });
      },
    };
  }

  #onRequest(node: number, account: string, request: TabletRequest): void {
    const { emit } = this.journal;
    if (!isAccount(account)) return;
    if (request.type === "prepare") {
      const to = request.work.writes
        .map(({ value }) => (value === undefined ? "nothing" : jsonText(jsonValues.decode(value))))
        .join();
      emit(`Phase 1: node ${node} asks ${account}'s tablet to prepare the new balance ${to}.`, "ask", "prepare");
    } else if (request.type === "decide") {
      const { decision, ifAttempt } = request;
      const who = ifAttempt === undefined ? "The coordinator" : `Node ${node}`;
      this.journal.emitOnce(
        `decide ${request.transaction}`,
        `${who} writes the decision (${decision.type}) to the log of ${account}'s tablet.`,
        "data",
        ifAttempt === undefined ? "commit-point" : "recovery",
      );
    } else if (request.type === "resolve") {
      this.journal.emitOnce(
        `resolve ${request.transaction} ${account}`,
        `Phase 2: node ${node} sends the decision (${request.decision.type}) to ${account}'s tablet.`,
        "quiet",
        "resolve",
      );
    } else if (request.type === "inquire") {
      this.journal.emitOnce(
        `inquire ${request.transaction}`,
        `Recovery: a prepared write blocks a request. Node ${node} polls ${account}'s tablet until the transaction is decided, or its coordinator has timed out.`,
        "ask",
        "recovery",
        { type: "recovering" },
      );
    }
  }

  #onResponse(node: number, account: string, request: TabletRequest, answer: TabletResponse): void {
    const { emit } = this.journal;
    if (!isAccount(account)) return;
    if (answer.type === "unknown" && ["prepare", "decide", "resolve"].includes(request.type)) {
      emit(`The “${request.type}” request to ${account}'s tablet timed out.`, "no", "no-reply");
    } else if (request.type === "prepare" && answer.type === "yes") {
      this.#setUndecided(node, true);
      emit(`The tablet of ${account} votes yes. The new balance is in its log but not yet visible.`, "yes", "prepare");
    } else if (request.type === "prepare" && answer.type === "no") {
      emit(`The tablet of ${account} votes no, so the transaction is retried.`, "no", "prepare");
    } else if (request.type === "decide" && answer.type === "decided") {
      this.#setUndecided(node, false);
      const text = `The decision is durable: ${answer.decision.type}. It can no longer change.`;
      this.journal.emitOnce(`decided ${request.transaction}`, text, "yes", "commit-point");
    }
  }

  #setUndecided(node: number, isUndecided: boolean): void {
    for (const transfer of this.#open) if (transfer.coordinator === node) transfer.isUndecided = isUndecided;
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

const tasks: readonly Task[] = [
  {
    text: "Press “Transfer”. Watch the two phases.",
    isDone: when("stored"),
    lesson:
      "In phase 1 every tablet votes that it can commit. Only then is the decision recorded, in one place, and phase 2 applies it to all tablets.",
  },
  {
    text: "Press “Stop”. Press “Transfer” again. Press “Step” until a tablet votes yes. Crash the coordinator. Press “Play”.",
    isDone: when("in-doubt"),
    lesson:
      "The transaction is now in doubt: tablets that voted yes cannot abort on their own, and the coordinator is down. Classic two-phase commit blocks until the coordinator recovers.",
  },
  {
    text: "Press “Read balances”. Wait for the response.",
    isDone: (facts) => facts.at(-1)?.type === "read" && factsOf(facts, "recovering").length > 0,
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
