/* Small components that several pages use. */
import type { ComponentChildren, ComponentType } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { ApiError } from "./api";
import { timeText } from "./format";
import { ageClass, showLoading, type Loaded } from "./loading";
import { mayDrop, useGuard } from "./unsaved";

export function Problem({ error, what }: { error: unknown; what?: string }) {
  if (!error) return null;
  const text = error instanceof Error ? error.message : String(error);
  return (
    <div class="problem" role="alert">
      {what && <b>{what} </b>}
      {text}
    </div>
  );
}

/** Explains why there is nothing to see, and what to do. */
export function Empty({ title, children }: { title: string; children?: ComponentChildren }) {
  return (
    <div class="empty">
      <h2>{title}</h2>
      {children}
    </div>
  );
}

export function Choice<T extends string>({
  label,
  value,
  options,
  onChange,
}: {
  label: string;
  value: T;
  options: readonly (readonly [T, string])[];
  onChange(value: T): void;
}) {
  return (
    <div class="choice" role="group" aria-label={label}>
      {options.map(([name, text]) => (
        <button type="button" key={name} aria-pressed={name === value} onClick={() => onChange(name)}>
          {text}
        </button>
      ))}
    </div>
  );
}

/** The parts of a query, each with a button that removes it. */
export function Stages({
  stages,
  onChange,
}: {
  stages: { text: string; without: string }[];
  onChange(query: string): void;
}) {
  if (stages.length === 0) return null;
  return (
    <div class="stages" role="group" aria-label="Filters">
      {stages.map(({ text, without }, n) => (
        <button key={n} type="button" aria-label={`Remove ${text}`} title="Remove" onClick={() => onChange(without)}>
          <code>{text}</code> ✕
        </button>
      ))}
    </div>
  );
}

/** Shows text with a button that copies it. */
export function Copyable({ text, label }: { text: string; label: string }) {
  const [copied, setCopied] = useState(false);
  const copy = async () => {
    setCopied(await copyText(text));
    setTimeout(() => setCopied(false), 2000);
  };
  return (
    <div class="copyable">
      <pre tabIndex={0} aria-label={label}>
        {text}
      </pre>
      <button type="button" onClick={copy} aria-label={`Copy: ${label}`}>
        {copied ? "Copied" : "Copy"}
      </button>
    </div>
  );
}

/** Copies text, also on pages without HTTPS, where browsers have no clipboard interface. Returns whether it worked. */
export async function copyText(text: string): Promise<boolean> {
  if (navigator.clipboard)
    return navigator.clipboard.writeText(text).then(
      () => true,
      () => false,
    );
  const field = document.createElement("textarea");
  field.value = text;
  document.body.append(field);
  field.select();
  const done = document.execCommand("copy");
  field.remove();
  return done;
}

/** A dialog that is open as long as it is rendered. Escape and a click beside it close it, after a question if its form has input. */
export function Dialog({ title, onClose, children }: { title: string; onClose(): void; children: ComponentChildren }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const isEdited = useRef(false);
  /* A drag that selects text and ends beside the dialog is a click on the dialog element, too. */
  const isPressedBeside = useRef(false);
  const close = (event: Event) => {
    event.preventDefault();
    if (mayDrop(isEdited.current)) dialog.current!.close();
  };
  useGuard(() => isEdited.current);
  useLayoutEffect(() => dialog.current!.showModal(), []);
  return (
    <dialog
      ref={dialog}
      aria-label={title}
      onClose={onClose}
      onCancel={close}
      /* Browsers do not let a page refuse the second Escape in a row, unless it takes the key itself. */
      onKeyDown={(event) => event.key === "Escape" && close(event)}
      onInput={(event) => (isEdited.current ||= (event.target as Element).closest("form") !== null)}
      onPointerDown={(event) => (isPressedBeside.current = event.target === dialog.current)}
      onClick={(event) => isPressedBeside.current && event.target === dialog.current && close(event)}
    >
      <div class="dialog">
        <header>
          <h2>{title}</h2>
          <button type="button" class="plain" aria-label="Close" onClick={close}>
            ✕
          </button>
        </header>
        {children}
      </div>
    </dialog>
  );
}

/** A form with one button, which waits for `onSubmit` and shows its error. */
export function Form({
  action,
  onSubmit,
  children,
}: {
  action: string;
  onSubmit(form: FormData): Promise<unknown>;
  children: ComponentChildren;
}) {
  const [state, set] = useState<{ busy?: boolean; error?: unknown }>({});
  const submit = (event: Event) => {
    event.preventDefault();
    set({ busy: true });
    onSubmit(new FormData(event.currentTarget as HTMLFormElement)).then(
      () => set({}),
      (error) => set({ error }),
    );
  };
  return (
    <form class="fields" onSubmit={submit}>
      {children}
      <Problem error={state.error} />
      <div>
        <button class="run" disabled={state.busy}>
          {action}
        </button>
      </div>
    </form>
  );
}

/** Shows the state of a load, and `children` if it has data. `what` begins the message of a failure. */
export function LoadView({
  of,
  what,
  children,
}: {
  of: Omit<Loaded<unknown>, "reload">;
  what?: string;
  children?: ComponentChildren;
}) {
  return (
    <>
      {of.state === "loading" && (
        <p class="quiet" aria-busy="true">
          Loading …
        </p>
      )}
      <Problem error={of.error} what={what} />
      {of.state === "old" && Boolean(of.error) && <p class="quiet">This is the state of {timeText(of.at!)}.</p>}
      {of.at !== undefined && <div class={ageClass(of)}>{children}</div>}
    </>
  );
}

/** Returns a component whose code is loaded when it is first shown. Until then `Waiting` is in its place. */
export function later<T extends object>(
  load: () => Promise<{ default: ComponentType<T> }>,
  Waiting: ComponentType<T> = () => null,
): ComponentType<T> {
  let loaded: ComponentType<T> | null = null;
  return (props: T) => {
    const [Loaded, set] = useState(() => loaded);
    const [error, setError] = useState<unknown>(null);
    useLayoutEffect(() => {
      if (!Loaded) showLoading(load().then((module) => set(() => (loaded = module.default)), setError));
    }, []);
    if (error) return <Problem what="Cannot load this part of the application. Reload the page." error={error} />;
    return Loaded ? <Loaded {...props} /> : <Waiting {...props} />;
  };
}

export const isKind = (error: unknown, kind: string): boolean => error instanceof ApiError && error.kind === kind;

export interface Column<T> {
  title: string;
  /** The cell's content. */
  cell(row: T): ComponentChildren;
  /** What the column sorts by. Without it, the column cannot be sorted. */
  by?(row: T): number | string;
  number?: boolean;
}

interface TableProps<T> {
  columns: Column<T>[];
  rows: T[];
  /** The column that it is sorted by at first, from the largest value unless `ascending` is set. */
  sort?: number;
  ascending?: boolean;
  label: string;
  max?: number;
}

/** A table whose columns can be sorted. */
export function Table<T>({ columns, rows, sort, ascending, label, max = 200 }: TableProps<T>) {
  const [order, setOrder] = useState<{ column: number; down: boolean } | null>(
    sort === undefined ? null : { column: sort, down: !ascending },
  );
  const [shown, setShown] = useState(max);
  const by = order && columns[order.column]?.by;
  const sorted = by ? [...rows].sort((a, b) => compare(by(a), by(b)) * (order.down ? -1 : 1)) : rows;
  return (
    <>
      <div class="scroll" tabIndex={0} role="region" aria-label={label}>
        <table class={columns.length > 2 ? "rows" : ""}>
          <thead>
            <tr>
              {columns.map((column, n) => {
                const direction = order?.column === n ? (order.down ? "descending" : "ascending") : undefined;
                return (
                  <th key={column.title} scope="col" class={column.number ? "number" : ""} aria-sort={direction}>
                    {column.by ? (
                      <button
                        type="button"
                        class="plain"
                        onClick={() =>
                          setOrder({ column: n, down: order?.column === n ? !order.down : !!column.number })
                        }
                      >
                        {column.title}
                        <span aria-hidden="true">{direction ? (order!.down ? " ↓" : " ↑") : ""}</span>
                      </button>
                    ) : (
                      column.title
                    )}
                  </th>
                );
              })}
            </tr>
          </thead>
          <tbody>
            {sorted.slice(0, shown).map((row, n) => (
              <tr key={n}>
                {columns.map((column) => (
                  <td key={column.title} class={column.number ? "number" : ""} data-title={column.title}>
                    {column.cell(row)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {rows.length > shown && (
        <p class="more">
          {shown} of {rows.length} rows.{" "}
          <button type="button" onClick={() => setShown(shown * 10)}>
            Show more
          </button>
        </p>
      )}
    </>
  );
}

function compare(a: number | string, b: number | string): number {
  if (typeof a === "string" || typeof b === "string")
    return String(a).localeCompare(String(b), "en", { numeric: true });
  if (Number.isNaN(a) || Number.isNaN(b))
    return Number.isNaN(b) ? (Number.isNaN(a) ? 0 : 1) : -1; /* NaN is smaller than all numbers. */
  return a - b;
}

/** Shows why a result is incomplete. */
export const Notes = ({ texts = [] }: { texts?: string[] }) => (
  <>
    {texts.map((text) => (
      <p class="note" key={text}>
        {text}
      </p>
    ))}
  </>
);
