/* The variables and links above the panels. */
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { useFresh, useLoaded } from "../loading";
import { matcherText, OPERATORS } from "../matchers";
import { Form, Problem } from "../parts";
import { pageHref } from "../range";
import { parseFilter } from "./data/adhoc";
import { listDashboards } from "./data/api";
import { linkAttributes, linkHref, variableParams } from "./data/links";
import type { Link } from "./data/model";
import { ALL, interpolate, type Option, type Scope, type Variable } from "./data/variables";

const OPTIONS_SHOWN = 200;

/** A button that opens a list. Escape and a click beside it close it. */
function Menu({ label, children }: { label: ComponentChildren; children(close: () => void): ComponentChildren }) {
  const [open, setOpen] = useState(false);
  const element = useRef<HTMLDivElement>(null);
  const close = () => {
    setOpen(false);
    element.current!.querySelector("button")!.focus();
  };
  useEffect(() => {
    if (!open) return;
    const leave = (event: Event) => element.current?.contains(event.target as Node) || setOpen(false);
    const control = new AbortController();
    for (const type of ["pointerdown", "focusin"]) document.addEventListener(type, leave, { signal: control.signal });
    element.current!.querySelector("input")?.focus();
    return () => control.abort();
  }, [open]);
  return (
    <div class="dash-menu" ref={element} onKeyDown={(event) => event.key === "Escape" && close()}>
      <button type="button" aria-expanded={open} onClick={() => setOpen(!open)}>
        {label}
      </button>
      {open && <div class="dash-options">{children(close)}</div>}
    </div>
  );
}

interface ChoicesProps {
  label: string;
  options: Option[];
  selected: string[];
  multi?: boolean;
  onChange(values: string[]): void;
}

function Choices({ label, options, selected, multi, onChange }: ChoicesProps) {
  const [search, setSearch] = useState("");
  const [chosen, setChosen] =
    useState(selected); /* `selected` follows only after the variables that depend on this one. */
  const found = options.filter((option) => option.text.toLowerCase().includes(search.toLowerCase()));
  const choose = (value: string) => {
    const others = chosen.filter((one) => one !== value && one !== ALL);
    const ticked = !multi || value === ALL ? [value] : chosen.includes(value) ? others : [...others, value];
    /* A variable always has a value, so the last tick goes to "All", or else stays. */
    const next = ticked.length > 0 ? ticked : [options.some((option) => option.value === ALL) ? ALL : value];
    setChosen(next);
    onChange(next);
  };
  return (
    <>
      <input
        type="search"
        aria-label={`Search ${label}`}
        placeholder="Search"
        value={search}
        onInput={(event) => setSearch(event.currentTarget.value)}
        onKeyDown={(event) => {
          if (event.key !== "Enter" || !found[0]) return;
          event.preventDefault(); /* The focus may move to the button of the menu, which the key would then press. */
          choose(found[0].value);
        }}
      />
      {found.slice(0, OPTIONS_SHOWN).map(({ text, value }) =>
        multi ? (
          <label key={value}>
            <input type="checkbox" checked={chosen.includes(value)} onChange={() => choose(value)} /> {text}
          </label>
        ) : (
          <button
            key={value}
            type="button"
            class="plain"
            aria-pressed={chosen.includes(value)}
            onClick={() => choose(value)}
          >
            {text || "(empty)"}
          </button>
        ),
      )}
      {found.length > OPTIONS_SHOWN && <p class="quiet">Search to find the other {found.length - OPTIONS_SHOWN}.</p>}
      {found.length === 0 && <p class="quiet">No values</p>}
    </>
  );
}

interface ControlProps {
  variable: Variable;
  valuesOf(label: string, signal: AbortSignal): Promise<string[]>;
  onChange(values: string[]): void;
}

function NewFilter({ variable: { options, selected }, valuesOf, onChange }: ControlProps) {
  const [name, setName] = useState("");
  const values = useFresh(async (signal) => (name ? valuesOf(name, signal) : []), [name]).data;
  return (
    <Form
      action="Add filter"
      onSubmit={async (form) => onChange([...selected, [name, form.get("operator"), form.get("value")].join("|")])}
    >
      <label>
        Label{" "}
        <select required value={name} onChange={(event) => setName(event.currentTarget.value)}>
          <option value="" />
          {options.map(({ value }) => (
            <option>{value}</option>
          ))}
        </select>
      </label>
      <label>
        Operator{" "}
        <select name="operator">
          {OPERATORS.map((one) => (
            <option>{one}</option>
          ))}
        </select>
      </label>
      <label>
        Value <input name="value" list="filter-values" />
      </label>
      <datalist id="filter-values">
        {values?.slice(0, 1000).map((value) => (
          <option value={value} />
        ))}
      </datalist>
    </Form>
  );
}

function Filters({ label, ...props }: ControlProps & { label: string }) {
  const { selected } = props.variable;
  /* The empty value keeps the saved filters from returning when the last one is removed. */
  return (
    <>
      {selected.map((param) => (
        <button
          type="button"
          title="Remove"
          onClick={() => props.onChange(selected.map((one) => (one === param ? "" : one)))}
        >
          <code>{matcherText(parseFilter(param))}</code> ✕
        </button>
      ))}
      <Menu label={label}>
        {(close) => <NewFilter {...props} onChange={(values) => (props.onChange(values), close())} />}
      </Menu>
    </>
  );
}

export function VariableControl(props: ControlProps) {
  const {
    variable: { model, options, selected, error },
    onChange,
  } = props;
  const label = String(model.label || model.name);
  if (error) return <Problem what={`${label}:`} error={error} />;
  if (model.hide === 2 || ["constant", "datasource"].includes(model.type)) return null;
  if (model.type === "adhoc") return <Filters {...props} label={label} />;
  if (model.type === "textbox")
    return (
      <label class="quiet">
        {label}{" "}
        <input
          key={selected[0]}
          defaultValue={selected[0]}
          onChange={(event) => onChange([event.currentTarget.value])}
        />
      </label>
    );
  const all = model.includeAll ? [{ text: "All", value: ALL }, ...options] : options;
  const text = selected.map((value) => all.find((option) => option.value === value)?.text ?? value).join(", ");
  return (
    <Menu
      label={
        <>
          <span class={model.hide === 1 ? "hidden" : "quiet"}>{label}</span> <b>{text || "–"}</b>
        </>
      }
    >
      {(close) => (
        <Choices
          label={label}
          options={all}
          selected={selected}
          multi={model.multi}
          onChange={(values) => (onChange(values), model.multi || close())}
        />
      )}
    </Menu>
  );
}

function Related({ link, params }: { link: Link; params: URLSearchParams }) {
  const { data, error } = useLoaded(listDashboards, []);
  const related = data?.summaries.filter(({ tags }) => (link.tags ?? []).every((tag) => tags.includes(tag)));
  const variables = link.includeVars ? variableParams(params) : {};
  return (
    <>
      <Problem error={error} />
      {related?.map(({ uid, title }) => (
        <a key={uid} href={pageHref("dashboards", { uid, ...variables })}>
          {title}
        </a>
      ))}
    </>
  );
}

export function DashboardLink({ link, scope, params }: { link: Link; scope: Scope; params: URLSearchParams }) {
  const title = interpolate(link.title ?? "", scope, "text");
  if (link.type === "dashboards")
    return <Menu label={title || "Dashboards"}>{() => <Related link={link} params={params} />}</Menu>;
  const href = linkHref(link.url, scope);
  return href ? <a {...linkAttributes(href)}>{title || href}</a> : null;
}
