/**
 * Loads the code that is not part of the first load. Another program may hold the node's port by then, and its code
 * could read the tokens for other nodes. So the page lists each chunk with its hash (`scripts/lib/console.ts`).
 */
let loading: Promise<unknown> | undefined;

/** Afterwards `import()` finds the verified chunks in the browser's module map. */
export function loadLazyChunks(): Promise<unknown> {
  const links = document.querySelector("template")?.content.querySelectorAll("link") ?? [];
  loading ??= Promise.all([...links].map(load));
  return loading;
}

function load(link: HTMLLinkElement): Promise<unknown> {
  return new Promise((resolve, reject) => {
    link.addEventListener("load", resolve);
    link.addEventListener("error", () => reject(new Error("the node did not send its code; reload the page")));
    document.head.append(link);
  });
}
