/* The panels that compare categories: pie chart and bar chart. Each value is also there as text. */
import { useMemo } from "preact/hooks";
import { percentText } from "../../format";
import { colourOf } from "../../series";
import { readingsOf } from "../data/content";
import { colourOfValue, textOf, type StyledField } from "../data/fields";
import { isNumber, least, most, type Value } from "../data/frames";
import { DataLinks } from "./data-links";
import type { PanelProps } from "./props";
import { TimeSeriesPanel } from "./timeseries";

const CATEGORIES_MAX = 200;

const sizeOf = (value: Value) => (isNumber(value) && Number.isFinite(value) ? value : 0);
const sum = (numbers: number[]) => numbers.reduce((total, number) => total + number, 0);
const isShown = ({ config }: StyledField) => !config.custom.hideFrom?.viz;

export function PieChartPanel({ frames, panel, title, scope, dark }: PanelProps) {
  const slices = readingsOf(frames, panel)
    .filter(({ field }) => isShown(field))
    .map((reading, n) => ({
      reading,
      size: Math.max(0, sizeOf(reading.value)),
      colour:
        colourOfValue({ ...reading.field, colour: colourOf(n, dark) }, reading.value, "palette-classic") ??
        colourOf(n, dark),
    }))
    .sort((a, b) => b.size - a.size);
  const total = sum(slices.map(({ size }) => size));
  let turned = 0;
  const stops = slices.map(({ colour, size }) => `${colour} 0 ${(turned += size / total).toFixed(5)}turn`);
  return (
    <div class="dash-pie">
      <div>
        <div
          role="img"
          aria-label={`${title}: pie chart`}
          class={panel.options?.pieType === "donut" ? "donut" : ""}
          style={total > 0 ? { background: `conic-gradient(${stops})` } : {}}
        />
      </div>
      <ul tabIndex={0}>
        {slices.map(({ reading, size, colour }) => (
          <li class="dash-value">
            <i class="swatch" style={{ background: colour }} />
            <span title={reading.name}>{reading.name}</span>{" "}
            <b>
              {textOf(reading.field, reading.value)}
              {total > 0 && ` (${percentText(size / total)})`}
            </b>
            <DataLinks {...reading} scope={scope} />
          </li>
        ))}
      </ul>
    </div>
  );
}

function BarsOverTime(props: PanelProps) {
  const frames = useMemo(() => {
    const bars = { drawStyle: "bars", fillOpacity: 70, stacking: { mode: props.panel.options?.stacking } };
    return props.frames.map((frame) =>
      frame.map((field) => ({ ...field, config: { ...field.config, custom: { ...field.config.custom, ...bars } } })),
    );
  }, [props.frames]);
  return <TimeSeriesPanel {...props} frames={frames} />;
}

/** Bars are always horizontal, where long names have room. */
export function BarChartPanel(props: PanelProps) {
  const { xField, stacking = "none" } = props.panel.options ?? {};
  const frame = props.frames[0];
  const x =
    frame.find(({ name, title }) => [name, title].includes(xField)) ??
    frame.find(({ type }) => type === "string") ??
    frame[0];
  if (x.type === "time" && x.values.length > 1) return <BarsOverTime {...props} />;
  const fields = frame.filter((field) => field !== x && field.type === "number" && isShown(field));
  const stacks = stacking === "none" ? fields.map((field) => [field]) : [fields];
  const bars = x.values.flatMap((category, row) =>
    stacks.map((stack) => {
      const scale = (stacking === "percent" && sum(stack.map(({ values }) => Math.abs(sizeOf(values[row]))))) || 1;
      const sizes = stack.map(({ values }) => sizeOf(values[row]) / scale);
      const name = [
        x.type !== "time" && textOf(x, category),
        (stacks.length > 1 || x.type === "time") && stack.map(({ title }) => title).join(" + "),
      ]
        .filter(Boolean)
        .join(" · ");
      return {
        name,
        stack,
        row,
        sizes,
        low: sum(sizes.filter((size) => size < 0)),
        high: sum(sizes.filter((size) => size > 0)),
      };
    }),
  );
  const lowest = least(bars.map(({ low }) => low)),
    width = most(bars.map(({ high }) => high)) - lowest || 1;
  return (
    <div class="dash-bars" tabIndex={0}>
      {bars.slice(0, CATEGORIES_MAX).map(({ name, stack, row, sizes, low }) => (
        <>
          <span title={name}>{name}</span>
          <span class="dash-bar stacked">
            <i style={{ order: -2, width: `${(100 * (low - lowest)) / width}%` }} />
            {stack.map((field, n) => (
              <i
                title={field.title}
                style={{
                  order: Math.sign(sizes[n]),
                  width: `${(100 * Math.abs(sizes[n])) / width}%`,
                  background: colourOfValue(field, field.values[row], "palette-classic") ?? field.colour,
                }}
              />
            ))}
          </span>
          <b>
            {stack.map((field, n) => (
              <>
                {n > 0 && " + "}
                <span title={field.title}>{textOf(field, field.values[row])}</span>
                <DataLinks {...{ field, name, frame, row }} value={field.values[row]} scope={props.scope} />
              </>
            ))}
          </b>
        </>
      ))}
      {bars.length > CATEGORIES_MAX && <span>and {bars.length - CATEGORIES_MAX} more</span>}
    </div>
  );
}
