/* The time series panel: a graph and its legend. */
import { useContext, useMemo, useState } from "preact/hooks";
import { plural } from "../../format";
import { markOf } from "../../results";
import { hiddenAfterClick } from "../../series";
import { Events } from "../data/annotations";
import { readable } from "../data/colours";
import { timeSeriesOf, type TimeSeries } from "../data/content";
import { colourOfValue, textOf } from "../data/fields";
import { calculate, calculationTitle, isCalculation, isNumber } from "../data/frames";
import type { Json } from "../data/model";
import type { Scope } from "../data/variables";
import { Chart } from "./chart";
import { DataLinks } from "./data-links";
import type { PanelProps } from "./props";

/** A longer legend has to be scrolled, so it begins with the series whose last values are the highest. */
const RANKED_ABOVE = 15;

export function TimeSeriesPanel({ panel, title, frames, replies, period, dark, scope, onZoom }: PanelProps) {
  const [hidden, setHidden] = useState<ReadonlySet<string>>(new Set());
  const [focus, setFocus] = useState<string | null>(null);
  const all = useMemo(
    () =>
      timeSeriesOf(frames).map(({ field, times }) => {
        const colour = colourOfValue(field, calculate("lastNotNull", field.values), "palette-classic") ?? field.colour;
        return { times, field: { ...field, colour: readable(colour, dark, 1.7) } };
      }),
    [frames],
  );
  const shown = useMemo(
    () => all.filter(({ field }) => !hidden.has(field.title) && !field.config.custom.hideFrom?.viz),
    [all, hidden],
  );
  const marks = useMemo(() => replies.flatMap((reply) => reply.exemplars).map(markOf), [replies]);
  const events = useContext(Events);
  const annotations = useMemo(
    () => events.filter(({ filter }) => !filter?.ids || filter.ids.includes(panel.id) !== Boolean(filter.exclude)),
    [events],
  );
  const { legend = {}, tooltip = {} } = panel.options ?? {};
  return (
    <div class={legend.placement === "right" ? "dash-graph beside" : "dash-graph"}>
      <Chart
        series={shown}
        period={period}
        marks={marks}
        annotations={annotations}
        focus={focus}
        tooltip={tooltip.mode}
        onZoom={onZoom}
        label={`${title}: graph of ${plural(shown.length, "series", "series")}${annotations.length > 0 ? ` with ${plural(annotations.length, "annotation")}` : ""}`}
      />
      {legend.showLegend !== false && legend.displayMode !== "hidden" && (
        <Legend series={all} options={legend} scope={scope} hidden={hidden} onHide={setHidden} onFocus={setFocus} />
      )}
    </div>
  );
}

interface LegendProps {
  series: TimeSeries[];
  options: Json;
  scope: Scope;
  /** The titles of the series that are not drawn. */
  hidden: ReadonlySet<string>;
  onHide(hidden: ReadonlySet<string>): void;
  onFocus(title: string | null): void;
}

/** A click shows one series alone, and with Ctrl or Shift hides or shows it. */
function Legend({ series, options, scope, hidden, onHide, onFocus }: LegendProps) {
  const calculations = ((options.calcs ?? []) as string[]).filter(isCalculation);
  const [order, setOrder] = useState({
    by: calculations.map(calculationTitle).indexOf(options.sortBy),
    down: options.sortDesc !== false,
  });
  const rows = useMemo(
    () =>
      series
        .filter(({ field }) => !field.config.custom.hideFrom?.legend)
        .map(({ field }) => ({
          field,
          last: calculate("lastNotNull", field.values),
          values: calculations.map((name) => calculate(name, field.values)),
        })),
    [series],
  );
  const rank = ({ values, last }: (typeof rows)[0]) => {
    const value = order.by < 0 ? last : values[order.by];
    return isNumber(value) ? value * (order.down ? -1 : 1) : Infinity;
  };
  const sorted = order.by < 0 && rows.length <= RANKED_ABOVE ? rows : [...rows].sort((a, b) => rank(a) - rank(b) || 0);
  const button = ({ last, field, field: { title, colour } }: (typeof rows)[0]) => (
    <span class="dash-series">
      <button
        type="button"
        class="plain series"
        aria-pressed={!hidden.has(title)}
        title={title}
        onClick={(event) =>
          onHide(
            hiddenAfterClick(
              series.map((one) => one.field.title),
              hidden,
              title,
              event,
            ),
          )
        }
        onMouseEnter={() => onFocus(title)}
        onMouseLeave={() => onFocus(null)}
        onFocus={() => onFocus(title)}
        onBlur={() => onFocus(null)}
      >
        <i class="swatch" style={{ background: colour }} />
        {title}
      </button>
      <DataLinks field={field} name={title} value={last} scope={scope} />
    </span>
  );

  if (calculations.length === 0) return <div class="dash-legend list">{sorted.map(button)}</div>;
  return (
    <div class="dash-legend">
      <table>
        <thead>
          <tr>
            <th scope="col">Name</th>
            {calculations.map((name, by) => (
              <th
                key={name}
                scope="col"
                class="number"
                aria-sort={by === order.by ? (order.down ? "descending" : "ascending") : undefined}
              >
                <button
                  type="button"
                  class="plain"
                  onClick={() => setOrder({ by, down: by !== order.by || !order.down })}
                >
                  {calculationTitle(name)}
                </button>
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {sorted.map((row, n) => (
            <tr key={n}>
              <td>{button(row)}</td>
              {row.values.map((value) => (
                <td class="number" title={String(value)}>
                  {textOf(row.field, value)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
