/** The laboratory: shows the page that the address names. It runs from any folder, also without a server. */
import { InvalidPermalink, parsePermalink } from "./page/permalink.ts";
import { browserHost } from "./page/browser-host.ts";
import { html } from "./page/dom.ts";
import { ExhibitPage, errorPage } from "./page/exhibit-page.ts";
import type { CodeExcerpt } from "./rules.ts";
import { systems } from "./systems/systems.ts";

/** The code of the rules, which `build.ts` puts here. */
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
    if (address === undefined || system === undefined) element = hall();
    else {
      page = new ExhibitPage(system, address, { host, excerpts: LAB_EXCERPTS, go, failed });
      element = page.element;
    }
    document.title = `${system === undefined ? "" : `${system.name} · `}Althing laboratory`;
  } catch (error) {
    if (!(error instanceof InvalidPermalink || error instanceof URIError)) return failed(error);
    element = errorPage(
      error instanceof InvalidPermalink ? error.message : "The address has characters that nobody can read.",
    );
  }
  put(element);
}

function put(element: HTMLElement): void {
  document.querySelector("main")?.replaceWith(element);
  for (const link of document.querySelectorAll("nav a")) {
    const isHere = page !== undefined && link.getAttribute("href") === `#${page.player.system.id}`;
    if (isHere) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
}

function go(address: string): void {
  location.hash = address;
}

/** A node broke one of its own rules, or the laboratory has a bug. */
function failed(error: unknown): void {
  page?.close();
  const why = error instanceof Error ? error.message : String(error);
  put(errorPage(`The run has ended, because of a bug: ${why}. The address of this page repeats it; please report it.`));
}

function hall(): HTMLElement {
  const cards = systems.map(({ id, name, summary }) =>
    html("li", {}, html("a", { href: `#${id}` }, html("strong", {}, name), html("span", {}, summary))),
  );
  return html(
    "main",
    { class: "hall" },
    html("h1", {}, "Break it, and see what it does"),
    html(
      "p",
      {},
      "These clusters run here, in your browser, with the code that runs in production. Network, disks and time are simulated. Switch nodes off, cut links, drop messages: you cannot do any harm.",
    ),
    html("ul", {}, ...cards),
  );
}

document.querySelector("nav")?.append(...systems.map(({ id, name }) => html("a", { href: `#${id}` }, name)));
addEventListener("hashchange", show);
show();
