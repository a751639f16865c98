import { describe, expect, it } from "vitest";
import { bcrypt } from "./bcrypt-pool.ts";

describe("bcrypt()", () => {
  it("frees the threads of aborted calls for the waiting ones", async () => {
    const endless = new AbortController();
    const aborted = Array.from({ length: 5 }, () => bcrypt("a", "$2a$30$abcdefghijklmnopqrstuu", endless.signal));
    const waiting = bcrypt("paßwort", "$2a$04$abcdefghijklmnopqrstuu", new AbortController().signal);
    await Promise.resolve();
    endless.abort();
    expect(await Promise.all(aborted)).toEqual(aborted.map(() => undefined));
    expect(await waiting).toBe("$2a$04$abcdefghijklmnopqrstuuzExPkHoYi4kWraxpgceb9fMqJAqzLby");
  });
});
