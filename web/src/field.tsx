/* The field for a query. It is a plain one until CodeMirror, which is large, has been loaded. */
import type { ComponentChildren, ComponentType, RefObject } from "preact";
import { useLayoutEffect, useMemo, useRef } from "preact/hooks";
import { ApiError } from "./api";
import { later } from "./parts";
import { useTyped } from "./unsaved";

export interface EditorProps {
  value: string;
  label: string;
  hint: string;
  /** An error that the server has found, and its place in the text. */
  problem: { at: number; text: string } | null;
  /** The selection in the field, or null if it does not have the focus. The plain field that is there first leaves it to the editor. */
  caret: RefObject<{ anchor: number; head: number } | null>;
  onChange(value: string): void;
  onRun(): void;
}

/** Returns the place in the text that an error of the parser names as "1:2" or "line 1, col 2", and the rest of its message. */
export function placeOf(error: unknown, expr: string): EditorProps["problem"] {
  const found = error instanceof ApiError && /(\d+)(?::|, col )(\d+): (.*)/s.exec(error.message);
  if (!found) return null;
  const before = expr.split("\n").slice(0, Number(found[1]) - 1);
  return { at: before.reduce((sum, line) => sum + line.length + 1, 0) + Number(found[2]) - 1, text: found[3]! };
}

/** The field for plain text, and for a query until the editor is loaded, which then goes on at the same character. */
export function PlainField({ label, hint, value, caret, onChange, onRun }: EditorProps) {
  const field = useRef<HTMLTextAreaElement>(null);
  useLayoutEffect(() => {
    const made = field.current!;
    if (caret.current) made.focus();
    return () => {
      caret.current = document.activeElement === made ? { anchor: made.selectionStart, head: made.selectionEnd } : null;
    };
  }, []);
  return (
    <textarea
      class="editor"
      ref={field}
      aria-label={label}
      placeholder={hint}
      rows={1}
      spellcheck={false}
      autocapitalize="off"
      onKeyDown={(event) => {
        if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
        event.preventDefault();
        onRun();
      }}
      value={value}
      onInput={(event) => onChange(event.currentTarget.value)}
    />
  );
}

export const laterEditor = (load: () => Promise<{ default: ComponentType<EditorProps> }>) => later(load, PlainField);

interface QueryFieldProps {
  Editor: ComponentType<EditorProps>;
  query: string;
  /** Typed text is kept under this name. By default it is the label. */
  name?: string;
  label: string;
  hint: string;
  /** What the server has answered to `query`. */
  error: unknown;
  onRun(query: string): void;
  /** What stands before the field. It gets the text that has been typed. */
  before?: (text: string) => ComponentChildren;
  /** Further buttons. */
  children?: ComponentChildren;
}

/** The only query of a page, with the button that runs it. */
export function QueryField({
  Editor,
  query,
  label,
  name = label,
  hint,
  error,
  onRun,
  before,
  children,
}: QueryFieldProps) {
  const typed = useTyped();
  const draft = typed.get(name, query);
  const setDraft = (text: string) => typed.set(name, query, text);
  const caret = useRef<EditorProps["caret"]["current"]>(query ? null : { anchor: 0, head: 0 });
  const problem = useMemo(() => placeOf(error, query), [error]);
  const run = () => {
    const text = typed.get(name, query).trim();
    setDraft(query);
    onRun(text);
  };
  return (
    <div class="ask">
      {before?.(draft)}
      <Editor
        value={draft}
        label={label}
        hint={hint}
        problem={draft === query ? problem : null}
        caret={caret}
        onChange={setDraft}
        onRun={run}
      />
      <div class="buttons">
        <button type="button" class="run" onClick={run} title="Enter">
          Run
        </button>
        {children}
      </div>
    </div>
  );
}
