/** Free ports of the loopback address. */
import { createServer, type Server } from "node:net";

/** The system may offer these again while their server has not started yet, or is restarting. */
const issued = new Set<number>();
const ISSUED_MAX = 1_000;

/**
 * `count` different ports that were free a moment ago, and that no recent call has returned. Another program may take
 * one before the test uses it; the failure then names the port.
 */
export async function freePorts(count: number): Promise<readonly number[]> {
  const servers: Server[] = [];
  const ports: number[] = [];
  while (ports.length < count) {
    const server = await listenAnywhere();
    servers.push(server);
    const address = server.address();
    if (address === null || typeof address === "string") throw new Error("Cannot read a listener's port");
    if (!issued.has(address.port)) ports.push(address.port);
    issued.add(address.port);
  }
  for (const oldest of issued) if (issued.size > ISSUED_MAX) issued.delete(oldest);
  await Promise.all(servers.map((server) => new Promise<void>((resolve) => server.close(() => resolve()))));
  return ports;
}

function listenAnywhere(): Promise<Server> {
  return new Promise((resolve, reject) => {
    const server = createServer();
    server.once("error", reject);
    server.listen(0, "127.0.0.1", () => resolve(server));
  });
}
