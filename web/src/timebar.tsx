/* The controls for the time range of a page, and for how often it is refreshed. */
import { useLayoutEffect, useState } from "preact/hooks";
import { durationText, parseDuration, parseTime, timeText } from "./format";
import { copyText } from "./parts";
import { canGoBack, present, type Query } from "./place";

const RANGES = ["5m", "15m", "30m", "1h", "3h", "6h", "12h", "1d", "2d", "1w", "2w", "4w", "12w", "1y", "2y"];
const REFRESH = [
  [0, "Off"],
  [5, "5 s"],
  [15, "15 s"],
  [60, "1 min"],
  [300, "5 min"],
] as const;

type Time = Pick<Query, "range" | "end" | "live"> & Partial<Pick<Query, "step">>;

interface TimeBarProps {
  /** Without `step`, the bar has no field for it. */
  time: Time;
  /** The address that shows exactly this range, if that of the page does not. */
  link?: string;
  refresh: number;
  onRefresh(seconds: number): void;
  onChange(change: Partial<Time>): void;
}

/** A text field that reports a change when the user leaves it or presses Enter, and says so if the new value is wrong. */
function Field({
  label,
  value,
  type = "text",
  hint,
  list,
  onCommit,
}: {
  label: string;
  value: string;
  type?: "text" | "datetime-local";
  hint?: string;
  list?: string;
  onCommit(text: string): boolean;
}) {
  const [text, setText] = useState(value);
  useLayoutEffect(() => setText(value), [value]);
  const commit = (event: Event) => {
    const field = event.currentTarget as HTMLInputElement;
    field.setCustomValidity("");
    if (text === value || onCommit(text)) return setText(value);
    if (event.type !== "keydown") return setText(value);
    field.setCustomValidity(type === "text" ? "Enter a duration such as 90m, 1.5h or 2d." : "Enter a date and a time.");
    field.reportValidity();
  };
  return (
    <input
      type={type}
      aria-label={label}
      title={label}
      value={text}
      placeholder={hint}
      list={list}
      step={type === "datetime-local" ? 1 : undefined}
      size={6}
      onInput={(event) => (event.currentTarget.setCustomValidity(""), setText(event.currentTarget.value))}
      onBlur={commit}
      onKeyDown={(event) => event.key === "Enter" && commit(event)}
    />
  );
}

export function TimeBar({ time, link, refresh, onRefresh, onChange }: TimeBarProps) {
  const [copied, setCopied] = useState(false);
  const { end, live } = time;
  const seconds = RANGES.map((text) => parseDuration(text)!);
  const other = (longer: boolean) =>
    onChange({
      range: longer
        ? (seconds.find((one) => one > time.range) ?? time.range)
        : (seconds.findLast((one) => one < time.range) ?? time.range),
    });
  const move = (by: number) => onChange({ end: Math.min(Math.round(end + time.range * by), present()), live: false });
  const copy = async () => {
    setCopied(await copyText(new URL(link ?? location.href, location.href).href));
    setTimeout(() => setCopied(false), 2000);
  };
  const commitDuration = (field: "range" | "step") => (text: string) => {
    const value = parseDuration(text);
    if (value !== null || (field === "step" && !text.trim())) onChange({ [field]: value });
    return value !== null || (field === "step" && !text.trim());
  };
  return (
    <div class="timebar" role="group" aria-label="Time">
      <span class="choice">
        <button type="button" aria-label="Shorter range" onClick={() => other(false)}>
          −
        </button>
        <Field
          label="Range, for example 90m"
          value={durationText(time.range)}
          list="ranges"
          onCommit={commitDuration("range")}
        />
        <button type="button" aria-label="Longer range" onClick={() => other(true)}>
          +
        </button>
      </span>
      <datalist id="ranges">
        {RANGES.map((text) => (
          <option key={text} value={text} />
        ))}
      </datalist>
      <span class="choice">
        <button type="button" aria-label="Earlier" onClick={() => move(-0.5)}>
          ‹
        </button>
        <Field
          label="End of the range"
          type="datetime-local"
          value={timeText(end).replace(" ", "T")}
          onCommit={(text) => {
            const typed = parseTime(text);
            if (typed !== null) onChange({ end: typed, live: false });
            return typed !== null;
          }}
        />
        <button type="button" aria-label="Later" disabled={live} onClick={() => move(0.5)}>
          ›
        </button>
        <button
          type="button"
          aria-pressed={live}
          title="End the range at the current time"
          onClick={() => onChange({ live: true })}
        >
          Now
        </button>
      </span>
      {time.step !== undefined && (
        <label class="spare">
          Step{" "}
          <Field
            label="Step, empty for automatic"
            hint="auto"
            value={time.step ? durationText(time.step) : ""}
            onCommit={commitDuration("step")}
          />
        </label>
      )}
      <label>
        <span class="caption">Refresh</span>{" "}
        <select aria-label="Refresh" value={refresh} onChange={(event) => onRefresh(Number(event.currentTarget.value))}>
          {REFRESH.map(([value, text]) => (
            <option key={value} value={value}>
              {text}
            </option>
          ))}
        </select>
      </label>
      <button
        type="button"
        class="spare"
        disabled={!canGoBack()}
        title="Go back to the previous range and queries"
        onClick={() => history.back()}
      >
        Back
      </button>
      <button type="button" title="Copy a link with this exact time range" onClick={copy}>
        {copied ? "Copied" : "Copy link"}
      </button>
    </div>
  );
}
