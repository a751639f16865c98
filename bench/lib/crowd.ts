/**
 * `node crowd.ts HOST:PORT KIND COUNT`: opens connections, prints a line, and keeps them until it is killed or its
 * input ends.
 */
import { connect } from "node:net";
import { crowdKinds } from "./crowd-kinds.ts";

/** Fewer than the node's backlog. */
const AT_ONCE = 100;

const [endpoint = "", kind = "", count] = process.argv.slice(2);
const [host, port] = endpoint.split(":");
const greeting = Buffer.from(crowdKinds[kind] ?? "", "latin1");
process.stdin.resume().on("end", () => process.exit());

let opened = 0;
await Promise.all(
  Array.from({ length: AT_ONCE }, async () => {
    while (opened++ < Number(count)) await open();
  }),
);
process.stdout.write("open\n");

function open(): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host, port: Number(port) }, () => socket.write(greeting));
    socket.on(greeting.length === 0 ? "connect" : "data", resolve).on("close", resolve);
    socket.on("error", (error: NodeJS.ErrnoException) => {
      if (error.syscall === "connect") reject(error); // the node may close a connection to make room
    });
  });
}
