import { EventEmitter } from "node:events";
import type { Socket } from "node:net";
import { expect, test } from "vitest";
import { Ledger, userAccount } from "../base/ledger.ts";
import { noopObserver } from "../ports/observer.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import { ClientConnections, chargeConnection } from "./client-connections.ts";

class FakeSocket extends EventEmitter {
  remoteAddress = "";
  bytesRead = 0;
  isIdle = false;
  isClosed = false;
  rejection: string | undefined;

  destroy(): void {
    this.isClosed = true;
    this.emit("close");
  }
}

/** Returns a function that opens `count` connections from an address, which log in as `user`. */
function node(connectionsMax: number): (count: number, address: string, user?: string) => FakeSocket[] {
  const closeIfIdle = (socket: unknown): boolean => {
    if (socket instanceof FakeSocket && socket.isIdle) socket.destroy();
    return socket instanceof FakeSocket && socket.isClosed;
  };
  const ledger = new Ledger(new ManualClock());
  const connections = new ClientConnections({ ledger, connectionsMax, observer: noopObserver, closeIfIdle });
  return (count, remoteAddress, user) =>
    Array.from({ length: count }, () => {
      const fake = Object.assign(new FakeSocket(), { remoteAddress });
      const socket = fake as unknown as Socket; // nothing else is used
      if (!connections.admit(socket)) fake.destroy();
      else if (user !== undefined) fake.rejection = chargeConnection(socket, userAccount(user), user === "root");
      if (fake.rejection !== undefined) fake.destroy();
      expect(connections.size).toBeLessThanOrEqual(connectionsMax);
      return fake;
    });
}

const open = (sockets: readonly FakeSocket[]): number => sockets.filter(({ isClosed }) => !isClosed).length;

test("connections/reserve: each user leaves room for the next, and all of them for an administrator", () => {
  const connect = node(1_000);
  const taken = ["ada", "bob", "eve", "joe"].map((user) => connect(1_000, "10.0.0.1", user));
  expect(taken.map(open)).toEqual([871, 97, 11, 1]);
  expect(taken[0]?.at(-1)?.rejection).toMatch(/^user ada holds 871 connections.*limits\.connectionsMax/);
  connect(100, "10.0.0.1");
  expect(open(connect(20, "10.0.0.1", "root"))).toBe(10);
});

test("connections/evict-anonymous: a flood closes its own connections, and none of other addresses or users", () => {
  const connect = node(10_000);
  const users = connect(100, "10.0.0.1", "ada");
  for (const socket of users) socket.isIdle = true;
  const logins = connect(10, "10.0.0.2");
  const flood = connect(5_000, "10.0.0.1");
  expect([open(users), open(logins), open(flood.slice(0, 3_300)), open(flood.slice(-1_500))]).toEqual([
    100, 10, 0, 1_500,
  ]);
  expect(open(connect(1, "10.0.0.1", "bob"))).toBe(1);
});

test("connections/evict-idle: a user at the limit loses its longest idle connections, and other users none", () => {
  const connect = node(100);
  const others = connect(5, "10.0.0.1", "bob");
  const own = connect(80, "10.0.0.1", "ada");
  for (const socket of [...others, ...own.slice(1)]) socket.isIdle = true;
  for (const socket of own.slice(1, 3)) socket.bytesRead++;
  expect(open(connect(20, "10.0.0.1", "ada"))).toBe(20);
  expect([open(others), open(own.slice(0, 3)), open(own.slice(3, 20))]).toEqual([5, 3, 0]);
});
