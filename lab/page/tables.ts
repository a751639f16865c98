/** The state tables under the diagram, such as logs and disks. They are rebuilt only when their content changes. */
import type { Table } from "../systems/system.ts";
import { html, redraw } from "./dom.ts";

export class Tables {
  readonly element = html("div", { class: "tables" });
  #drawn = "";

  draw(tables: readonly Table[]): void {
    const text = JSON.stringify(tables);
    if (text === this.#drawn) return;
    this.#drawn = text;
    redraw(this.element, ...tables.map(drawTable));
  }
}

function drawTable({ title, note, rows }: Table): HTMLElement {
  const lines = rows.map(({ head, isOff, cells }) =>
    html(
      "div",
      { class: `row${isOff ? " off" : ""}`, role: "row" },
      html("span", { class: "head", role: "rowheader" }, head),
      ...cells.map((cell) => {
        const shade = cell.shade === undefined ? "" : ` shade${cell.shade % 6}`;
        return html(
          "span",
          { class: `cell${shade}${cell.isOpen ? " open" : ""}`, role: "cell", title: cell.title },
          cell.text,
        );
      }),
    ),
  );
  return html(
    "section",
    {},
    html("h2", {}, title),
    html("div", { class: "grid", role: "table", "aria-label": title, tabindex: 0 }, ...lines),
    html("p", { class: "note" }, note),
  );
}
