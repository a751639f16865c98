/** What `NodeJournal` makes of a node's responses. Workers on a real node: `server/sql-sagas.test.ts`. */
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import type { InboxMessage } from "../../saga/journal.ts";
import { NodeJournal } from "./node-journal.ts";

async function sendTo(listener: RequestListener, type: InboxMessage["type"]): Promise<void> {
  const server = createServer(listener);
  onTestFinished(() => server.close().closeAllConnections());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const urls = [`http://127.0.0.1:${(server.address() as AddressInfo).port}`]; // of a server that listens
  const options = { urls, credentials: undefined, namespace: "default", isWorker: false };
  const journal = new NodeJournal(new MemoryCluster().db, options);
  await journal.send("run", { id: "1", type, name: "why", data: undefined, sentMs: 1 });
}

function losesFirstResponse(): RequestListener {
  let requests = 0;
  return (request, response) => (++requests === 1 ? request.socket.destroy() : response.end("{}"));
}

test("NodeJournal.send() retries a signal and a cancellation whose response is lost, but not a pause", async () => {
  await sendTo(losesFirstResponse(), "signal");
  await sendTo(losesFirstResponse(), "cancel");
  await expect(sendTo(losesFirstResponse(), "pause")).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN" });
});

test("NodeJournal.send() to a run that has ended must not be retried", async () => {
  const error = { code: "CONFLICT", message: "Cannot change the run run: it is completed", retry: "never" };
  const sent = sendTo((_, response) => response.writeHead(409).end(JSON.stringify({ error })), "signal");
  await expect(sent).rejects.toMatchObject(error);
});
