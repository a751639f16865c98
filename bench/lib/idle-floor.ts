/**
 * The floor of `bench idle`: a process that only sends each peer a frame over TLS, as often as a node at rest does.
 * `node idle-floor.ts PORT [PORT OF AN EARLIER PEER]...` prints a line when it listens, and ends with its input.
 */
import { connect, createServer, type TLSSocket } from "node:tls";

const BEAT_MS = 200;
const [own, ...earlier] = process.argv.slice(2).map(Number);
const [psk, frame] = [Buffer.alloc(32, 1), Buffer.alloc(32)];
const peers: TLSSocket[] = [];

function add(peer: TLSSocket): void {
  peers.push(peer.on("error", () => process.exit(1)).resume());
}

createServer({ pskCallback: () => psk }, add).listen(own, "127.0.0.1", () => console.log("listening"));
for (const port of earlier) {
  const pskCallback = (): { psk: Buffer; identity: string } => ({ psk, identity: "floor" });
  add(connect({ host: "127.0.0.1", port, pskCallback, checkServerIdentity: () => undefined }));
}
setInterval(() => {
  for (const peer of peers) peer.write(frame);
}, BEAT_MS);
process.stdin.on("end", () => process.exit()).resume();
