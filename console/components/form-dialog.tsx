/** A button that opens a form in a dialog, and the fields of such forms. */

import type { ComponentChildren, JSX } from "preact";
import { useId, useState } from "preact/hooks";
import { useAction } from "../data/hooks.ts";
import type { Need } from "../data/permissions.ts";
import { Alert } from "./basics.tsx";
import { Button, Dialog } from "./buttons.tsx";

interface OpenerProps {
  readonly label: string;
  /** Its name for screen readers, if the label does not say what it applies to. */
  readonly name?: string;
  readonly class?: string;
  readonly needs?: Need;
  readonly form: (close: () => void) => JSX.Element;
}

export function Opener({ label, name = label, form, ...button }: OpenerProps): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <Button {...button} aria-label={name} onClick={() => setOpen(true)}>
        {label}
      </Button>
      {isOpen && form(() => setOpen(false))}
    </>
  );
}

interface FormDialogProps {
  readonly title: string;
  /** The label of the button that submits. */
  readonly action: string;
  /** What is missing before the form can be submitted. */
  readonly obstacle?: string | false;
  /** If it fails, the dialog stays open with what was typed, and shows the error. */
  readonly onSubmit: () => Promise<unknown>;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}

export function FormDialog({ title, action, obstacle, onSubmit, onClose, children }: FormDialogProps): JSX.Element {
  const { isBusy, error, run } = useAction(onClose);
  const submit = (event: Event): void => {
    event.preventDefault();
    run(onSubmit);
  };
  return (
    <Dialog title={title} onClose={onClose}>
      <form class="fields" onSubmit={submit}>
        {children}
        <Alert>{error}</Alert>
        <div class="buttons">
          <Button isDisabled={isBusy} onClick={onClose}>
            Cancel
          </Button>
          <Button type="submit" class="main" isDisabled={isBusy || obstacle}>
            {isBusy ? "Working…" : action}
          </Button>
        </div>
      </form>
    </Dialog>
  );
}

interface FieldProps<T> {
  readonly label: string;
  readonly hint?: ComponentChildren;
  readonly value: T;
  readonly onChange: (value: T) => void;
}

export function TextField(props: FieldProps<string> & { readonly isSecret?: boolean }): JSX.Element {
  const { label, hint, value, onChange, isSecret = false } = props;
  const id = useId();
  return (
    <div>
      <label for={id}>{label}</label>
      <input
        id={id}
        {...(isSecret ? { type: "password", autocomplete: "new-password" } : { autocomplete: "off" })}
        autocapitalize="off"
        spellcheck={false}
        aria-describedby={`${id}-hint`}
        value={value}
        onInput={({ currentTarget }) => onChange(currentTarget.value)}
      />
      <small id={`${id}-hint`}>{hint}</small>
    </div>
  );
}

type Choice = readonly [value: string, text: string];

export function SelectField(props: FieldProps<string> & { readonly choices: readonly Choice[] }): JSX.Element {
  const { label, hint, value, onChange, choices } = props;
  const id = useId();
  return (
    <div>
      <label for={id}>{label}</label>
      <select
        id={id}
        aria-describedby={`${id}-hint`}
        value={value}
        onChange={({ currentTarget }) => onChange(currentTarget.value)}
      >
        {choices.map(([choice, text]) => (
          <option key={choice} value={choice}>
            {text}
          </option>
        ))}
      </select>
      <small id={`${id}-hint`}>{hint}</small>
    </div>
  );
}

/** A checkbox, or with `group` a radio button. */
export function CheckField(props: FieldProps<boolean> & { readonly group?: string }): JSX.Element {
  const { label, hint, value, onChange, group } = props;
  const id = useId();
  return (
    <div class="check">
      <input
        id={id}
        {...(group === undefined ? { type: "checkbox" } : { type: "radio", name: group })}
        aria-describedby={`${id}-hint`}
        checked={value}
        onChange={({ currentTarget }) => onChange(currentTarget.checked)}
      />
      <label for={id}>{label}</label>
      <small id={`${id}-hint`}>{hint}</small>
    </div>
  );
}
