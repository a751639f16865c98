import { once } from "node:events";
import { existsSync } from "node:fs";
import { connect } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { JobSockets } from "./job-sockets.ts";

test("job-sockets/one-per-job a job that has used up its connections leaves those of another", async () => {
  const sockets = await JobSockets.in(`/${"long".repeat(30)}`, (socket) => void socket.write("served"), 1);
  onTestFinished(() => sockets.close());
  const [greedy, other] = [await sockets.listen(), await sockets.listen()];
  const first = connect(greedy);
  await once(first, "data");
  const second = connect(greedy).resume();
  await once(second, "close");
  expect([second.bytesRead, String(await once(connect(other), "data"))]).toEqual([0, "served"]);
  sockets.release(greedy);
  await once(first, "close");
  expect([existsSync(greedy), existsSync(other)]).toEqual([false, true]);
});
