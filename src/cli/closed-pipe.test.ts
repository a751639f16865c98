import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";
import { exitCodes } from "./exit-codes.ts";

const urlOf = (name: string): string => JSON.stringify(new URL(name, import.meta.url).href);

test.each(["EIO", "EPIPE", "ENOSPC"])("a server keeps its exit code if its last line fails with %s", (code) => {
  const script = `
    import { endOnClosedPipe } from ${urlOf("./closed-pipe.ts")};
    import { runCommand } from ${urlOf("./context.ts")};
    endOnClosedPipe();
    await runCommand("server", {}, async () => "conflict");
    process.stdout.emit("error", Object.assign(new Error("closed"), { code: "${code}" }));`;
  const { status } = spawnSync(process.execPath, ["--input-type=module", "--eval", script]);
  expect(status).toBe(exitCodes.conflict);
});

test.each([
  ["before", exitCodes.closedPipe],
  ["after", exitCodes.conflict],
])("a one-shot command does not report success if its output is closed %s its end", (when, expected) => {
  const script = `
    import { endOnClosedPipe } from ${urlOf("./closed-pipe.ts")};
    import { runCommand } from ${urlOf("./context.ts")};
    endOnClosedPipe();
    const close = () => process.stdout.emit("error", Object.assign(new Error("closed"), { code: "EPIPE" }));
    await runCommand("one-shot", {}, async () => (${when === "before"} && close(), "conflict"));
    close();`;
  expect(spawnSync(process.execPath, ["--input-type=module", "--eval", script]).status).toBe(expected);
});
