/** The laboratory's entry point. It shows the page named by the URL fragment, and also works from `file://`. */

import { browserHost } from "./page/browser-host.ts";
import { html } from "./page/dom.ts";
import { ExhibitPage, errorPage } from "./page/exhibit-page.ts";
import { InvalidPermalink, parsePermalink } from "./page/permalink.ts";
import type { CodeExcerpt } from "./rules.ts";
import { systems } from "./systems/systems.ts";

/** The code excerpts of the rules, inlined by `build.ts`. */
declare const LAB_EXCERPTS: Readonly<Record<string, CodeExcerpt>>;

let page: ExhibitPage | undefined;
const host = browserHost();

function show(): void {
  if (page !== undefined && location.hash === page.written) return;
  page?.close();
  page = undefined;
  let element: HTMLElement;
  try {
    const address = parsePermalink(decodeURI(location.hash), systems);
    const system = systems.find(({ id }) => id === address?.system);
    if (address === undefined || system === undefined) element = homePage();
    else {
      page = new ExhibitPage(system, address, { host, excerpts: LAB_EXCERPTS, go, failed });
      element = page.element;
    }
    document.title = `${system === undefined ? "" : `${system.name} · `}Althing laboratory`;
  } catch (error) {
    if (!(error instanceof InvalidPermalink || error instanceof URIError)) return failed(error);
    element = errorPage(
      error instanceof InvalidPermalink ? error.message : "The URL contains an invalid escape sequence.",
    );
  }
  mount(element);
}

function mount(element: HTMLElement): void {
  const focused = document.activeElement?.id ?? ""; // of a control that starts a new run
  document.querySelector("main")?.replaceWith(element);
  if (focused !== "") document.getElementById(focused)?.focus();
  for (const link of document.querySelectorAll("nav a")) {
    const isHere = page !== undefined && link.getAttribute("href") === `#${page.player.system.id}`;
    if (isHere) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
}

function go(address: string): void {
  location.hash = address;
}

/** Called when a node violates an invariant or the laboratory itself throws. */
function failed(error: unknown): void {
  page?.close();
  const why = error instanceof Error ? error.message : String(error);
  mount(errorPage(`The simulation stopped because of a bug: ${why}. This page's URL reproduces it; please report it.`));
}

function homePage(): HTMLElement {
  const cards = systems.map(({ id, name, summary }) =>
    html("li", {}, html("a", { href: `#${id}` }, html("strong", {}, name), html("span", {}, summary))),
  );
  return html(
    "main",
    { class: "hall" },
    html("h1", {}, "Break a cluster and watch it recover"),
    html(
      "p",
      {},
      "These clusters run Althing's production code in your browser, on a simulated network, disks and clock. Crash nodes, partition the network and drop messages.",
    ),
    html("ul", {}, ...cards),
  );
}

document.querySelector("nav")?.append(...systems.map(({ id, name }) => html("a", { href: `#${id}` }, name)));
addEventListener("hashchange", show);
show();
