/** One statement as drivers send it: an unnamed Parse or none, Bind, maybe Describe, Execute, Sync. */
import type { ResultLimits, StatementCall, StatementDescription } from "../../sql/contract/sql-session.ts";
import type { SqlEnvironment } from "../../sql/values/sql-environment.ts";
import type { SqlValue } from "../../sql/values/sql-value.ts";
import { parametersOf } from "./bind-parameters.ts";
import type { ClientMessage } from "./client-messages.ts";

type Message<T extends ClientMessage["type"]> = Extract<ClientMessage, { readonly type: T }>;

/** Presents such messages to the session. A connection reuses one instance. */
export class WireCall implements StatementCall {
  name = "";
  parse: Message<"parse"> | undefined;
  formats: readonly number[] = [];
  limits: ResultLimits | undefined;
  /** The description with which the parameters were last decoded. */
  description: StatementDescription | undefined;
  #bind: Message<"bind"> | undefined;

  set({ parse, bind, execute }: Message<"call">): this {
    this.name = bind.statement;
    this.parse = parse;
    this.formats = bind.resultFormats;
    this.limits = execute.limits;
    this.#bind = bind;
    return this;
  }

  /** Releases the messages, which may be views of a large chunk. */
  clear(): void {
    this.parse = this.#bind = undefined;
  }

  readonly read = (description: StatementDescription, environment: SqlEnvironment): readonly SqlValue[] => {
    this.description = description;
    return this.#bind === undefined ? [] : parametersOf(this.#bind, description, environment);
  };
}
