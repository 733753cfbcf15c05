/* The state timeline and the status history: a strip for each series, with a segment for each state. */
import { timeText } from "../../format";
import { readable } from "../data/colours";
import { timeSeriesOf, type TimeSeries } from "../data/content";
import { colourOfValue, textOf } from "../data/fields";
import type { PanelProps } from "./props";

const STRIPS_MAX = 100;
const TICKS = [0, 0.25, 0.5, 0.75, 1];

interface Segment {
  from: number;
  to: number;
  text: string;
  colour: string;
}

/** Joins neighbours of the same colour. If their values differ, the segment has no text. */
function segmentsOf({ field, times }: TimeSeries, end: number): Segment[] {
  const segments: Segment[] = [];
  field.values.forEach((value, n) => {
    if (value === null) return;
    const [text, colour, last] = [textOf(field, value), colourOfValue(field, value) ?? field.colour, segments.at(-1)];
    const to = times[n + 1] ?? end;
    if (last && last.to === times[n] && last.colour === colour)
      Object.assign(last, { to, text: last.text === text ? text : "" });
    else segments.push({ from: times[n]!, to, text, colour });
  });
  return segments;
}

export function TimelinePanel({ frames, period: { start, end }, dark }: PanelProps) {
  const series = timeSeriesOf(frames);
  const percent = (seconds: number) => `${(100 * seconds) / (end - start)}%`;
  return (
    <div class="dash-timeline" tabIndex={0}>
      {series.slice(0, STRIPS_MAX).map((one) => (
        <>
          <span title={one.field.title}>{one.field.title}</span>
          <div class="strip">
            {segmentsOf(one, end).map(({ from, to, text, colour }) => (
              <span
                style={{ left: percent(from - start), width: percent(to - from), background: readable(colour, dark) }}
                title={`${text} from ${timeText(from)} to ${timeText(to)}`}
              >
                {to - from > (end - start) / 15 && text}
              </span>
            ))}
          </div>
        </>
      ))}
      <span>{series.length > STRIPS_MAX && `and ${series.length - STRIPS_MAX} more`}</span>
      <div class="ticks">
        {TICKS.map((share) => (
          <span key={share}>{timeText(start + share * (end - start)).slice(end - start > 86400 ? 5 : 11, 16)}</span>
        ))}
      </div>
    </div>
  );
}
