/** A page of a test that complains about what a user would not like: errors, dialogs, and requests to others. */
import type { Browser, BrowserContextOptions, Page } from "playwright-core";

export interface WatchedPage {
  readonly page: Page;
  /** Errors in the page's console, and requests to others than these hosts. */
  readonly complaints: readonly string[];
  close(): Promise<void>;
}

const LIMIT_MS = 30_000;

/** `hosts`: `127.0.0.1:7400`. Broken connections are no complaint, because tests kill nodes. */
export async function openPage(
  browser: Browser,
  hosts: readonly string[],
  options: BrowserContextOptions = {},
): Promise<WatchedPage> {
  const context = await browser.newContext(options);
  context.setDefaultTimeout(LIMIT_MS);
  const page = await context.newPage();
  const complaints: string[] = [];
  page.on("pageerror", (error) => complaints.push(error.stack ?? error.message));
  page.on("console", (message) => {
    if (message.type() === "error" && !message.text().includes("net::ERR_")) complaints.push(message.text());
  });
  page.on("request", (request) => {
    const { host, protocol } = new URL(request.url());
    if (protocol.startsWith("http") && !hosts.includes(host)) complaints.push(`a request to ${request.url()}`);
  });
  page.on("dialog", (dialog) => {
    complaints.push(`a dialog: ${dialog.message()}`);
    void dialog.dismiss();
  });
  return { page, complaints, close: () => context.close() };
}

/** The little of a browser's globals that these tests use. The compiler knows none here, because tests run in Node.js. */
export interface PageGlobals {
  readonly document: { readonly body: PageElement; readonly documentElement: { readonly scrollWidth: number } };
  readonly getComputedStyle: (element: PageElement) => { readonly color: string; readonly backgroundColor: string };
}

interface PageElement {
  readonly parentElement: PageElement | null;
  readonly childNodes: Iterable<{ readonly nodeType: number; readonly nodeValue: string | null }>;
  querySelectorAll(selector: string): Iterable<PageElement>;
  closest(selector: string): PageElement | null;
  getClientRects(): { readonly length: number };
}

/**
 * Text elements whose contrast to their background is below 4.5, as `text: contrast`.
 * Source  WCAG 2.1, success criterion 1.4.3, and its definition of relative luminance.
 */
export async function faintTexts(page: Page): Promise<readonly string[]> {
  return await page.evaluate(() => {
    const { document, getComputedStyle } = globalThis as unknown as PageGlobals; // it runs in the page
    const channels = (color: string): readonly number[] => (color.match(/[\d.]+/g) ?? []).map(Number);
    const luminance = (color: string): number => {
      const [r = 0, g = 0, b = 0] = channels(color).map((value) => {
        const share = value / 255;
        return share <= 0.03928 ? share / 12.92 : ((share + 0.055) / 1.055) ** 2.4;
      });
      return 0.2126 * r + 0.7152 * g + 0.0722 * b;
    };
    const paper = (element: PageElement | null): string => {
      if (element === null) return "rgb(255, 255, 255)";
      const color = getComputedStyle(element).backgroundColor;
      return channels(color)[3] === 0 ? paper(element.parentElement) : color;
    };
    const faint: string[] = [];
    for (const element of document.body.querySelectorAll("*")) {
      const text = [...element.childNodes]
        .map((node) => (node.nodeType === 3 ? node.nodeValue : ""))
        .join("")
        .trim();
      if (
        text === "" ||
        element.closest(":disabled, [aria-disabled=true]") !== null ||
        element.getClientRects().length === 0
      )
        continue;
      const [a, b] = [luminance(getComputedStyle(element).color), luminance(paper(element))];
      const contrast = (Math.max(a, b) + 0.05) / (Math.min(a, b) + 0.05);
      if (contrast < 4.5) faint.push(`${text.slice(0, 40)}: ${contrast.toFixed(2)}`);
    }
    return faint;
  });
}
