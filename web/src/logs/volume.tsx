/* The histogram of the number of lines, by level. */
import { useState } from "preact/hooks";
import type uPlot from "uplot";
import { countText, numberText, plural, spanText, timeText } from "../format";
import { axes, Tooltip } from "../graph";
import { ageClass, useFresh } from "../loading";
import { Problem } from "../parts";
import { usePlot } from "../plot";
import type { Period } from "../range";
import { chooseStep, gridOf, linesOf } from "../series";
import { querySeries } from "../loki/api";
import { levelOf, LEVELS, type Field, type Level } from "../loki/entry";
import type { OnFilter } from "./lines";
import { countQuery } from "./logql";

const BARS = 120;
const LEVEL: Field = { name: "detected_level", kind: "label" };
/* These are distinct on both themes. */
const COLOURS: Record<Level, string> = {
  critical: "#b5389c",
  error: "#e0432f",
  warn: "#e9a820",
  info: "#5aa78a",
  debug: "#5b93d3",
  trace: "#9a8fd0",
  unknown: "#8b999f",
};

interface Counts {
  /** The end of each bar. */
  times: number[];
  step: number;
  /** The most severe first, which is at the bottom of the bars. */
  levels: { name: string; colour: string; counts: number[]; sum: number }[];
}

async function load(query: string, { start, end }: Period, signal: AbortSignal): Promise<Counts> {
  const step = chooseStep(end - start, BARS);
  const first = end - (Math.ceil((end - start) / step) - 1) * step;
  const times = gridOf(first, end, step);
  const count = async (from: number, to: number, seconds: number) =>
    from > to
      ? []
      : querySeries("query_range", { query: countQuery(query, LEVEL, seconds), start: from, end: to, step }, signal);
  /* Unless the step divides the range, the first bar is shorter, so that it counts no line from before the range. */
  const parts = await Promise.all(
    first - step < start
      ? [count(first, first, first - start), count(first + step, end, step)]
      : [count(first, end, step)],
  );
  const series = [...new Map(parts.flat().map(({ metric }) => [metric.detected_level, metric])).values()].map(
    (metric) => ({
      metric,
      values: parts.flat().flatMap((one) => (one.metric.detected_level === metric.detected_level ? one.values! : [])),
    }),
  );
  const levels = linesOf(series, times, false).map(({ metric: { detected_level: name = "" }, values }) => {
    const counts = values.map((value) => value ?? 0);
    return { name, colour: COLOURS[levelOf(name)], counts, sum: counts.reduce((sum, count) => sum + count, 0) };
  });
  return {
    times,
    step,
    levels: levels.sort((a, b) => LEVELS.indexOf(levelOf(a.name)) - LEVELS.indexOf(levelOf(b.name))),
  };
}

function draw(u: uPlot, { times, step, levels }: Counts): void {
  u.ctx.save();
  times.forEach((time, n) => {
    const left = Math.round(u.valToPos(time - step, "x", true));
    const room = Math.round(u.valToPos(time, "x", true)) - left;
    const width = room > 3 ? room - 1 : room;
    let bottom = u.valToPos(0, "y", true);
    for (const { colour, counts } of levels.filter((level) => level.counts[n] > 0)) {
      /* One error among thousands of lines stays visible. */
      const height = Math.max(2 * devicePixelRatio, u.valToPos(0, "y", true) - u.valToPos(counts[n], "y", true));
      u.ctx.fillStyle = colour;
      u.ctx.fillRect(left, (bottom -= height), width, height);
    }
  });
  u.ctx.restore();
}

function Bars({ counts, onZoom }: { counts: Counts; onZoom(from: number, to: number): void }) {
  const { times, step, levels } = counts;
  const [hover, setHover] = useState<{ n: number; left: number } | null>(null);
  const host = usePlot(
    () => {
      const highest = Math.max(1, ...times.map((_, n) => levels.reduce((sum, level) => sum + level.counts[n], 0)));
      const [x, y] = axes((value) => (Number.isInteger(value) ? numberText(value) : ""));
      return {
        height: 150,
        axes: [x, y],
        scales: { x: { time: true, range: [times[0] - step, times.at(-1)!] }, y: { range: [0, highest * 1.05] } },
        draw: (u) => draw(u, counts),
        point: (u, at) =>
          setHover(
            at && { n: Math.ceil((u.posToVal(at.left, "x") - times[0]) / step), left: at.left + u.over.offsetLeft },
          ),
      };
    },
    onZoom,
    [counts],
  );
  return (
    <div class="graph">
      <div ref={host} role="img" aria-label={`Histogram of the lines in every ${spanText(step)}`} />
      {hover && hover.n in times && (
        <Tooltip left={hover.left} top={20} width={host.current!.clientWidth}>
          <div>
            {timeText(times[hover.n] - step)} <span>+ {spanText(step)}</span>
          </div>
          {levels.map(
            ({ name, colour, counts }) =>
              counts[hover.n] > 0 && (
                <div key={name}>
                  <i class="swatch" style={{ background: colour }} />
                  <b>{countText(counts[hover.n])}</b> {name}
                </div>
              ),
          )}
        </Tooltip>
      )}
    </div>
  );
}

interface VolumeProps {
  query: string;
  period: Period;
  onZoom(from: number, to: number): void;
  onFilter: OnFilter;
}

export function Volume({ query, period, onZoom, onFilter }: VolumeProps) {
  const { data, error, state } = useFresh((signal) => load(query, period, signal), [query], period);
  if (error) return <Problem error={error} what="Cannot count the lines." />;
  if (!data)
    return (
      <div class="log-volume" aria-busy="true">
        <p class="quiet">Counting lines …</p>
      </div>
    );
  const total = data.levels.reduce((sum, level) => sum + level.sum, 0);
  if (total === 0) return null;
  return (
    <div class={`log-volume ${ageClass({ state })}`}>
      <p>
        <b>{plural(total, "line")}</b>
        {data.levels.map(({ name, colour, sum }) => (
          <button
            key={name}
            type="button"
            class="plain"
            title="Show only this level"
            onClick={() => onFilter(LEVEL, "=", name)}
          >
            <i class="swatch" style={{ background: colour }} />
            {name || "no level"} <span class="quiet">{countText(sum)}</span>
          </button>
        ))}
      </p>
      <Bars counts={data} onZoom={onZoom} />
    </div>
  );
}
