/** What a session knows about the row that stores its database's catalog version, and the node's lease on that row. */
import { equalBytes } from "../../base/bytes.ts";
import type { Guard } from "../../txn/tablet-protocol.ts";
import type { CatalogLease } from "../catalog/catalog-lease.ts";
import type { CatalogLeases } from "../catalog/catalog-leases.ts";
import { decodeHeader, headerKey } from "../catalog/catalog-store.ts";
import type { Oid } from "../catalog/relation.ts";

export class CatalogHeaderRow {
  readonly key: Uint8Array;
  readonly #database: Oid;
  readonly #leases: CatalogLeases;
  #bytes: Uint8Array | undefined;
  #version = 0;

  constructor(database: Oid, leases: CatalogLeases) {
    this.key = headerKey(database);
    this.#database = database;
    this.#leases = leases;
  }

  /** The node's lease on this version. undefined: the statement has to read the row. */
  lease(version: number | undefined): CatalogLease | undefined {
    return version === undefined ? undefined : this.#leases.find(this.#database, version);
  }

  versionIn(bytes: Uint8Array): number {
    if (this.#bytes === undefined || !equalBytes(this.#bytes, bytes)) {
      this.#version = decodeHeader(bytes).version;
      this.#bytes = bytes;
    }
    return this.#version;
  }

  /** Returns the row's value at this version, or undefined if the session has not read that version. */
  guardFor(version: number | undefined): Guard | undefined {
    return this.#bytes === undefined || version !== this.#version ? undefined : { key: this.key, value: this.#bytes };
  }
}
