/* The traces that a search has found. */
import { countText, numberText, plural, timeText } from "../format";
import { traceHref } from "../links";
import { Table, type Column } from "../parts";
import type { Found } from "./api";
import "./table.css";

const SERVICES_SHOWN = 3;

export const durationOf = (trace: Found): string =>
  trace.duration > 0 ? numberText(trace.duration, "seconds") : "< 1 ms";

function Services({ services }: Found) {
  return (
    <span class="trace-services" title={services.map(({ name }) => name).join(", ")}>
      {services.slice(0, SERVICES_SHOWN).map(({ name, errors }) => (
        <span key={name} class={errors > 0 ? "bad" : ""}>
          {name}
        </span>
      ))}
      {services.length > SERVICES_SHOWN && <span>+{services.length - SERVICES_SHOWN}</span>}
    </span>
  );
}

/** With `toSpan`, a trace opens at the span that has matched. */
export function TraceTable({ traces, toSpan, max }: { traces: Found[]; toSpan: boolean; max?: number }) {
  const longest = Math.max(0.001, ...traces.map((trace) => trace.duration));
  const columns: Column<Found>[] = [
    {
      title: "trace",
      by: (one) => `${one.service} ${one.name}`,
      cell: (one) => (
        <a href={traceHref(one.id, toSpan ? one.span : undefined)} title={one.id}>
          <b>{one.service}</b> {one.name}
        </a>
      ),
    },
    { title: "start", number: true, by: (one) => one.start, cell: (one) => timeText(one.start).slice(5) },
    {
      title: "duration",
      number: true,
      by: (one) => one.duration,
      cell: (one) => (
        <span class="trace-duration" style={{ "--share": `${(100 * one.duration) / longest}%` }}>
          {durationOf(one)}
        </span>
      ),
    },
    { title: "spans", number: true, by: (one) => one.spans, cell: (one) => countText(one.spans) },
    {
      title: "errors",
      number: true,
      by: (one) => one.errors,
      cell: (one) => one.errors > 0 && <span class="state-failing">{plural(one.errors, "error")}</span>,
    },
    { title: "services", cell: Services },
  ];
  return <Table label="Traces" columns={columns} rows={traces} sort={1} max={max} />;
}
