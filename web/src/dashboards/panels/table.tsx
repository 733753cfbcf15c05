/* The table panel. */
import { Table, type Column } from "../../parts";
import { readable } from "../colours";
import { colourOfValue, fieldScope, textOf, type StyledField } from "../fields";
import { linkAttributes, linkHref } from "../links";
import { extended, interpolate } from "../variables";
import type { PanelProps } from "./props";
import { Bar } from "./stats";

const ROWS = 100; /* A button shows more. */

/** Returns the names by which a link refers to the cells of its row. */
function rowValues(frame: StyledField[], field: StyledField, row: number): Record<string, string> {
  const own = String(field.values[row] ?? "");
  const cells = frame.flatMap((other, n) =>
    [other.title, other.name]
      .flatMap((name) => [`__data.fields.${name}`, `__data.fields["${name}"]`, `__data.fields[${name}]`])
      .concat(`__data.fields[${n}]`, `__cell_${n}`)
      .map((name) => [name, String(other.values[row] ?? "")]),
  );
  return { ...Object.fromEntries(cells), "__value.raw": own, "__value.text": own, "__value.numeric": own, __cell: own };
}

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
  const { custom, links } = field.config;
  const text = textOf(field, value);
  const display = String(custom.cellOptions?.type ?? custom.displayMode);
  const colour = display.startsWith("color") ? colourOfValue(field, value) : undefined;
  const scope = links?.length ? extended(fieldScope(field, props.scope), rowValues(frame, field, row)) : null;
  const href = scope && linkHref(links![0]!.url, scope);
  if (href)
    return (
      <a {...linkAttributes(href)} title={interpolate(links![0]!.title ?? "", scope, "text")}>
        {text || "–"}
      </a>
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
    </div>
  );
}
