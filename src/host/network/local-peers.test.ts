import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { LocalPeers } from "./local-peers.ts";

test.each(["127.0.0.1", "::ffff:127.0.0.1"])(
  "concurrent connections of this user to %s are recognized",
  async (host) => {
    const accepted: Socket[] = [];
    const server = createServer((socket) => accepted.push(socket)).listen(0, "127.0.0.1");
    await once(server, "listening");
    const clients = Array.from({ length: 100 }, () => connect((server.address() as AddressInfo).port, host));
    onTestFinished(() => {
      for (const socket of [...clients, ...accepted]) socket.destroy();
      server.close();
    });
    await expect.poll(() => accepted.length).toBe(clients.length);
    const peers = new LocalPeers();
    const verdicts = await Promise.all(accepted.map((socket) => peers.isSameUser(socket)));
    expect(new Set(verdicts)).toEqual(new Set([process.platform === "linux"]));
  },
);

const me = process.geteuid?.() ?? 0;
const line = (local: string, remote: string, user: number, inode = 77) =>
  `   1: ${local} ${remote} 01 00000000:00000000 00:00000000 00000000 ${user}        0 ${inode} 1 0 20 4 30 10 -1\n`;
const [client, server] = ["0100007F:9C40", "0100007F:1CE8"];

test.each([
  ["this user's socket", line(client, server, me), true],
  ["another user's socket, beside the node's own end", line(server, client, me) + line(client, server, me + 1), false],
  ["a socket that its process has closed", line(client, server, me, 0), false],
  ["this user's socket with the same port on another address", line("0200007F:9C40", server, me), false],
  ["a system without the table", undefined, false],
])("%s", async (_, table, expected) => {
  const directory = mkdtempSync(join(tmpdir(), "althing-peers-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  if (table !== undefined) writeFileSync(join(directory, "tcp"), table);
  const ends = { localAddress: "127.0.0.1", localPort: 7400, remoteAddress: "127.0.0.1", remotePort: 40_000 };
  expect(await new LocalPeers([join(directory, "tcp")]).isSameUser(ends)).toBe(expected);
});
