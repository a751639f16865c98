/** Buttons that say why they are disabled, and the confirmation of destructive actions. */

import type { ComponentChildren, JSX } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Need, useDenial } from "../data/permissions.ts";
import { announce } from "./announcement.tsx";

interface Guarded {
  /** Without this permission the button is disabled, and gives the reason. */
  readonly needs?: Need | undefined;
  /** A string is the reason. */
  readonly isDisabled?: boolean | string | undefined;
  readonly class?: string | undefined;
}

interface ButtonProps extends Guarded {
  readonly type?: "button" | "submit";
  readonly "aria-label"?: string;
  readonly onClick?: ((event: MouseEvent) => void) | undefined;
  readonly children: ComponentChildren;
}

/** A disabled one can still get the focus: a keyboard reaches the reason, and does not lose its place during a request. */
export function Button({ needs, isDisabled = false, type = "button", onClick, ...rest }: ButtonProps): JSX.Element {
  const reason = useDenial(needs) ?? (typeof isDisabled === "string" ? isDisabled : undefined);
  const isOff = reason !== undefined || isDisabled === true;
  const click = (event: MouseEvent): void => {
    if (!isOff) return onClick?.(event);
    event.preventDefault(); // also stops Enter in a field from submitting the form
    if (reason !== undefined) announce(reason);
  };
  return <button {...rest} type={type} aria-disabled={isOff || undefined} title={reason} onClick={click} />;
}

interface DialogProps {
  readonly title: string;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}

/** A modal dialog, which is open while it is rendered. Escape closes it, and the focus returns to where it was. */
export function Dialog({ title, onClose, children }: DialogProps): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  useLayoutEffect(() => {
    const element = dialog.current;
    element?.showModal();
    return () => element?.close();
  }, []);
  const closed = (): void => (dialog.current === null ? undefined : onClose()); // null: it has been unmounted
  /** A click on the backdrop, such as the second half of a double click, does nothing. */
  const keepFocus = (event: Event): void => (event.target === dialog.current ? event.preventDefault() : undefined);
  return (
    <dialog ref={dialog} aria-labelledby={id} onClose={closed} onMouseDown={keepFocus}>
      <h2 id={id}>{title}</h2>
      {children}
    </dialog>
  );
}

interface ConfirmButtonProps extends Guarded {
  /** The action, such as `Delete`. */
  readonly label: string;
  /** The object of the action. */
  readonly of: string;
  /** What happens, and what is lost. */
  readonly consequence?: ComponentChildren;
  readonly onConfirm: () => void;
}

/** Asks in a dialog, whose focus is on the way back. So neither a double click nor a repeated key confirms. */
export function ConfirmButton({ label, of, consequence, onConfirm, ...guard }: ConfirmButtonProps): JSX.Element {
  const [isAsking, setAsking] = useState(false);
  const close = (): void => setAsking(false);
  const confirm = ({ detail }: MouseEvent): void => {
    if (detail > 1) return; // the dialog has opened under the pointer
    close();
    onConfirm();
  };
  return (
    <>
      <Button class="small" {...guard} aria-label={`${label} ${of}`} onClick={() => setAsking(true)}>
        {label}
      </Button>
      {isAsking && (
        <Dialog title={`${label} ${of}?`} onClose={close}>
          {consequence !== undefined && <p>{consequence}</p>}
          <div class="buttons">
            <button type="button" onClick={close}>
              Go back
            </button>
            <button type="button" class="confirm" aria-label={`Confirm: ${label} ${of}`} onClick={confirm}>
              {label}
            </button>
          </div>
        </Dialog>
      )}
    </>
  );
}
