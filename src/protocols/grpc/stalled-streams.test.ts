import { expect, test } from "vitest";
import { STALLED_CHECKS, StalledStreams } from "./stalled-streams.ts";

test("a stream is stalled if its client takes nothing or only a trickle; the largest comes first", () => {
  const [silent, trickling, reading, empty] = [1_000, 2_000, 3_000, 0].map((queuedBytes) => ({
    queuedBytes,
    sentBytes: 0,
  }));
  if (!silent || !trickling || !reading || !empty) throw new Error("Cannot test: a stream is missing");
  const streams = new StalledStreams();
  const check = () => {
    trickling.sentBytes += 100;
    reading.sentBytes += 20_000;
    return streams.check([silent, trickling, reading, empty]);
  };
  for (let i = 0; i < STALLED_CHECKS; i++) expect(check()).toEqual([]);
  for (let i = 0; i < 10; i++) expect(check()).toEqual([trickling, silent]);
});
