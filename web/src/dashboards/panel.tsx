/* The frame of a panel: it runs the queries while it is in view, and shows their result in the way of its type. */
import type { ComponentChildren, ComponentType, RefObject } from "preact";
import { useEffect, useErrorBoundary, useMemo, useRef, useState } from "preact/hooks";
import { isAboutQuery } from "../api";
import { logsHref } from "../links";
import { ageClass, useLoaded } from "../loading";
import { Dialog, later, Problem } from "../parts";
import { NEW_PANEL, queryHref } from "../place";
import type { Period } from "../range";
import { Exemplars } from "../results";
import { isDark } from "../settings";
import {
  contentOf,
  isTable,
  readingsOf,
  SERIES_MAX,
  unsupportedIn,
  type OTHER_PANELS,
  type SERIES_PANELS,
} from "./data/content";
import { styled, textOf } from "./data/fields";
import type { Placed } from "./data/layout";
import { upgraded } from "./data/legacy";
import { linkAttributes, linkHref } from "./data/links";
import { run, type Reply } from "./data/load";
import { lookUp } from "./data/model";
import { BarChartPanel, PieChartPanel } from "./panels/categories";
import { DataLinks } from "./panels/data-links";
import { HeatmapPanel } from "./panels/heatmap";
import { AlertListPanel, DashboardListPanel } from "./panels/lists";
import type { PanelProps } from "./panels/props";
import { BarGaugePanel, GaugePanel, StatPanel } from "./panels/stats";
import { TablePanel } from "./panels/table";
import { TimelinePanel } from "./panels/timeline";
import { TimeSeriesPanel } from "./panels/timeseries";
import { periodOf, queriesOf, scrapeInterval, type Query } from "./data/queries";
import { interpolate } from "./data/variables";

const Markup = later(() => import("./markup"));

function TextPanel({ panel: { options }, scope }: PanelProps) {
  const text = interpolate(options?.content ?? "", scope, "text");
  return (
    <div class="dash-text" tabIndex={0}>
      {["code", "text"].includes(options?.mode) ? <pre>{text}</pre> : <Markup text={text} mode={options?.mode} />}
    </div>
  );
}

/** The panels that show series. */
const OF_SERIES: Record<(typeof SERIES_PANELS)[number], ComponentType<PanelProps>> = {
  timeseries: TimeSeriesPanel,
  stat: StatPanel,
  gauge: GaugePanel,
  bargauge: BarGaugePanel,
  table: TablePanel,
  piechart: PieChartPanel,
  barchart: BarChartPanel,
  heatmap: HeatmapPanel,
  "state-timeline": TimelinePanel,
  "status-history": TimelinePanel,
};
const OTHERS: Record<(typeof OTHER_PANELS)[number], ComponentType<PanelProps>> = {
  text: TextPanel,
  alertlist: AlertListPanel,
  dashlist: DashboardListPanel,
  logs: later(() => import("./panels/logs")),
};

export interface FrameProps {
  placed: Placed;
  period: Period;
  /** The tenant that the queries read, if it is not that of the settings. */
  tenant?: string;
  /** The address that shows this panel alone, or if it is alone, all panels. */
  href?: string;
  onZoom(from: number, to: number): void;
  /** It is there while the dashboard is being edited. */
  onEdit?: () => void;
}

function useInView(element: RefObject<HTMLElement | null>): boolean {
  const [inView, set] = useState(false);
  useEffect(() => {
    const watch = new IntersectionObserver((changes) => set(changes.at(-1)!.isIntersecting), { rootMargin: "150px" });
    watch.observe(element.current!);
    return () => watch.disconnect();
  }, []);
  return inView;
}

/** Keeps an error in one part of a dashboard, whose JSON may have any form, from the others. */
export function Guarded({ what, children }: { what: string; children: ComponentChildren }) {
  const [error] = useErrorBoundary();
  return error ? <Problem what={what} error={error} /> : <>{children}</>;
}

export function PanelFrame(props: FrameProps) {
  const {
    panel,
    position: { x, y, w, h },
    scope,
  } = props.placed;
  const element = useRef<HTMLElement>(null);
  const [open, setOpen] = useState(false);
  const title = interpolate(panel.title ?? panel.libraryPanel?.name ?? "", scope, "text").trim();
  /* A panel that is out of view keeps what it has, and so sends no queries. */
  const seen = useRef<FrameProps | undefined>(undefined);
  if (useInView(element) || open) seen.current = props;
  const isSmall = w <= 6 && /^(stat|singlestat|gauge)$/.test(panel.type);
  return (
    <article
      ref={element}
      class={isSmall ? "dash-panel small" : "dash-panel"}
      style={{ "--x": x + 1, "--y": y + 1, "--w": w, "--h": h }}
    >
      <header class={title || props.onEdit ? "" : "untitled"}>
        {title && (
          <h3>
            <a href={props.href} title={title}>
              {title}
            </a>
          </h3>
        )}
        {(panel.timeFrom || panel.timeShift) && (
          <span class="quiet">
            {panel.timeFrom && `${/^now/.test(panel.timeFrom) ? "since" : "last"} ${panel.timeFrom}`}{" "}
            {panel.timeShift && `${panel.timeShift} ago`}
          </span>
        )}
        {props.onEdit ? (
          <button type="button" aria-label={`Edit ${title || "this panel"}`} onClick={props.onEdit}>
            Edit
          </button>
        ) : (
          <button
            type="button"
            class="plain"
            aria-label={`About ${title || "this panel"}`}
            title="Description and queries"
            onClick={() => setOpen(true)}
          >
            ⋯
          </button>
        )}
      </header>
      <Guarded what="Cannot show this panel.">
        {seen.current && (
          <Body {...seen.current} title={title || "Panel"} onClose={open ? () => setOpen(false) : undefined} />
        )}
      </Guarded>
    </article>
  );
}

const warningsOf = (replies: Reply[]) => [...new Set(replies.flatMap((reply) => reply.warnings))];

/** `onClose` is there while the dialog about the panel is open. */
function Body({
  placed,
  period: outer,
  tenant,
  title,
  onZoom,
  onClose,
}: FrameProps & { title: string; onClose?: () => void }) {
  const { scope, position } = placed;
  const dark = isDark();
  const asked = useMemo(() => {
    const panel = upgraded(placed.panel);
    const unsupported = unsupportedIn(panel, scope);
    const period = periodOf(panel, outer, scope, unsupported);
    return { panel, period, unsupported, queries: queriesOf(panel, position.w, period, scope, unsupported) };
  }, [placed, outer, scrapeInterval()]);
  const { type } = asked.panel;
  const View = lookUp(OF_SERIES, type) ?? lookUp(OTHERS, type);
  const hasSeries = Object.hasOwn(OF_SERIES, type);
  const { data, error, state } = useLoaded(
    async (signal) => ({
      ...asked,
      replies: await Promise.all((hasSeries ? asked.queries : []).map((query) => run(query, signal, tenant))),
    }),
    [asked],
  );

  const shown = useMemo(() => {
    if (!data) return null;
    const { panel, replies } = data;
    const unsupported = [...data.unsupported];
    const frames = contentOf(replies, panel, scope, dark, unsupported);
    const errors = replies.filter((reply) => reply.error);
    const notes = [
      ...(unsupported.length > 0 ? [`Not supported: ${[...new Set(unsupported)].join(", ")}.`] : []),
      ...(type !== "heatmap" &&
      replies.some(({ series, query }) => series.length > SERIES_MAX && !isTable(query, panel))
        ? [`Only the first ${SERIES_MAX} series of a query are shown.`]
        : []),
      ...warningsOf(replies).filter((warning) => !isAboutQuery(warning)),
    ];
    const missing = textOf(styled([[{ name: "Value", type: "number", values: [] }]], panel, scope, dark)[0]![0]!, null);
    return (
      <>
        {notes.map((note) => (
          <p class="note" key={note}>
            {note}
          </p>
        ))}
        {errors.slice(0, 1).map(({ query, error }) => (
          <Problem what={`Query ${query.target.refId}:`} error={error} />
        ))}
        {View &&
          (frames.length > 0 || !hasSeries ? (
            <View
              {...data}
              title={title}
              scope={scope}
              frames={frames}
              dark={dark}
              aspect={(1.5 * position.w) / (position.h - 1)}
              onZoom={onZoom}
            />
          ) : (
            errors.length === 0 && <p class="dash-nothing none">{missing === "–" ? "No data" : missing}</p>
          ))}
      </>
    );
  }, [data, dark, onZoom]);

  return (
    <>
      <div class={`dash-body ${ageClass({ state })}`} aria-busy={state === "loading" || undefined}>
        <Problem error={error} />
        {shown}
      </div>
      {onClose && (
        <Dialog title={title} onClose={onClose}>
          {asked.panel.description && <Markup text={interpolate(asked.panel.description, scope, "text")} />}
          {asked.panel.links?.map((link) => {
            const href = linkHref(link.url, scope);
            return (
              href && (
                <p>
                  <a {...linkAttributes(href)}>{interpolate(link.title || href, scope, "text")}</a>
                </p>
              )
            );
          })}
          {asked.queries.map((query) => (
            <QueryText query={query} period={asked.period} tenant={tenant} />
          ))}
          {warningsOf(data?.replies ?? [])
            .filter(isAboutQuery)
            .map((warning) => (
              <p class="note" key={warning}>
                {warning}
              </p>
            ))}
          {data &&
            type !== "table" &&
            readingsOf(contentOf(data.replies, data.panel, scope, dark, []), data.panel).map(
              (reading) =>
                Boolean(reading.field.config.links?.length) && (
                  <div>
                    {reading.name}
                    <DataLinks {...reading} scope={scope} />
                  </div>
                ),
            )}
          <Exemplars exemplars={data?.replies.flatMap((reply) => reply.exemplars) ?? []} unit="" />
        </Dialog>
      )}
    </>
  );
}

function QueryText({
  query: { target, language, instant, step },
  period,
  tenant,
}: {
  query: Query;
  period: Period;
  tenant?: string;
}) {
  const range = { range: period.end - period.start, end: period.end };
  const href =
    language === "logql"
      ? logsHref(target.expr, range)
      : queryHref({ ...range, step, panels: [{ ...NEW_PANEL, expr: target.expr, view: instant ? "table" : "graph" }] });
  return (
    <div class="dash-query">
      <b>{target.refId}</b>
      <code>{target.expr}</code>
      {tenant ? (
        <span class="quiet">tenant {tenant}</span>
      ) : (
        <a href={href} aria-label={`Open query ${target.refId}`}>
          Open
        </a>
      )}
    </div>
  );
}
