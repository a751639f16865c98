/** Tunnels over connections that deliver immediately. `test/sim/cut-links.test.ts` cuts the links of whole nodes. */
import { expect, test } from "vitest";
import { assert } from "../../base/assert.ts";
import { BytesError, fromUtf8, utf8 } from "../../base/bytes.ts";
import { nodeId } from "../../base/ids.ts";
import { FakeConnection } from "../../sim/testing/fake-ports.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { Relay, type Tunnel } from "./relay.ts";

/** Nodes 1 and 3 are connected only to node 2. `seen` lists what happens at the ends of tunnels. */
function line() {
  const clock = new ManualClock();
  const seen: string[] = [];
  const carriers = new Map<string, FakeConnection>();
  const watch = (node: number, tunnel: Tunnel | undefined): Tunnel => {
    assert(tunnel !== undefined, "the relay is connected");
    const name = `${node} from ${tunnel.certified.nodeId}`;
    tunnel.onFrame = (frame) => void seen.push(`${name}: ${fromUtf8(frame)}`);
    tunnel.onClose = () => void seen.push(`${name} closed`);
    return tunnel;
  };
  const relayOf = (node: number): Relay =>
    new Relay({
      ...{ clock, cluster: "orders" },
      carrierTo: (to) => carriers.get(`${node}-${to}`),
      accept: (tunnel) => watch(node, tunnel).send(utf8("welcome")),
    });
  const relays = { 1: relayOf(1), 2: relayOf(2), 3: relayOf(3) };
  for (const end of [1, 3] as const) {
    const [near, far] = FakeConnection.pair();
    carriers.set(`${end}-2`, near).set(`2-${end}`, far);
    near.onFrame = (frame) => relays[end].receive(near, nodeId(2), frame);
    near.onClose = () => relays[end].carrierClosed(near);
    far.onFrame = (frame) => relays[2].receive(far, nodeId(end), frame);
    far.onClose = () => relays[2].carrierClosed(far);
  }
  const open = (from: 1 | 3, to: number): Tunnel => watch(from, relays[from].open(nodeId(to), nodeId(2)));
  return { clock, seen, carriers, relays, open };
}

test("tunnels in both directions stay apart, and name the other end (relay/named-by-the-relay)", async () => {
  const { clock, seen, open } = line();
  const [out, back] = [open(1, 3), open(3, 1)];
  for (const text of ["größe", "two"]) out.send(utf8(text));
  back.send(utf8("three"));
  await clock.advance(10);
  const of = (node: number): readonly string[] => seen.filter((text) => text.startsWith(`${node}`));
  expect(of(3)).toEqual(["3 from 1: größe", "3 from 1: two", "3 from 1: welcome"]);
  expect(of(1)).toEqual(["1 from 3: three", "1 from 3: welcome"]);
});

test("a tunnel closes at both ends when one of its carriers breaks (relay/no-gaps)", async () => {
  const { clock, seen, carriers, open } = line();
  open(1, 3);
  await clock.advance(10);
  carriers.get("3-2")?.close();
  await clock.advance(10);
  expect(seen.slice(1).sort()).toEqual(["1 from 3 closed", "3 from 1 closed"]);
});

test("a tunnel to a node that the relay cannot reach closes", async () => {
  const { clock, seen, open } = line();
  open(1, 4).send(utf8("hello"));
  await clock.advance(10);
  expect(seen).toEqual(["1 from 4 closed"]);
});

test("a tunnel carries no tunnel (relay/one-hop)", () => {
  const { relays, open } = line();
  expect(() => relays[1].receive(open(1, 3), nodeId(3), Uint8Array.of(246, 1, 0, 2))).toThrow(BytesError);
});

test("a relay closes a tunnel whose receiver is too slow (relay/bounded-queue)", async () => {
  const { clock, seen, carriers, open } = line();
  const tunnel = open(1, 3);
  await clock.advance(10);
  Object.defineProperty(carriers.get("2-3"), "bufferedBytes", { value: 2 ** 26 });
  tunnel.send(utf8("more"));
  await clock.advance(10);
  expect(seen.slice(1).sort()).toEqual(["1 from 3 closed", "3 from 1 closed"]);
});
