/* The report about a plan of `tidemark capacity`. */
import { percentText, plural } from "../format";
import { Notes, Table } from "../parts";
import { colourOf } from "../series";
import { isDark } from "../settings";
import { Chart, type Curve, type Point } from "./chart";
import { amountText, binarySizeText, secondsText } from "./figures";
import { curveOf, readFits, type Fit } from "./fits";
import { list, number, object, objects, omissions, text, type Members } from "./json";
import { Card, Facts, figures, LeftOut } from "./sections";

interface Resource {
  title: string;
  key: string;
  /** Its key in the plan's `headroom`. */
  headroom: string;
  format(value: number): string;
  /** What it is needed for, by the keys of these parts. */
  parts: Record<string, string>;
}

const RESOURCES: Resource[] = [
  {
    title: "Cores",
    key: "cores",
    headroom: "cores",
    format: amountText,
    parts: { write_cores: "writes", query_cores: "queries", block_cores: "blocks", signal_cores: "logs and traces" },
  },
  {
    title: "Memory",
    key: "memory_bytes",
    headroom: "memory",
    format: binarySizeText,
    parts: {
      heap_bytes: "heap",
      working_bytes: "working memory",
      chunk_file_bytes: "head chunk file",
      signal_memory_bytes: "logs and traces",
    },
  },
  {
    title: "Disk",
    key: "disk_bytes",
    headroom: "disk",
    format: binarySizeText,
    parts: { block_bytes: "blocks", compaction_bytes: "room for compaction", wal_bytes: "WAL and checkpoints" },
  },
];

function EachNode({ plan }: { plan: Members }) {
  const use = object(plan.each_node);
  const has = ({ key }: Resource) => number(object(plan.machine)[key]);
  const full = (of: unknown, resource: Resource) =>
    percentText(number(object(object(of).high)[resource.key]) / has(resource));
  const parts = ({ parts, format }: Resource) =>
    Object.entries(parts)
      .filter(([key]) => number(use[key]) > 0)
      .map(([key, name]) => `${name} ${format(number(use[key]))}`)
      .join(", ");
  const failing = number(plan.failing);
  const afterFailure = figures<Resource>(`If ${plural(failing, "fails", "fail")}`, (row) =>
    full(plan.after_failure, row),
  );
  return (
    <Card title="Each node">
      <Table<Resource>
        label="Each node"
        rows={RESOURCES}
        columns={[
          { title: "Resource", cell: (row) => <b>{row.title}</b> },
          figures("From", (row) => row.format(number(object(use.low)[row.key]))),
          figures("Estimate", (row) => row.format(number(use[row.key]))),
          figures("Up to", (row) => row.format(number(object(use.high)[row.key]))),
          figures("Has", (row) => row.format(has(row))),
          figures("Full", (row) => full(use, row)),
          ...(failing > 0 ? [afterFailure] : []),
          figures("Allowed", (row) => percentText(number(object(plan.headroom)[row.headroom]))),
          { title: "For", cell: (row) => <span class="quiet">{parts(row)}</span> },
        ]}
      />
      <p>
        It is sized for the upper end of each range. It receives {binarySizeText(number(use.received_bytes_per_s))}/s,
        and sends {binarySizeText(number(use.sent_bytes_per_s))}/s.
      </p>
    </Card>
  );
}

/** Plots the points of a figure, the fit through them, and its extrapolation to the planned size. */
function FitChart({ fit, unit }: { fit: Fit; unit: string }) {
  const { planned } = fit;
  const [measured, fitted] = [0, 1].map((n) => colourOf(n, isDark())) as [string, string];
  const [smallest, largest] = [fit.points[0]!.x, fit.points.at(-1)!.x];
  const line = (from: number, to: number) =>
    curveOf(fit, from, to).map((point): Point => ({ ...point, shape: "none" }));
  const curves: Curve[] = [
    { label: "fit", colour: fitted, line: "solid", points: line(smallest, largest) },
    { label: "measured", colour: measured, line: "none", points: fit.points },
    { label: "plan", colour: fitted, line: "none", points: [{ x: planned, y: fit.at(planned), shape: "ring" }] },
  ];
  if (planned > largest || planned < smallest)
    curves.push({
      label: "fit",
      colour: fitted,
      line: "dashed",
      points: line(planned > largest ? largest : smallest, planned),
    });
  const title = fit.title.charAt(0).toUpperCase() + fit.title.slice(1);
  return <Chart title={title} unit={unit} format={fit.format} tick={fit.tick} curves={curves} isLogarithmic />;
}

interface FitsProps {
  title: string;
  fits: Fit[];
  unit: string;
  /** Says how far the plan lies beyond the measurements. */
  beyond: string;
}

const Fits = ({ title, fits, unit, beyond }: FitsProps) => (
  <Card title={title}>
    <p>
      {beyond} <span class="quiet">Dots are measured, the line is the fit, and the ring is the plan.</span>
    </p>
    <div class="columns small">
      {fits.map((fit, n) => (
        <FitChart key={n} fit={fit} unit={unit} />
      ))}
    </div>
    <Table<Fit>
      label={title}
      rows={fits}
      columns={[
        { title: "Figure", cell: (fit) => fit.title },
        {
          title: `Measured, at so many ${unit}`,
          cell: (fit) => fit.points.map(({ x, y }) => `${fit.format(y)} at ${amountText(x)}`).join("; "),
        },
        figures("Fit for the plan", (fit) => `${fit.format(fit.at(fit.planned))} at ${amountText(fit.planned)}`),
        figures("Largest residual", (fit) => `${Math.round(100 * fit.residual)} %`),
      ]}
    />
  </Card>
);

const SignalFits = ({ signal }: { signal: Members }) => (
  <Fits
    title={`Measurements of ${signal.recorded === true ? "recorded" : "generated"} ${text(signal.name)}`}
    fits={readFits(signal.fits, signal.points, "amount")}
    unit={text(signal.unit)}
    beyond={`A day of the plan has ${amountText(number(signal.beyond))} times the largest measured amount.`}
  />
);

export function CapacityReport({ plan }: { plan: Members }) {
  const load = object(plan.load);
  const machine = object(plan.machine);
  const blocks = object(plan.blocks);
  const measurements = object(plan.measurements);
  const topology = text(plan.topology);
  const series = number(load.series);
  const signals = objects(plan.signals);
  const loads = signals.map((signal) => text(signal.load));
  if (series > 0) loads.unshift(`${amountText(series)} series for ${secondsText(number(load.retention_s))}`);
  const sizes: [string, number][] = [
    ["Blocks of samples", number(blocks.bytes)],
    ["Downsampled", number(blocks.downsampled_bytes)],
    ...signals.map((signal): [string, number] => [`Blocks of ${text(signal.name)}`, number(signal.block_bytes)]),
    ["In the bucket", number(blocks.bucket_bytes)],
  ];
  return (
    <>
      <h1>
        {plural(number(plan.nodes), "node")} with {plural(number(machine.cores), "core")},{" "}
        {binarySizeText(number(machine.memory_bytes))} of memory and {binarySizeText(number(machine.disk_bytes))} of
        disk
      </h1>
      <p class="answer">
        This plan is for {new Intl.ListFormat("en").format(loads)}, with {plural(number(load.replicas), "replica")}
        {series > 0 && `, and without ${text(plan.excludes)}`}.
        {series > 0 &&
          ` The series are ${amountText(number(load.multiple))} times those of ${text(object(measurements.workload).source)}.`}{" "}
        It was measured on {text(measurements.machine)} ({text(measurements.date)}), as{" "}
        {topology === "single" ? "one process" : "a cluster of three nodes"}.
      </p>
      <Notes texts={list(plan.warnings).map(text)} />
      <Facts facts={sizes.filter(([, bytes]) => bytes > 0).map(([name, bytes]) => [name, binarySizeText(bytes)])} />
      <EachNode plan={plan} />
      <LeftOut title="Left out of the workload" omissions={omissions(plan.left_out)} />
      {series > 0 && (
        <Fits
          title="Measurements of series"
          fits={readFits(object(plan.fits)[topology], measurements[topology], "series", series)}
          unit="series"
          beyond={`The plan is for ${amountText(number(load.beyond))} times the largest measured size.`}
        />
      )}
      {signals.map((signal, n) => (
        <SignalFits key={n} signal={signal} />
      ))}
      <Card title="Not measured">
        <ul>
          {list(plan.not_measured).map((note, n) => (
            <li key={n}>{text(note)}</li>
          ))}
        </ul>
      </Card>
    </>
  );
}
