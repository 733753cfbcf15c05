/* The map of calls between services. */
import { useMemo, useState } from "preact/hooks";
import { percentText } from "../format";
import { serviceHref } from "../links";
import { errorShare, healthOf, isUnwell, type Call, type Database, type Service } from "./fleet";
import { layOut } from "./layout";
import { latencyText, rateText } from "./parts";

/* In the units of the picture, which are pixels unless it has to shrink. */
const BOX_HEIGHT = 22;
const ROW = 27;
const GAP = 48;
const LETTER = 6.9;
const LETTERS_MAX = 26;
const CALLS_MAX = 300; /* Nobody can follow more lines. */
const SHRINK_MAX = 0.8; /* A wider map scrolls, because smaller names cannot be read. */

interface Box {
  name: string;
  x: number;
  y: number;
  width: number;
}

function boxesOf(calls: Call[]): { boxes: Map<string, Box>; width: number; height: number } {
  const count = new Set(calls.flatMap(({ client, server }) => [client, server])).size;
  const columns = layOut(calls, Math.max(16, Math.ceil(count / 5)));
  const height = ROW * Math.max(...columns.map((column) => column.length));
  const gap = columns.length <= 4 ? 2 * GAP : GAP;
  const boxes = new Map<string, Box>();
  let x = 2;
  for (const column of columns) {
    const width = 30 + LETTER * Math.min(LETTERS_MAX, Math.max(...column.map((name) => name.length)));
    const row = Math.min(2 * ROW, height / column.length);
    column.forEach((name, n) =>
      boxes.set(name, { name, x, y: height / 2 + row * (n - (column.length - 1) / 2), width }),
    );
    x += width + gap;
  }
  return { boxes, width: x - gap + 2, height };
}

/** Returns a curve with an arrowhead. A call against the direction of the map, which closes a cycle, ends at the right side of its server. */
function pathOf(from: Box, to: Box): string {
  const sign = to.x > from.x ? 1 : -1;
  const [start, end] = sign > 0 ? [from.x + from.width, to.x] : [from.x, to.x + to.width];
  const bend = sign * Math.max(GAP / 2, Math.abs(end - start) / 2);
  return `M${start},${from.y} C${start + bend},${from.y} ${end - bend},${to.y} ${end},${to.y} m${-5 * sign},-3 l${5 * sign},3 l${-5 * sign},3`;
}

const trafficText = (traffic: Call | Service["traffic"]) =>
  `${rateText(traffic)}, ${percentText(errorShare(traffic))} errors`;

/** Such a call is drawn in front of the services. Behind them, it would seem to end at the first one in its way. */
const hasErrors = (call: Call) => healthOf(call) !== "healthy";

interface MapProps {
  /** The worst first. A box has the state of the first with its name. */
  services: Service[];
  databases: Database[];
  calls: Call[];
  /** The services that stand out while the pointer is on none. */
  marked?: (name: string) => boolean;
}

export function ServiceMap({ services, databases, calls, marked }: MapProps) {
  const [focus, setFocus] = useState<string | null>(null);
  const drawn = useMemo(() => {
    const unwell = new Set(services.filter(isUnwell).map(({ name }) => name));
    const weight = ({ client, server }: Call) => Number(unwell.has(client)) + Number(unwell.has(server));
    return calls
      .filter(({ client, server }) => client !== server)
      .sort((a, b) => weight(b) - weight(a) || b.rate - a.rate)
      .slice(0, calls.length > CALLS_MAX ? CALLS_MAX / 5 : CALLS_MAX)
      .sort((a, b) => errorShare(a) - errorShare(b));
  }, [calls]);
  const map = useMemo(() => (drawn.length > 0 ? boxesOf(drawn) : null), [drawn]);
  if (!map) return <p class="quiet">No calls between services were seen at the end of this range.</p>;
  const byName = new Map(services.map((service) => [service.name, service] as const).reverse());
  const touches = (call: Call) => call.client === focus || call.server === focus;
  const near = new Set(drawn.filter(touches).flatMap(({ client, server }) => [client, server]));
  const busiest = Math.max(...drawn.map((call) => call.rate));
  const focused = byName.get(focus ?? "");
  const lineOf = (call: Call) => (
    <path
      key={JSON.stringify([call.client, call.server])}
      d={pathOf(map.boxes.get(call.client)!, map.boxes.get(call.server)!)}
      class={`${healthOf(call)}${touches(call) ? " near" : ""}`}
      stroke-width={(hasErrors(call) ? 1.5 : 0.7) + Math.sqrt(call.rate / busiest)}
    >
      <title>{`${call.client} → ${call.server}: ${trafficText(call)}`}</title>
    </path>
  );
  return (
    <>
      {calls.length > CALLS_MAX && (
        <p class="note">
          The map has {drawn.length} of {calls.length} connections: those of services with problems, then the busiest.
          Search or filter to see others.
        </p>
      )}
      <div class="service-map" tabIndex={0} role="region" aria-label="Map of calls">
        <svg
          viewBox={`0 0 ${map.width} ${map.height}`}
          class={focus ? "focused" : ""}
          style={{ maxWidth: `${map.width * 1.1}px`, minWidth: `${map.width * SHRINK_MAX}px` }}
        >
          {drawn.filter((call) => !hasErrors(call)).map(lineOf)}
          {[...map.boxes.values()].map(({ name, x, y, width }) => {
            const service = byName.get(name);
            const database = databases.find(({ server }) => server === name);
            const health = (service ?? database)?.health ?? "unknown";
            const [enter, leave] = [() => setFocus(name), () => setFocus(null)];
            return (
              <a
                key={name}
                href={service && serviceHref(service)}
                aria-label={service && `${name}, ${health}`}
                class={`${health}${near.has(name) ? " near" : ""}${marked?.(name) ? " marked" : ""}`}
                onMouseEnter={enter}
                onMouseLeave={leave}
                onFocus={enter}
                onBlur={leave}
              >
                <rect x={x} y={y - BOX_HEIGHT / 2} width={width} height={BOX_HEIGHT} rx={database ? 0 : 6} />
                {["down", "failing", "silent"].includes(health) ? (
                  <text class="sign" x={x + 8} y={y}>
                    !
                  </text>
                ) : (
                  <circle cx={x + 10} cy={y} r={3.5} />
                )}
                <text x={x + 19} y={y}>
                  {name.length > LETTERS_MAX ? name.slice(0, LETTERS_MAX - 1) + "…" : name}
                </text>
              </a>
            );
          })}
          {drawn.filter(hasErrors).map(lineOf)}
        </svg>
      </div>
      <p class="quiet service-caption">
        {focused ? (
          <>
            <b>{focused.name}</b>: {trafficText(focused.traffic)}, p95 {latencyText(focused.latency)}
          </>
        ) : (
          "Callers are on the left, and databases have corners. Calls are those of all environments. Calls with errors are red or yellow. Point at a service to see only its calls."
        )}
      </p>
    </>
  );
}
