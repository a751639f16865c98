import { getEventListeners } from "node:events";
import { expect, onTestFinished, test, vi } from "vitest";
import { localKv } from "./local-kv.ts";

test("a watch that fails leaves no listener, which would keep its signal in memory until the node closes", async () => {
  const any = vi.spyOn(AbortSignal, "any");
  onTestFinished(() => any.mockRestore());
  const open = ({ onFailure }: { readonly onFailure: (error: unknown) => void }) => ({
    request: () => onFailure(new Error("no leader")),
    close: () => undefined,
  });
  const kv = localKv({ watches: { open } } as never, new AbortController().signal); // a watch needs nothing else
  const responses = kv.watch({} as never, new AbortController().signal)[Symbol.asyncIterator]();
  await expect(responses.next()).rejects.toThrow("no leader");
  expect(getEventListeners(any.mock.results[0]?.value as AbortSignal, "abort")).toEqual([]);
});
