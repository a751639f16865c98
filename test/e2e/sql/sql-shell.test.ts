/** `althing sql` on a real terminal, which `script` of util-linux gives it: typing, pasting, history, Ctrl-C, and tables that fit. */
import { spawn } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { stripVTControlCharacters } from "node:util";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { type EmbeddedNode, start } from "../../../src/althing.ts";
import { textWidth } from "../../../src/cli/text-width.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";

const COLUMNS = 40;
const [UP, CTRL_C, CTRL_D] = ["\u001b[A", "\u0003", "\u0004"];

class Terminal {
  readonly exit: Promise<number | null>;
  readonly press: (keys: string) => void;
  /** Since the last keys. */
  written = "";

  constructor(node: EmbeddedNode, home: string) {
    const main = join(import.meta.dirname, "../../../src/cli/main.ts");
    const command = `stty cols ${COLUMNS} rows 24; exec "${process.execPath}" "${main}" sql --endpoints ${node.address}`;
    const env = { PATH: process.env["PATH"], HOME: home, TERM: "xterm", SHELL: "/bin/sh", NO_COLOR: "1" };
    const child = spawn("script", ["--quiet", "--return", "--command", command, "/dev/null"], { env });
    child.stdout.setEncoding("utf8").on("data", (text: string) => (this.written += text));
    this.press = (keys) => void child.stdin.write(keys);
    this.exit = new Promise((resolve) => child.on("exit", resolve));
    onTestFinished(() => void child.kill());
  }

  /** Types, and returns the lines that have come when they match. */
  async type(keys: string, until: RegExp): Promise<readonly string[]> {
    this.written = "";
    this.press(keys);
    const shown = (): string => stripVTControlCharacters(this.written).replaceAll("\r", "");
    await vi.waitFor(() => expect(shown()).toMatch(until), { timeout: 20_000, interval: 10 });
    return shown().split("\n");
  }

  async end(keys: string): Promise<number | null> {
    this.press(keys);
    return await this.exit;
  }
}

whenInstalled(existsSync("/usr/bin/script"), "the shell on a terminal (script, Debian: bsdutils)", () => {
  const dir = mkdtempSync(join(tmpdir(), "althing-shell-"));
  let node: EmbeddedNode;
  beforeAll(async () => void (node = await start({ dir: join(dir, "data") })));
  afterAll(async () => {
    await node.close();
    rmSync(dir, { recursive: true });
  });

  async function opened(home = mkdtempSync(join(dir, "home-"))): Promise<Terminal> {
    const terminal = new Terminal(node, home);
    await terminal.type("", /althing=> $/);
    return terminal;
  }

  test("keeps whole statements in its history, also for the next time", async () => {
    const first = await opened(dir);
    await first.type("select 40 -- a note\r", /althing-> $/);
    await first.type("+ 2 as sum;\r", /42\n1 row\n.*=> $/);
    await first.type("select 'b';\r", /1 row\n.*=> $/);
    await first.type(`${UP}${UP}\r`, /42\n1 row\n.*=> $/);
    expect(await first.end(CTRL_D)).toBe(0);
    expect(readFileSync(join(dir, ".althing_sql_history"), "utf8")).toBe("select 40 + 2 as sum;\nselect 'b';\n");
    const second = await opened(dir);
    await second.type(`${UP}\r`, /42\n1 row\n.*=> $/);
    expect(await second.end("\\q\r")).toBe(0);
  });

  test("runs all lines that are pasted at the same time, and Ctrl-C ends a statement or forgets it", async () => {
    const terminal = await opened();
    await terminal.type("begin;\rselect 100 + 1;\rselect\r200 + 2;\r", /101[^]*202\n1 row\nalthing\*=> $/);
    await terminal.type("select 'open\r", /-> $/);
    await terminal.type(`half${CTRL_C}`, /althing\*=> $/);
    await terminal.type("select 300 + 3; select pg_sleep(600);\r", /303\n1 row/);
    // The first Ctrl-C may come before the statement has begun.
    const interrupt = (): void => {
      if (!terminal.written.includes("57014")) terminal.press(CTRL_C);
      expect(terminal.written).toContain("57014");
    };
    await vi.waitFor(interrupt, { timeout: 20_000, interval: 200 });
    await terminal.type("rollback;\r", /ROLLBACK\nalthing=> $/);
    await terminal.type("-- only a note\r", /althing=> $/);
  });

  test("fits tables to its width without losing a column or a digit", async () => {
    const terminal = await opened();
    const result = async (sql: string): Promise<readonly string[]> => {
      const lines = await terminal.type(`${sql};\r`, /1 row\n.*=> $/);
      return lines.slice(lines.findIndex((line) => line.endsWith(";")) + 1, -2).filter((line) => line !== "");
    };
    const cut = await result("select 12345678901234567890 as n, repeat('漢', 99) as t");
    expect(cut.at(-1)).toMatch(/^12345678901234567890 {2}漢+…$/);
    expect(Math.max(...cut.map(textWidth))).toBeLessThanOrEqual(COLUMNS);
    const wide = await result(`select ${Array.from("abcdefgh", (name, i) => `100000 + ${i} as ${name}`).join(", ")}`);
    expect(wide.slice(-2)).toEqual(["g  100006", "h  100007"]);
    expect((await result("select chr(27) || '[2Jx' || chr(9) || chr(10) as t")).at(-1)).toBe("\\x1b[2Jx\\t⏎");
    await terminal.type("\\x\r", /=> $/);
    expect((await result("select repeat('x', 99) as t")).at(-1)).toBe(`t  ${"x".repeat(99)}`);
  });
});
