import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { CliFailure } from "./failure.ts";
import { Output } from "./output.ts";
import { type Column, renderTable } from "./table.ts";
import { printable, textWidth, truncateText } from "./text-width.ts";

const plain = (text: string): string => text;
const columns: readonly Column[] = [
  { title: "KEY", shrink: true },
  { title: "REV", align: "right" },
  { title: "VALUE", shrink: true },
];
const rows = [
  ["a", "1", "short"],
  ["a/very/long/key/that/goes/on", "12345", "a value that is much longer than the rest of the line"],
];

describe("renderTable()", () => {
  test("aligns columns and cuts nothing in a pipe", () => {
    expect(renderTable(columns, rows, { width: undefined, strong: plain })).toEqual([
      "KEY                             REV  VALUE",
      "a                                 1  short",
      "a/very/long/key/that/goes/on  12345  a value that is much longer than the rest of the line",
    ]);
  });

  test("shrinks the widest columns first until the lines fit", () => {
    expect(renderTable(columns, rows, { width: 40, strong: plain })).toEqual([
      "KEY                REV  VALUE",
      "a                    1  short",
      "a/very/long/ke…  12345  a value that is…",
    ]);
  });

  test("paints after cutting, so that escape codes are never cut", () => {
    const paint = (text: string): string => `<${text}>`;
    const [, line] = renderTable([{ title: "X", shrink: true }], [[{ text: "0123456789", paint }]], {
      width: 8,
      strong: plain,
    });
    expect(line).toBe("<0123456…>");
  });

  test("no line is wider than the terminal, whatever the cells are", async () => {
    const cell = fc.string({ unit: "grapheme", maxLength: 40 }).map(printable);
    await fc.assert(
      fc.property(
        fc.array(fc.tuple(cell, cell, cell), { maxLength: 5 }),
        fc.integer({ min: 1, max: 100 }),
        (cells, width) => {
          for (const line of renderTable(columns, cells, { width, strong: plain }))
            expect(textWidth(line)).toBeLessThanOrEqual(width);
        },
      ),
    );
  });

  test("in a pipe every cell is complete", async () => {
    const cell = fc.string({ maxLength: 40 }).map((text) => printable(text).trim());
    await fc.assert(
      fc.property(cell, cell, cell, (a, b, c) => {
        const [, line = ""] = renderTable(columns, [[a, b, c]], { width: undefined, strong: plain });
        for (const text of [a, b, c]) expect(line).toContain(text);
      }),
    );
  });
});

describe("textWidth()", () => {
  test("counts cells: wide characters two, combining marks none", () => {
    expect(textWidth("abc")).toBe(3);
    expect(textWidth("日本")).toBe(4);
    expect(textWidth("e\u0301")).toBe(1);
    expect(textWidth("🎉")).toBe(2);
  });

  test("cutText() never exceeds the width, also between wide characters", () => {
    expect(truncateText("日本語", 4)).toBe("日…");
    expect(truncateText("日本語", 6)).toBe("日本語");
    expect(truncateText("abc", 0)).toBe("");
  });
});

describe("cli-output/inert-text", () => {
  const hostile = "a\u001b]52;c;eA==\u0007\u001b[8m\rb";
  const escaped = "a\\x1b]52;c;eA==\\x07\\x1b[8m\\rb";
  function printed(isTTY: boolean, print: (output: Output) => void): string {
    let text = "";
    const sink = { isTTY, write: (data: string | Uint8Array) => (text += String(data)) };
    print(new Output({ json: false, quiet: false, env: {}, stdout: sink, stderr: sink }));
    return text;
  }

  test.each(["line", "note", "progress"] as const)("%s() escapes text for a terminal, and keeps its colors", (kind) => {
    const text = printed(true, (output) => output[kind](`${output.style.bad(hostile)}\n\tnext`));
    expect(text).toContain(`\u001b[31m\u001b[1m${escaped}\u001b[22m\u001b[39m\n\tnext`);
  });

  test("JSON for a terminal escapes the control characters that JSON allows", () => {
    let text = "";
    const sink = { isTTY: true, write: (data: string | Uint8Array) => (text += String(data)) };
    const output = new Output({ json: true, quiet: false, env: {}, stdout: sink, stderr: sink });
    const name = "é\u009b2J\u007f\u202e";
    output.record({ name });
    output.failure(new CliFailure("usage", name));
    expect(text.split(String.raw`"é\u009b2J\u007f\u202e"`)).toHaveLength(3);
  });

  test("a pipe gets lines unchanged, but a cell cannot forge a row", () => {
    expect(printed(false, (output) => output.line(hostile))).toBe(`${hostile}\n`);
    const table = printed(false, (output) => output.table([{ title: "NAME" }], [[`${hostile}\nforged`]]));
    expect(table).toBe(`NAME\n${escaped}\\nforged\n`);
  });
});

describe("printable()", () => {
  test("shows control characters as visible escapes", () => {
    expect(printable("a\u001b[2Jb\nc\u009b\u202e")).toBe("a\\x1b[2Jb\\nc\\x9b\\u202e");
  });
});
