/** Converts the repository's Markdown files to pages of the documentation site. */
import { posix } from "node:path";

export interface SidebarSection {
  readonly text: string;
  readonly collapsed: boolean;
  readonly items: readonly { readonly text: string; readonly link: string }[];
}

/** Maps a repository path to its path on the site: `docs/lab/README.md` becomes `lab/index.md`. */
export function sitePath(path: string): string {
  if (path === "README.md") return "overview.md";
  return path.replace(/^docs\//, "").replace(/README\.md$/, "index.md");
}

/**
 * Rewrites the relative links of the page at `path`, and removes its HTML comments. A link to a file outside
 * `published`, such as a source file, becomes its label: the repository has no public URL to link to.
 */
export function sitePage(path: string, markdown: string, published: ReadonlySet<string>): string {
  // Code blocks and code spans are matched first, so that their contents are left unchanged.
  const token = /^```[\s\S]*?^```|`[^`\n]*`|^<!--[\s\S]*?-->|(!?)\[((?:`[^`\n]*`|[^[\]`])*)\]\(([^)\s]+)\)/gm;
  return markdown.replace(token, (match, image: string, label: string, target: string | undefined) => {
    if (target === undefined) return match.startsWith("<!--") ? "" : match;
    if (/^(?:[a-z]+:|#)/.test(target)) return match;
    const [file = "", anchor] = target.split("#");
    const resolved = posix.join(posix.dirname(path), file);
    const found = [resolved, posix.join(resolved, "README.md")].find((candidate) => published.has(candidate));
    if (found === undefined) return label;
    const relative = posix.relative(posix.dirname(sitePath(path)), sitePath(found));
    return `${image}[${label}](./${relative}${anchor === undefined ? "" : `#${anchor}`})`;
  });
}

/** Builds the sidebar from the converted `docs/README.md`: one section per heading, one item per list entry. */
export function sidebarOf(index: string): readonly SidebarSection[] {
  return index
    .split(/^## /m)
    .slice(1)
    .map((section) => ({
      text: section.slice(0, section.indexOf("\n")),
      collapsed: false,
      items: [...section.matchAll(/^- \[(.*?)\]\(\.(\S*?)(?:index)?\.md\)/gm)].map(([, text = "", link = ""]) => ({
        text,
        link,
      })),
    }));
}
