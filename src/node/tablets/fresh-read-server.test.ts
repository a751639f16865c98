/** The order of timestamp, proof and read. The groups are objects here, so that a test decides how each proof ends. */
import { describe, expect, test } from "vitest";
import { ByteWriter, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { groupId, META_GROUP, nodeId, type Term, term } from "../../base/ids.ts";
import { TIMESTAMP_ZERO } from "../../base/timestamp.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { TermConfirmation } from "../../group/handle.ts";
import type { NodeCalls } from "../../group/peers/node-calls.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { ReadRequest, TabletResponse } from "../../txn/tablet-protocol.ts";
import { FreshReadServer } from "./fresh-read-server.ts";
import type { BatchResult } from "./fresh-read-wire.ts";
import { LeadershipProofs, type ProvableGroup } from "./leadership-proofs.ts";

const TABLET = groupId(1000);
const FOLLOWER = nodeId(2);
const REQUEST: ReadRequest = { type: "read", at: TIMESTAMP_ZERO, keys: [utf8("k")], transaction: undefined };
const VALUES: TabletResponse = { type: "values", values: [undefined] };
const NO_LEADER = new AlthingError("GROUP_NO_LEADER", "Cannot read: no leader confirmed the read in time");

/** Node 1 leads it in term 5. */
class FakeGroup implements ProvableGroup {
  term: Term = term(5);
  isReadyLeader = true;
  readonly leader = nodeId(1);
  readonly members = [1, 2, 3].map((id) => ({ id: nodeId(id) }) as Member); // only the ids are used
  readonly rounds: ((error: AlthingError | undefined) => void)[] = [];
  readonly #isPairQuorum: boolean;

  constructor(isPairQuorum: boolean) {
    this.#isPairQuorum = isPairQuorum;
  }

  mayReadNow(): boolean {
    return false;
  }

  isConfirmedBy(confirmation: TermConfirmation): boolean {
    return this.#isPairQuorum && confirmation.term === this.term;
  }

  whenReadable(_level: unknown, ready: (error: AlthingError | undefined) => void): void {
    this.rounds.push(ready);
  }
}

function rig({ isPairQuorum = false, bytesMax = 10_000 } = {}) {
  const clock = new ManualClock();
  const [meta, group] = [new FakeGroup(isPairQuorum), new FakeGroup(isPairQuorum)];
  const asked: PromiseWithResolvers<Uint8Array>[] = [];
  const calls: NodeCalls = {
    call: () => asked[asked.push(Promise.withResolvers()) - 1]?.promise ?? expect.unreachable(),
    notify: () => undefined,
    handle: () => undefined,
  };
  const proofs = new LeadershipProofs({ nodeId: nodeId(1), clock, calls, groupOf: () => undefined, hasLeases: false });
  const recorded: number[] = [];
  const tablet = {
    replica: { group },
    server: { recordProof: (_: number, at: number) => void recorded.push(at) },
    readInTerm: () => VALUES,
  };
  const server = new FreshReadServer({
    calls,
    oracle: { takeUnproved: () => 50 },
    meta,
    proofs,
    replicaOf: () => tablet,
    bytesMax,
  });
  const results: (BatchResult | undefined)[] = [];
  /** Two reads, from this node or from a follower in `followerTerm`. */
  const serve = (followerTerm?: number): void => {
    const terms = new Map([META_GROUP, TABLET].map((id) => [id, followerTerm ?? 0]));
    const requests = [0, 1].map((read) => ({ read, tablet: TABLET, request: REQUEST }));
    server.serve(
      { terms, requests },
      followerTerm === undefined ? undefined : FOLLOWER,
      (result) => void results.push(result),
    );
  };
  return { clock, meta, group, asked, recorded, results, serve };
}

describe("FreshReadServer (fresh-read/timestamp-first)", () => {
  test("serves a follower immediately, but does not rely on its term for later reads", () => {
    const { results, recorded, serve } = rig({ isPairQuorum: true });
    serve(5);
    expect([results, recorded]).toEqual([[{ first: 50, responses: [VALUES, VALUES] }], []]);
  });

  test("starts the rounds of the oracle and the tablet together if two nodes are no quorum", () => {
    const { meta, group, results, recorded, serve } = rig();
    serve(5);
    group.rounds[0]?.(undefined);
    expect(results).toEqual([]);
    meta.rounds[0]?.(undefined);
    expect([results, recorded]).toEqual([[{ first: 50, responses: [VALUES, VALUES] }], [51]]);
  });

  test("returns no timestamp without the oracle's proof", () => {
    const { meta, group, results, serve } = rig();
    serve();
    group.rounds[0]?.(undefined);
    meta.rounds[0]?.(NO_LEADER);
    expect(results).toEqual([undefined]);
  });

  test("returns only the timestamp without the tablet's proof", () => {
    const { meta, group, results, recorded, serve } = rig();
    serve();
    group.rounds[0]?.(NO_LEADER);
    meta.rounds[0]?.(undefined);
    expect([results, recorded]).toEqual([[{ first: 50, responses: [undefined, undefined] }], []]);
  });

  test("does not take a round of the next leader for its own (leadership-proofs/same-term)", () => {
    const { meta, group, results, serve } = rig();
    serve();
    Object.assign(meta, { term: term(6), isReadyLeader: false });
    for (const { rounds } of [group, meta]) rounds[0]?.(undefined);
    expect(results).toEqual([undefined]);
  });

  test("asks one node for all groups, and uses a round where that node has another term", async () => {
    const { clock, meta, group, asked, results, serve } = rig({ isPairQuorum: true });
    serve();
    asked[0]?.resolve(new ByteWriter().varint(5).varint(0).finish());
    await clock.advance(1);
    expect([asked.length, meta.rounds.length, group.rounds.length, results.length]).toEqual([1, 0, 1, 0]);
  });

  test("stops reading when the responses have reached their size", () => {
    const { results, serve } = rig({ isPairQuorum: true, bytesMax: 1 });
    serve(5);
    expect(results).toEqual([{ first: 50, responses: [VALUES, undefined] }]);
  });
});
