/**
 * An acceptor (a member with a log and no state) from outside: which log starts it accepts from others, and what it
 * says of its own log.
 */
import { crc32 } from "node:zlib";
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { type LogIndex, logIndex, nodeId } from "../../base/ids.ts";
import type { Configuration, Member } from "../contract/configuration.ts";
import type { CoreOptions, Effects, LogStart } from "../contract/core.ts";
import { type LogRecord, RecordKind } from "../contract/record.ts";
import { startRecord } from "../contract/start-record.ts";
import { type Ballot, ballotOf, NO_BALLOT } from "./ballot.ts";
import { paxosWith } from "./core-factory.ts";
import { decodePaxosMessage, encodePaxosMessage, type PaxosMessage } from "./messages.ts";
import type { Paxos } from "./paxos.ts";
import { type SlotValue, ValueTag } from "./value.ts";

const n = nodeId;
const at = (index: number): LogIndex => logIndex(index);
const member = (id: number, acceptor: boolean): Member => ({
  id: n(id),
  incarnation: 2,
  role: "voter",
  promote: false,
  ...(acceptor ? { acceptor: true } : {}),
  name: `n${id}`,
  address: `n${id}:1`,
  clientUrls: [],
});
const group = (...acceptors: readonly number[]): Configuration => ({
  members: [1, 2, 3].map((id) => member(id, acceptors.includes(id))),
  outgoing: [],
});
const ballot: Ballot = ballotOf({ era: 0, round: 1, node: 1 });
const value = (text: string): SlotValue => {
  const body = utf8(text);
  return { tag: ValueTag.command, origin: ballot, body, bodyCrc: crc32(body) };
};
const options: CoreOptions = {
  id: n(3),
  incarnation: 2,
  heartbeatMs: 10,
  electionMs: 100,
  leaseMs: 0,
  priority: 0,
  uncommittedEntriesMax: 100,
  uncommittedBytesMax: 10_000,
  inflightMessagesMax: 4,
  inflightBytesMax: 10_000,
  messageBytesMax: 1_000,
  random: () => 0.5,
  crc32,
};

class Bench {
  core: Paxos;
  readonly disk: LogRecord[] = [];
  readonly #logOnly: boolean;

  constructor(configuration: Configuration, logOnly = true) {
    this.#logOnly = logOnly;
    this.core = this.#made({ index: at(0), term: NO_BALLOT, chain: 0, configuration });
  }

  #made(start: LogStart): Paxos {
    const core = paxosWith({ logOnly: this.#logOnly })(
      options,
      { start, records: [...this.disk], damagedUpTo: undefined },
      0,
    );
    return core as Paxos; // the factory of this engine makes nothing else
  }

  /** Restarts as its host does after a crash: the log begins at the newest durable start. */
  restart(configuration: Configuration): void {
    const record = this.disk.findLast((r) => r.kind === RecordKind.start);
    const { index = at(0), term = NO_BALLOT, chain = 0 } = record ?? {};
    this.core = this.#made({ index, term, chain, configuration });
  }

  step(from: number, message: PaxosMessage): Effects {
    return this.core.step({ type: "message", from: n(from), frame: encodePaxosMessage(message) }, 0);
  }

  sync({ persist }: Effects): Effects | undefined {
    if (persist === undefined) return undefined;
    this.disk.push(...persist.records);
    return this.core.step({ type: "durable", ticket: persist.ticket }, 0);
  }

  /** Sends a heartbeat and returns the response. */
  beat(chosen = 0): Extract<PaxosMessage, { type: "heartbeat-response" }> | undefined {
    const effects = this.step(1, { type: "heartbeat", ballot, round: 1, chosen: at(chosen) });
    this.sync(effects);
    return sent(effects).find((m) => m.type === "heartbeat-response");
  }
}

const sent = ({ send }: Effects): PaxosMessage[] => send.map(({ frame }) => decodePaxosMessage(frame));
const start = (index: number, chain = 7): LogStart => ({
  index: at(index),
  term: ballot,
  chain,
  configuration: group(3),
});
const move = (index: number): PaxosMessage => ({ type: "move-start", ballot, start: start(index) });

describe("an acceptor without a state", () => {
  test("that is behind begins its log where the leader says, and reports that only when it is durable", () => {
    const bench = new Bench(group(3));
    expect(bench.beat()?.chosen).toBe(0);
    const effects = bench.step(1, move(50));
    expect(effects.persist?.records.map((r) => [r.kind, r.index])).toContainEqual([RecordKind.start, 50]);
    expect(bench.beat()?.chosen, "before it is on disk").toBe(0);
    expect(bench.sync(effects)?.events).toContainEqual({ type: "moved", index: 50 });
    expect(bench.beat()?.chosen).toBe(50);
    bench.restart(group(3));
    expect(bench.core.status()).toMatchObject({ commit: 50, first: 51 });
  });

  test("ignores a lower start, and any start while one is being written", () => {
    const bench = new Bench(group(3));
    bench.sync(bench.step(1, move(50)));
    expect(bench.step(1, move(40)).persist).toBeUndefined();
    const first = bench.step(1, move(60));
    expect(bench.step(1, move(70)).persist).toBeUndefined();
    bench.sync(first);
    expect(bench.core.commit).toBe(60);
  });

  test("trims slots that it holds, keeps the ones above, and returns nothing for applying", () => {
    const bench = new Bench(group(3));
    const values = ["a", "b", "c"].map(value);
    const taken = bench.step(1, { type: "accept", ballot, chosen: at(0), first: at(1), values });
    expect(bench.sync(taken)?.committed).toEqual([]);
    expect(bench.beat(2)?.chosen).toBe(2);
    const here = bench.core.startAt(at(2));
    if (here === undefined) throw new Error("slot 2 is chosen and in the log");
    bench.sync(bench.step(1, { type: "move-start", ballot, start: here }));
    expect(bench.core.status()).toMatchObject({ commit: 2, first: 3, last: 3 });
    bench.restart(group(3));
    expect(bench.core.status()).toMatchObject({ commit: 2, first: 3, last: 3 });
  });

  test("rejects a start that lies on another log", () => {
    const bench = new Bench(group(3));
    bench.sync(bench.step(1, { type: "accept", ballot, chosen: at(0), first: at(1), values: [value("a")] }));
    bench.beat(1);
    expect(() => bench.step(1, { type: "move-start", ballot, start: start(1, 1) })).toThrow("paxos/chosen-by-quorum");
  });

  test("ignores a start from a node that does not lead the named ballot", () => {
    const bench = new Bench(group(3));
    const effects = bench.step(2, move(50));
    expect([effects.persist, bench.core.commit]).toEqual([undefined, 0]);
  });

  test("never campaigns, and has no timer for it", () => {
    const { core } = new Bench(group(3));
    expect(core.deadlineMs).toBe(Number.POSITIVE_INFINITY);
    expect(core.step({ type: "tick" }, 10_000).send).toEqual([]);
    expect(core.role).toBe("follower");
  });

  test("tells the other voters what is chosen when it has no leader, because they may not know that they vote", () => {
    const bench = new Bench(group(3));
    bench.sync(bench.step(1, move(5)));
    const { core } = bench;
    expect(sent(core.step({ type: "tick" }, core.deadlineMs))).toMatchObject([
      { type: "chosen-values", chosen: 5 },
      { type: "chosen-values", chosen: 5 },
    ]);
    expect(core.role).toBe("follower");
  });

  test("responds to the announcement of a node that lags, although it remembers a leader", () => {
    const bench = new Bench(group(3));
    bench.sync(bench.step(1, move(5)));
    bench.beat(5);
    const announce = (chosen: LogIndex): PaxosMessage[] =>
      sent(bench.step(4, { type: "chosen-values", after: chosen, start: at(0), chosen, values: [] }));
    expect([announce(at(4)), announce(at(5))]).toMatchObject([[{ type: "chosen-values", chosen: 5 }], []]);
  });

  test("acknowledges nothing if the configuration says that it has a state", () => {
    const bench = new Bench(group());
    const effects = bench.step(1, { type: "accept", ballot, chosen: at(0), first: at(1), values: [value("a")] });
    const answers = [...sent(effects), ...sent(bench.sync(effects) ?? effects)].map(({ type }) => type);
    expect(answers).not.toContain("accepted");
    expect(bench.beat()?.isMute).toBe(true);
  });
});

describe("a member with a state", () => {
  test("ignores a new log start, and does not campaign if the configuration says that it is an acceptor", () => {
    const bench = new Bench(group(3), false);
    expect(bench.step(1, move(50)).persist).toBeUndefined();
    expect([bench.core.commit, bench.core.deadlineMs]).toEqual([0, Number.POSITIVE_INFINITY]);
  });

  test("offers its own log start, once that is durable, to an acceptor that lacks trimmed slots, and no snapshot", () => {
    const bench = new Bench(group(2), false);
    bench.sync(bench.core.step({ type: "installed", start: { ...start(50), configuration: group(2) } }, 0));
    bench.disk.push(startRecord(start(50), crc32));
    const effects = bench.step(2, { type: "fetch-chosen", after: at(3), held: [] });
    expect(sent(effects)).toContainEqual(expect.objectContaining({ type: "offer-start", fromAcceptor: false }));
    expect(effects.events.map(({ type }) => type)).not.toContain("need-snapshot");
  });

  test("reports a chosen slot only when the record that it is chosen is durable", () => {
    const bench = new Bench(group(1), false); // node 1 leads although it is an acceptor: that does not matter here
    bench.sync(bench.step(1, { type: "accept", ballot, chosen: at(0), first: at(1), values: [value("a")] }));
    expect(bench.beat(1)?.chosen, "known but not recorded").toBe(0);
    expect(bench.disk.at(-1)).toMatchObject({ kind: RecordKind.chosen, index: 1 });
    expect(bench.beat(1)?.chosen).toBe(1);
  });
});
