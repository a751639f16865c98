/** A directory in one process, for tests. It behaves like the replicated one, without a log. */
import type { Directory, DirectoryEntry, DirectoryUpdate } from "../../../coordination/directory.ts";

export class MapDirectory implements Directory {
  readonly #entries = new Map<string, DirectoryEntry>();
  readonly #listeners = new Set<() => void>();
  version = 0;

  get(name: string): DirectoryEntry | undefined {
    return this.#entries.get(name);
  }

  list(prefix: string): readonly DirectoryEntry[] {
    const found = [...this.#entries.values()].filter(({ name }) => name.startsWith(prefix));
    return found.sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async update({ expect, changes }: DirectoryUpdate): Promise<boolean> {
    if (expect.some(({ name, version }) => (this.#entries.get(name)?.version ?? 0) !== version)) return false;
    this.version++;
    for (const { name, bytes } of changes) {
      if (bytes === undefined) this.#entries.delete(name);
      else this.#entries.set(name, { name, bytes, version: this.version });
    }
    for (const listener of this.#listeners) listener();
    return true;
  }

  async refresh(): Promise<void> {
    // No other process changes it.
  }
}
