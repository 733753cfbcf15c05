/* The panels that show one value of each series: stat, gauge and bar gauge. */
import type { ComponentChildren } from "preact";
import { readable, translucent } from "../data/colours";
import { readingsOf, type Reading } from "../data/content";
import { colourOfValue, shareOf, stepsOf, textOf, type StyledField } from "../data/fields";
import { isNumber, least, most } from "../data/frames";
import { DataLinks } from "./data-links";
import type { PanelProps } from "./props";

const TILES_MAX = 200;

/** Arranges readings in a grid whose cells are about `shape` times as wide as high. */
function Tiles({
  props,
  shape,
  tile,
}: {
  props: PanelProps;
  shape: number;
  tile(reading: Reading, named: boolean): ComponentChildren;
}) {
  const readings = readingsOf(props.frames, props.panel);
  const count = Math.min(readings.length, TILES_MAX);
  const fitting = Math.min(count, Math.round(Math.sqrt((count * props.aspect) / shape)), 8) || 1;
  const columns = Math.ceil(count / Math.ceil(count / fitting));
  if (count === 0) return <p class="dash-nothing">No data</p>;
  return (
    <div
      class={count > 1 ? "dash-tiles several" : "dash-tiles"}
      style={{ "--columns": columns }}
      tabIndex={count > 1 ? 0 : undefined}
    >
      {readings.slice(0, count).map((reading) => (
        <div class="dash-tile">
          {tile(reading, count > 1 || Boolean(reading.field.config.displayName))}
          <span>
            <DataLinks {...reading} scope={props.scope} />
          </span>
        </div>
      ))}
      {readings.length > count && <p class="dash-nothing">and {readings.length - count} more</p>}
    </div>
  );
}

function Sparkline({ field }: { field: StyledField }) {
  const points = field.values.flatMap((value, n) =>
    isNumber(value) && Number.isFinite(value) ? [[n, value] as const] : [],
  );
  if (!field.labels || points.length < 2) return null;
  const [low, high] = [least, most].map((end) => end(points.map(([, value]) => value))) as [number, number];
  const line = points
    .map(([n, value]) => `${n},${(95 - 90 * (high > low ? (value - low) / (high - low) : 0.3)).toFixed(1)}`)
    .join(" ");
  return (
    <svg
      class="dash-sparkline"
      viewBox={`0 0 ${field.values.length - 1} 100`}
      preserveAspectRatio="none"
      aria-hidden="true"
    >
      <polygon points={`${points[0]![0]},100 ${line} ${points.at(-1)![0]},100`} />
      <polyline points={line} />
    </svg>
  );
}

export function StatPanel(props: PanelProps) {
  const { colorMode = "value", graphMode = "area", textMode = "auto" } = props.panel.options ?? {};
  const tile = ({ field, name, value }: Reading, named: boolean) => {
    const found = colorMode === "none" ? undefined : colourOfValue(field, value);
    const colour = found && readable(found, props.dark);
    const text = textMode === "name" ? name : textOf(field, value);
    return (
      <div
        class="dash-stat"
        style={
          colour && colorMode !== "value" ? { background: colour, color: "var(--ground)" } : { "--colour": colour }
        }
        title={`${name}: ${value}`}
      >
        {graphMode !== "none" && <Sparkline field={field} />}
        {(textMode === "value_and_name" || (textMode === "auto" && named)) && <span>{name}</span>}
        <b class={textMode === "none" ? "hidden" : ""} style={{ "--length": Math.max(4, text.length) }}>
          {text}
        </b>
      </div>
    );
  };
  return <Tiles props={props} shape={2.2} tile={tile} />;
}

/** Returns a part of a gauge's arc, which spans 220 degrees. `from` and `to` are between 0 and 1. */
function arc(radius: number, from: number, to: number): string {
  const point = (share: number) => {
    const angle = ((share - 0.5) * 220 * Math.PI) / 180;
    return `${(radius * Math.sin(angle)).toFixed(2)} ${(-radius * Math.cos(angle)).toFixed(2)}`;
  };
  return `M ${point(from)} A ${radius} ${radius} 0 ${(to - from) * 220 > 180 ? 1 : 0} 1 ${point(to)}`;
}

export function GaugePanel(props: PanelProps) {
  const tile = ({ field, name, value }: Reading, named: boolean) => {
    const text = textOf(field, value);
    const starts = stepsOf(field).map((step) => ({ ...step, share: shareOf(field, step.value) }));
    return (
      <div class="dash-gauge" title={`${name}: ${value}`}>
        <svg viewBox="-50 -50 100 70" role="img" aria-label={`${named ? name : props.title}: ${text}`}>
          {props.panel.options?.showThresholdMarkers !== false &&
            starts.map(({ share, colour }, n) => (
              <path key={n} d={arc(48, share, starts[n + 1]?.share ?? 1)} stroke={colour} stroke-width="2.5" />
            ))}
          <path d={arc(40, 0, 1)} class="track" stroke-width="10" />
          <path
            d={arc(40, 0, shareOf(field, value))}
            style={{ stroke: colourOfValue(field, value) ?? "var(--accent)" }}
            stroke-width="10"
          />
          <text y="7" font-size={Math.min(17, 84 / text.length)}>
            {text}
          </text>
        </svg>
        {named && <span>{name}</span>}
      </div>
    );
  };
  return <Tiles props={props} shape={1.3} tile={tile} />;
}

/** A bar from the minimum of a field to a value. */
export function Bar({ field, value }: Omit<Reading, "name">) {
  const colour = colourOfValue(field, value) ?? field.colour;
  return (
    <span class="dash-bar" style={{ background: translucent(colour, 0.14) }}>
      <i style={{ width: `${100 * shareOf(field, value)}%`, background: colour }} />
    </span>
  );
}

export function BarGaugePanel({ frames, panel, scope }: PanelProps) {
  const readings = readingsOf(frames, panel);
  return (
    <div class="dash-bars" tabIndex={0}>
      {readings.map(({ field, name, value }, n) => (
        <>
          <span title={name}>{(readings.length > 1 || field.config.displayName) && name}</span>
          <Bar field={field} value={value} />
          <b title={String(value)}>
            {textOf(field, value)}
            <DataLinks {...readings[n]} scope={scope} />
          </b>
        </>
      ))}
    </div>
  );
}
