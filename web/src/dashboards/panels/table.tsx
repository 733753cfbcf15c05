/* The table panel. */
import { Table, type Column } from "../../parts";
import { readable } from "../data/colours";
import { colourOfValue, textOf, type StyledField } from "../data/fields";
import { calculate, calculationTitle } from "../data/frames";
import { linkAttributes } from "../data/links";
import { DataLinks, dataLinksOf } from "./data-links";
import type { PanelProps } from "./props";
import { Bar } from "./stats";

const ROWS = 100; /* A button shows more. */

function Cell({
  frame,
  field,
  row,
  props,
}: {
  frame: StyledField[];
  field: StyledField;
  row: number;
  props: PanelProps;
}) {
  const value = field.values[row] ?? null;
  const { custom } = field.config;
  const text = textOf(field, value);
  const display = String(custom.cellOptions?.type ?? custom.displayMode);
  const colour = display.startsWith("color") ? colourOfValue(field, value) : undefined;
  const reading = { field, value, frame, row, name: text };
  const [link] = dataLinksOf(reading, props.scope);
  if (link)
    return (
      <>
        <a {...linkAttributes(link.href)} title={link.title}>
          {text || "–"}
        </a>
        <DataLinks {...reading} scope={props.scope} skip={1} />
      </>
    );
  if (/gauge|basic/.test(display))
    return (
      <span class="dash-cell-bar" title={String(value)}>
        <Bar field={field} value={value} />
        {text}
      </span>
    );
  const shade = colour && readable(colour, props.dark);
  const style = !shade
    ? undefined
    : display === "color-text"
      ? { color: shade }
      : { background: shade, color: "var(--ground)" };
  return (
    <span class={shade && "dash-cell"} style={style} title={field.type === "number" ? String(value) : undefined}>
      {text}
    </span>
  );
}

function footerOf({ config, ...field }: StyledField, { options }: PanelProps["panel"]): string[] {
  const { show, reducer = [], fields } = options?.footer ?? {};
  const isChosen =
    show && field.type === "number" && (!fields?.length || fields.includes(field.name) || fields.includes(field.title));
  const names: string[] = config.custom.footer?.reducers ?? (isChosen ? reducer : []);
  return names.map(
    (name) =>
      `${calculationTitle(name)} of ${field.title}: ${textOf({ ...field, config: /count/i.test(name) ? { custom: {} } : config }, calculate(name, field.values))}`,
  );
}

export function TablePanel(props: PanelProps) {
  const frame = props.frames[0]!;
  const shown = frame.filter(
    ({ config: { custom } }) => !custom.hidden && !custom["hideFrom.viz"] && !custom.hideFrom?.viz,
  );
  const columns = shown.map((field): Column<number> => ({
    title: field.title,
    number: field.type === "number",
    by: (row) => field.values[row] ?? (field.type === "string" ? "" : NaN),
    cell: (row) => <Cell frame={frame} field={field} row={row} props={props} />,
  }));
  const footer = shown.flatMap((field) => footerOf(field, props.panel)).join(" · ");
  const order = props.panel.options?.sortBy?.[0];
  const sort = shown.findIndex((field) => field.title === order?.displayName);
  return (
    <div class="dash-table">
      <Table
        label={`Table: ${props.title}`}
        columns={columns}
        rows={frame[0]!.values.map((_, row) => row)}
        max={ROWS}
        sort={sort < 0 ? undefined : sort}
        ascending={!order?.desc}
      />
      {footer && <p class="more">{footer}</p>}
    </div>
  );
}
