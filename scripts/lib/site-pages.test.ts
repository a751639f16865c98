import { expect, test } from "vitest";
import { sidebarOf, sitePage } from "./site-pages.ts";

const published = new Set(["README.md", "docs/tour/README.md", "docs/images/a.png", "bench/results/kv.md"]);

test.each([
  ["[a](../../README.md#install)", "[a](./../overview.md#install)"],
  ["[a](../tour)", "[a](./../tour/index.md)"],
  ["[a\nb](../../bench/results/kv.md)", "[a\nb](./../bench/results/kv.md)"],
  ["![a](../images/a.png)", "![a](./../images/a.png)"],
  ["see [`a[0].ts`](../../src/a.ts).", "see `a[0].ts`."],
  ["<!-- generated -->\ntext", "\ntext"],
])("sitePage() converts %j", (markdown, expected) => {
  expect(sitePage("docs/guide/a.md", markdown, published)).toBe(expected);
});

test("sitePage() leaves code, anchors and external links unchanged", () => {
  const markdown = "`f[0](x)` [a](#b) [c](https://example.org/d.md)\n```ts\nf[0](x);\n```\n";
  expect(sitePage("docs/guide/a.md", markdown, published)).toBe(markdown);
});

test("sidebarOf() takes the first link of each list entry", () => {
  const index = "# Docs\n\n## Start\n\n- [A](./guide/a.md): see [B](./b.md)\n- [Tour](./tour/index.md)\n";
  const items = [
    { text: "A", link: "/guide/a" },
    { text: "Tour", link: "/tour/" },
  ];
  expect(sidebarOf(index)).toEqual([{ text: "Start", collapsed: false, items }]);
});
