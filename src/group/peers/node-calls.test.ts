/** Calls between nodes over a network that delivers immediately. `pending-calls.test.ts` tests how errors are encoded. */
// @slow
import { describe, expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { groupId, incarnation, type NodeId, nodeId } from "../../base/ids.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import { FakeNetwork, FakeObserver, fakeKernels, fakeRandom } from "../../sim/testing/fake-ports.ts";
import { ManualClock, settle } from "../../sim/testing/manual-clock.ts";
import { enrolled } from "../testing/test-enrolment.ts";
import { CALL_BYTES_MAX, CALLS_GROUP, CallService, PeerCalls } from "./node-calls.ts";
import { Peers } from "./peers.ts";

const ONE = nodeId(1);
const TWO = nodeId(2);
const { tablets, tabletCalls } = CallService;

interface Node {
  readonly peers: Peers;
  readonly calls: PeerCalls;
  /** The requests that the service `tablets` got here. */
  readonly asked: string[];
}

class World {
  readonly clock = new ManualClock();
  readonly network = new FakeNetwork();
  #seed = 1;

  /** Node 1 listens at "n1", and so on. Each node replies with the request and its sender. */
  async start(id: number, directory: number = id * 100, members?: () => readonly Member[]): Promise<Node> {
    const { clock, network } = this;
    const peers = new Peers(
      { clock, network, observer: new FakeObserver(), kernels: fakeKernels, random: fakeRandom(this.#seed++) },
      { clusterId: 9, nodeId: nodeId(id), incarnation: incarnation(directory), consensus: "raft", enrolment: enrolled },
    );
    await peers.listen(`n${id}`);
    const calls = new PeerCalls({
      peers,
      clock,
      nodeId: nodeId(id),
      callTimeoutMs: 1_000,
      ...(members === undefined ? {} : { members }),
    });
    const asked: string[] = [];
    calls.handle(tablets, async (request, from) => {
      asked.push(fromUtf8(request));
      return utf8(`${fromUtf8(request)} of ${from}`);
    });
    return { peers, calls, asked };
  }

  /** Two connected nodes: 1 has dialled 2. */
  async pair(directory?: number, members?: () => readonly Member[]): Promise<readonly [Node, Node]> {
    const one = await this.start(1, undefined, members);
    const two = await this.start(2, directory, members);
    await this.meet(one);
    return [one, two];
  }

  async meet({ peers }: Node): Promise<void> {
    peers.setPeers([ONE, TWO].map((id) => ({ id, address: `n${id}`, incarnation: 0 })));
    await this.clock.advance(100);
  }

  /** Holds back frames from the node that dialled. */
  hold(): void {
    for (const { connection } of this.network.dialled) connection.isHeld = true;
  }

  cut(): void {
    for (const { connection } of this.network.dialled) connection.close();
  }
}

const member = (id: NodeId, directory: number): Member => ({
  id,
  incarnation: directory,
  role: "voter",
  promote: false,
  name: "",
  address: `n${id}`,
  clientUrls: [],
});

async function ending(call: Promise<Uint8Array>): Promise<string> {
  return call.then(fromUtf8, (error: unknown) => (error instanceof AlthingError ? error.code : String(error)));
}

describe("PeerCalls.call()", () => {
  test("returns the reply of another node, in both directions over one connection", async () => {
    const [one, two] = await new World().pair();
    expect(await ending(one.calls.call(TWO, tablets, utf8("a")))).toBe("a of 1");
    expect(await ending(two.calls.call(ONE, tablets, utf8("b")))).toBe("b of 2");
  });

  test("large replies are sent one after the other, because frames of all groups wait behind them (node-calls/paced-replies)", async () => {
    const world = new World();
    const [one, two] = await world.pair();
    two.calls.handle(tabletCalls, async () => new Uint8Array(1_000_000));
    const back = world.network.dialled[0]?.connection.other;
    if (back === undefined) throw new Error("not connected");
    back.isHeld = true;
    let answered = 0;
    for (let i = 0; i < 50; i++) {
      const options = { timeoutMs: 60_000 };
      void one.calls
        .call(TWO, tabletCalls, utf8("?"), options)
        .then(({ length }) => void (answered += length / 1_000_000));
    }
    let most = 0;
    for (let i = 0; i < 50 && answered < 50; i++) {
      await world.clock.advance(20);
      most = Math.max(most, back.bufferedBytes);
      back.release();
      back.isHeld = true;
      await settle();
    }
    expect(answered).toBe(50);
    expect(most).toBeLessThan(10_000_000);
    expect(most).toBeGreaterThan(5_000_000);
  });

  test("calls this node itself without the network, and asynchronously", async () => {
    const { calls, asked } = await new World().start(1);
    const answer = calls.call(ONE, tablets, utf8("a"));
    expect(asked).toEqual([]);
    expect(await ending(answer)).toBe("a of 1");
  });

  test.each([ONE, TWO])("rejects with the error of the handler: node %i", async (to) => {
    const [one, two] = await new World().pair();
    for (const { calls } of [one, two]) {
      calls.handle(tabletCalls, async () => {
        throw new AlthingError("NOT_LEADER", "Cannot steer: another one leads");
      });
    }
    expect(await ending(one.calls.call(to, tabletCalls, utf8("?")))).toBe("NOT_LEADER");
  });

  test("is UNREACHABLE if no handler has seen the request (node-calls/unreachable-unseen)", async () => {
    const world = new World();
    const [one] = await world.pair();
    expect(await ending(one.calls.call(nodeId(3), tablets, utf8("?")))).toBe("UNREACHABLE");
    // That node has no handler for this service.
    expect(await ending(one.calls.call(TWO, tabletCalls, utf8("?")))).toBe("UNREACHABLE");
    expect(await ending(one.calls.call(ONE, tabletCalls, utf8("?")))).toBe("UNREACHABLE");
  });

  test("is OUTCOME_UNKNOWN when the connection breaks, and is not sent again (node-calls/at-most-once)", async () => {
    const world = new World();
    const [one, two] = await world.pair();
    two.calls.handle(tabletCalls, () => new Promise(() => undefined));
    const open = ending(one.calls.call(TWO, tabletCalls, utf8("?")));
    await settle();
    world.cut();
    expect(await open).toBe("OUTCOME_UNKNOWN");
    await world.clock.advance(2_000);
    expect(await ending(one.calls.call(TWO, tablets, utf8("again")))).toBe("again of 1");
    expect(two.asked).toEqual(["again"]);
  });

  test("ends at its deadline or when the caller gives up, and leaves no timer", async () => {
    const world = new World();
    const [one, two] = await world.pair();
    const idle = world.clock.timerCount;
    two.calls.handle(tabletCalls, () => new Promise(() => undefined));
    const abort = new AbortController();
    const endings: string[] = [];
    const note = (call: Promise<Uint8Array>): void => void ending(call).then((how) => endings.push(how));
    note(one.calls.call(TWO, tabletCalls, utf8("?"), { signal: abort.signal }));
    note(one.calls.call(TWO, tabletCalls, utf8("?"), { timeoutMs: 200 }));
    note(one.calls.call(TWO, tabletCalls, utf8("?")));
    await world.clock.advance(190);
    expect(endings).toEqual([]);
    abort.abort();
    await world.clock.advance(30);
    expect(endings.toSorted()).toEqual(["ABORTED", "TIMEOUT"]);
    await world.clock.advance(770);
    expect(endings).toHaveLength(2);
    await world.clock.advance(40);
    expect(endings[2]).toBe("TIMEOUT");
    expect(world.clock.timerCount).toBe(idle);
    expect(await ending(one.calls.call(TWO, tablets, utf8("?"), { signal: abort.signal }))).toBe("ABORTED");
    expect(two.asked).toEqual([]); // a call that was aborted before is not sent
  });

  test("rejects a request or a reply that is too large for one frame", async () => {
    const [one] = await new World().pair();
    const large = new Uint8Array(CALL_BYTES_MAX + 1);
    one.calls.handle(tabletCalls, async () => large);
    expect(await ending(one.calls.call(TWO, tablets, large))).toBe("REQUEST_TOO_LARGE");
    expect(await ending(one.calls.call(ONE, tabletCalls, utf8("?")))).toBe("REQUEST_TOO_LARGE");
  });

  test("carries thousands of calls in one turn, each with its own reply", async () => {
    const [one, two] = await new World().pair();
    const questions = Array.from({ length: 2_000 }, (_, i) => String(i));
    const answers = await Promise.all(questions.map((text) => ending(one.calls.call(TWO, tablets, utf8(text)))));
    expect(answers).toEqual(questions.map((text) => `${text} of 1`));
    expect(two.asked).toEqual(questions);
  });
});

test("PeerCalls.notify() delivers once, here and to other nodes; what cannot be delivered is dropped", async () => {
  const world = new World();
  const [one, two] = await world.pair();
  one.calls.notify(TWO, tablets, utf8("there"));
  one.calls.notify(ONE, tablets, utf8("here"));
  one.calls.notify(nodeId(3), tablets, utf8("nowhere"));
  one.calls.notify(TWO, tabletCalls, utf8("to nobody"));
  await settle();
  expect([one.asked, two.asked]).toEqual([["here"], ["there"]]);
});

describe("strangers (node-calls/known-nodes-only)", () => {
  const known = (directory: number) => (): readonly Member[] => [member(ONE, 100), member(TWO, directory)];

  test("get no calls and no replies", async () => {
    const world = new World();
    const [one, two] = await world.pair(777, known(200));
    expect(await ending(one.calls.call(TWO, tablets, utf8("?")))).toBe("UNREACHABLE");
    const options = ending(two.calls.call(ONE, tablets, utf8("?")));
    await world.clock.advance(1_100);
    expect(await options).toBe("TIMEOUT");
    expect([one.asked, two.asked]).toEqual([[], []]);
  });

  test("are members again once the configuration has their new directory", async () => {
    const world = new World();
    const [one, two] = await world.pair(201, known(201)); // odd: it replaces another directory
    expect(await ending(one.calls.call(TWO, tablets, utf8("a")))).toBe("a of 1");
    expect(await ending(two.calls.call(ONE, tablets, utf8("b")))).toBe("b of 2");
  });

  test("while no members are known, only a node whose directory replaced a lost one is a stranger", async () => {
    const world = new World();
    const [one] = await world.pair(201);
    expect(await ending(one.calls.call(TWO, tablets, utf8("?")))).toBe("UNREACHABLE");
  });
});

describe("PeerCalls.close()", () => {
  test("fails open calls, and later ones from here and from other nodes", async () => {
    const world = new World();
    const [one, two] = await world.pair();
    two.calls.handle(tabletCalls, () => new Promise(() => undefined));
    const open = ending(one.calls.call(TWO, tabletCalls, utf8("?")));
    const idle = world.clock.timerCount - 1;
    one.calls.close();
    expect(await open).toBe("CLOSED");
    expect(world.clock.timerCount).toBe(idle);
    expect(await ending(one.calls.call(TWO, tablets, utf8("?")))).toBe("CLOSED");
    expect(await ending(two.calls.call(ONE, tablets, utf8("?")))).toBe("CLOSED");
    one.calls.notify(TWO, tablets, utf8("?"));
    await settle();
    expect([one.asked, two.asked]).toEqual([[], []]);
  });
});

/**
 * Node 1 calls node 2 and restarts before the reply comes. Its new process uses the same call ids as the old one. If
 * the late reply were sent, it would be mistaken for the reply to another call.
 */
test("PeerCalls reply only to the process that made the call, not to its successor (node-calls/reply-to-same-process)", async () => {
  const world = new World();
  const [one, two] = await world.pair();
  const answers: ((bytes: Uint8Array) => void)[] = [];
  two.calls.handle(tabletCalls, () => new Promise((resolve) => answers.push(resolve)));
  const before = ending(one.calls.call(TWO, tabletCalls, utf8("before")));
  await settle();
  one.calls.close();
  await one.peers.close();
  expect(await before).toBe("CLOSED");

  const again = await world.start(1);
  await world.meet(again);
  const after = ending(again.calls.call(TWO, tabletCalls, utf8("after")));
  await settle();
  answers[0]?.(utf8("to before"));
  await settle();
  answers[1]?.(utf8("to after"));
  expect(await after).toBe("to after");
});

test("CALLS_GROUP is no tablet's id, and takes one byte on the wire", () => {
  expect(CALLS_GROUP).toBeLessThan(groupId(128));
});
