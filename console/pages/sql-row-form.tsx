/** The dialog that adds or edits one row. Each value is the text of its type, NULL or the column's default. */
import type { JSX } from "preact";
import { useId, useState } from "preact/hooks";
import type { SqlOutcome } from "../../src/api/console-pages.ts";
import type { ColumnOutline, RelationOutline } from "../../src/sql/contract/outline.ts";
import { announce } from "../components/announcement.tsx";
import { Alert } from "../components/basics.tsx";
import { Button, Dialog } from "../components/buttons.tsx";
import { WriteAlerts } from "../components/result-grid.tsx";
import { useObservable } from "../data/observable.ts";
import { call } from "../data/request.ts";
import { route } from "../data/route.ts";
import { lastingRun, sqlMemory } from "../data/sql-history.ts";
import { type BrowsedRow, changeText, type Edits, fullName, insertText, refusalOf } from "../data/table-sql.ts";

export const ROW_DOUBT = "The row may have been changed";

type Value = string | null | undefined;

interface RowFormProps {
  readonly database: string;
  readonly relation: RelationOutline;
  /** Absent for a new row. */
  readonly row?: BrowsedRow;
  readonly onClose: () => void;
}

type Subject = Omit<RowFormProps, "onClose">;

/** Edits survive navigation and a failover. They belong to one version of one row, or to a new row. */
const draftName = ({ database, relation, row }: Subject): string =>
  JSON.stringify([route.value.branch, database, fullName(relation), row?.version]);

export const hasDraft = (subject: Subject): boolean => sqlMemory().drafts.has(draftName(subject));

/** Each value begins with its kind. console/sql-stays-private: those of columns for passwords are omitted. */
function draftOf(edits: Edits): string {
  const kept = [...edits].filter(([name]) => !/passw|secret/i.test(name));
  const tagged = (value: Value): string => (value === undefined ? "d" : value === null ? "n" : `v${value}`);
  return new URLSearchParams(kept.map(([name, value]) => [name, tagged(value)])).toString();
}

const editsOf = (draft = ""): Edits =>
  new Map(
    Array.from(new URLSearchParams(draft), ([name, text]) => [
      name,
      text === "d" ? undefined : text === "n" ? null : text.slice(1),
    ]),
  );

export function RowForm({ database, relation, row: loaded, onClose }: RowFormProps): JSX.Element {
  const write = lastingRun<SqlOutcome>("row");
  const state = useObservable(write);
  /** After a conflict, this is the newer version. */
  const [row, setRow] = useState(loaded);
  const [draft] = useState(() => draftName({ database, relation, ...(loaded && { row: loaded }) }));
  const { drafts } = sqlMemory();
  const [edits, setEdits] = useState(() => editsOf(drafts.get(draft)));
  const [refusal, setRefusal] = useState<string>();
  const isUnchanged = row !== undefined && edits.size === 0;
  const save = async (event: Event): Promise<void> => {
    event.preventDefault();
    if (write.value.isBusy || isUnchanged) return;
    setRefusal(undefined);
    const text = row === undefined ? insertText(relation, edits) : changeText(relation, row, edits);
    const outcome = await write.start((id, options) => call("POST console/sql", { database, text, id }, options));
    if (outcome?.failure !== null) return;
    const refused = row && refusalOf(relation, row, outcome.results);
    if (refused === undefined) {
      const isSkipped = outcome.results[0]?.tag === "INSERT 0 0";
      announce(isSkipped ? "A trigger has handled or skipped the row." : `${row ? "Saved" : "Added"} the row.`);
      drafts.delete(draft);
      return onClose();
    }
    const { reason, current = row } = refused;
    const isNewer = current?.version.join() !== row?.version.join();
    setRefusal(`The row was not saved: ${reason}.${isNewer ? " Review the marked values, and save again." : ""}`);
    setRow(current);
  };
  const edit = (name: string, value: Value, stored: Value): void => {
    const next = new Map(edits).set(name, value);
    if (value === stored) next.delete(name);
    setEdits(next);
    drafts.set(draft, draftOf(next));
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    if (event.key !== "Enter") return;
    if (event.repeat) event.preventDefault();
    else if (event.ctrlKey || event.metaKey) void save(event);
  };
  /** Like a repeated key, the second half of a double click would save over a conflict that the user has not seen. */
  const onlyFirst = (event: MouseEvent): void => {
    if (event.detail > 1) event.preventDefault();
  };
  const close = (): void => {
    drafts.delete(draft);
    if (!write.value.isBusy && write.value.outcome?.failure?.sqlState.startsWith("2") === true)
      write.set({ isBusy: false });
    onClose();
  };
  return (
    <Dialog title={`${row === undefined ? "Add a row to" : "Edit a row of"} ${relation.name}`} onClose={close}>
      <form class="row-form" onSubmit={(event) => void save(event)} onKeyDown={onKeyDown}>
        <div class="fields">
          {relation.columns.map((column, i) => (
            <Field
              key={column.name}
              column={column}
              value={edits.has(column.name) ? edits.get(column.name) : row?.values[i]}
              stored={row?.values[i]}
              isClipped={row?.clipped.includes(i) === true}
              isNewer={row?.values[i] !== loaded?.values[i]}
              onChange={(value) => edit(column.name, value, row?.values[i])}
            />
          ))}
        </div>
        <Alert>{refusal}</Alert>
        <WriteAlerts state={state} doubt={ROW_DOUBT} />
        <div class="buttons">
          <Button onClick={state.isBusy ? () => write.cancel() : close}>Cancel</Button>
          <Button
            type="submit"
            class="main"
            onClick={onlyFirst}
            isDisabled={isUnchanged ? "No value is changed." : state.isBusy}
          >
            {state.isBusy ? "Saving…" : "Save"}
          </Button>
        </div>
      </form>
    </Dialog>
  );
}

interface FieldProps {
  readonly column: ColumnOutline;
  readonly value: Value;
  /** Undefined in a new row. */
  readonly stored: Value;
  readonly isClipped: boolean;
  /** Someone else has changed `stored` while the form was open. */
  readonly isNewer: boolean;
  readonly onChange: (value: Value) => void;
}

function Field({ column, value, stored, isClipped, isNewer, onChange }: FieldProps): JSX.Element {
  const id = useId();
  const { name, type, isNotNull } = column;
  const isGenerated = column.default?.startsWith("generated always") === true;
  // A text field turns every line end into LF.
  const hasReturns = stored?.includes("\r") === true;
  const isMixed = hasReturns && /\r(?!\n)|(?<!\r)\n/.test(stored ?? "");
  const obstacle = isClipped ? "is too long" : isMixed ? "has carriage returns" : undefined;
  const isLocked = obstacle !== undefined && value === stored;
  const kind = value === undefined ? "default" : value === null ? "null" : "value";
  const kinds: Readonly<Record<string, Value>> = { value: stored ?? "", null: null };
  const unset = column.default ?? (isNotNull ? "required" : "NULL");
  return (
    <div class={value === stored ? "field" : "field edited"}>
      <label for={id}>
        <b>{name}</b> <span class="quiet">{type}</span>
      </label>
      <textarea
        id={id}
        rows={1}
        spellcheck={false}
        disabled={isGenerated}
        readOnly={isLocked}
        placeholder={value === undefined ? unset : value === null ? "NULL" : "empty text"}
        value={value?.replace(/\r\n?/g, "\n") ?? ""}
        onInput={({ currentTarget: { value: text } }) =>
          onChange(hasReturns && !isMixed ? text.replaceAll("\n", "\r\n") : text)
        }
      />
      <select
        aria-label={`Kind of ${name}`}
        disabled={isGenerated}
        value={kind}
        onChange={(event) => onChange(kinds[event.currentTarget.value])}
      >
        <option value="value">Value</option>
        {!isNotNull && <option value="null">NULL</option>}
        <option value="default">Default</option>
      </select>
      {isLocked && <p class="quiet">This value {obstacle}, so it cannot be edited here.</p>}
      {isNewer && (
        <p class="newer">
          Changed meanwhile to <code>{stored === "" ? "empty text" : (stored?.slice(0, 500) ?? "NULL")}</code>
        </p>
      )}
    </div>
  );
}
