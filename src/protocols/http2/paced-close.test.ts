/** Many sockets that end at once are closed over many turns. */
import { Socket } from "node:net";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test } from "vitest";
import { CLOSES_PER_TURN, destroyInTurn } from "./paced-close.ts";

test("each turn closes its share, until all are closed", async () => {
  const sockets = Array.from({ length: 2 * CLOSES_PER_TURN + 1 }, () => new Socket());
  for (const socket of sockets) destroyInTurn(socket);
  for (const closed of [0, CLOSES_PER_TURN, 2 * CLOSES_PER_TURN, sockets.length]) {
    expect(sockets.filter((socket) => socket.destroyed)).toHaveLength(closed);
    await nextTurn();
  }
});
