/* The fields of the lines, with their most frequent values. */
import { useMemo, useState } from "preact/hooks";
import { countText, plural } from "../format";
import { useFresh } from "../loading";
import type { Period } from "../range";
import { querySeries } from "../loki/api";
import { countFields, type Entry, type FieldCounts, type Kind } from "../loki/entry";
import { FilterButtons, type OnFilter } from "./lines";
import { countQuery } from "./logql";

const VALUES = 8;
const SAMPLE = 500; /* Fields are listed if one of this many lines has them. */
const FIELDS_MAX = 100; /* Each group shows at most so many. */
const GROUPS: [string, Kind[]][] = [
  ["Stream labels", ["stream"]],
  ["Metadata and parsed labels", ["label"]],
  ["In the lines", ["json", "logfmt"]],
];

interface FieldsProps {
  entries: Entry[];
  query: string;
  period: Period;
  /** The range has no end then, and the values are counted in the lines of the list. */
  live: boolean;
  columns: string[];
  onColumns(columns: string[]): void;
  onFilter: OnFilter;
}

const sampleOf = (entries: Entry[], live: boolean) => (live ? entries : entries.slice(0, SAMPLE));

function Values({
  field,
  entries,
  query,
  period,
  live,
  columns,
  onColumns,
  onFilter,
}: FieldsProps & { field: FieldCounts }) {
  const { name } = field;
  const { data, error } = useFresh(
    async (signal) => {
      if (live) return null;
      const top = `topk(${VALUES + 1}, ${countQuery(query, field, period.end - period.start)})`; /* One may be for the lines without the field. */
      const series = await querySeries("query", { query: top, time: period.end }, signal);
      return series
        .filter(({ metric }) => metric[name])
        .map(({ metric, value }): [string, number] => [metric[name], Number(value![1])]);
    },
    [query, live],
    period,
  );
  if (data === undefined && !error)
    return (
      <p class="quiet" aria-busy="true">
        Counting …
      </p>
    );
  /* A field with very many values exceeds the limit of series. */
  const values = [...(data ?? field.values)].sort((a, b) => b[1] - a[1]).slice(0, VALUES);
  const isColumn = columns.includes(name);
  return (
    <>
      <ul aria-label={`Top values of ${name}`}>
        {values.map(([value, count]) => (
          <li key={value}>
            <FilterButtons field={field} value={value} onFilter={onFilter} />
            <span class="log-value" title={value} style={{ "--share": `${(100 * count) / values[0][1]}%` }}>
              {value}
            </span>
            <span class="quiet">{countText(count)}</span>
          </li>
        ))}
      </ul>
      <p class="quiet">
        {data ? "In the whole range. " : `In ${plural(sampleOf(entries, live).length, "line")}. `}
        <button
          type="button"
          class="plain link"
          onClick={() => onColumns(isColumn ? columns.filter((one) => one !== name) : [...columns, name])}
        >
          {isColumn ? "Hide in lines" : "Show in lines"}
        </button>
      </p>
    </>
  );
}

function Item(props: FieldsProps & { field: FieldCounts }) {
  const [open, setOpen] = useState(false);
  const { name, values } = props.field;
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <span>{name}</span>{" "}
        <span class="quiet" title="Different values in the first lines">
          {values.size}
        </span>
      </summary>
      {open && <Values {...props} />}
    </details>
  );
}

export function Fields(props: FieldsProps) {
  const [search, setSearch] = useState("");
  const [open, setOpen] = useState(() => matchMedia("(min-width: 60rem)").matches);
  const fields = useMemo(() => countFields(sampleOf(props.entries, props.live)), [props.entries]);
  return (
    <details class="card log-fields" open={open} onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <h2>Fields</h2>
      </summary>
      <input
        type="search"
        aria-label="Search fields"
        placeholder="Search"
        value={search}
        onInput={(event) => setSearch(event.currentTarget.value)}
      />
      {GROUPS.map(([title, kinds]) => {
        const found = fields.filter(
          ({ name, kind }) => kinds.includes(kind) && name.toLowerCase().includes(search.toLowerCase()),
        );
        return (
          found.length > 0 && (
            <div key={title}>
              <h3>{title}</h3>
              {found.slice(0, FIELDS_MAX).map((field) => (
                <Item key={field.name} {...props} field={field} />
              ))}
              {found.length > FIELDS_MAX && <p class="quiet">Search for {found.length - FIELDS_MAX} more.</p>}
            </div>
          )
        );
      })}
    </details>
  );
}
