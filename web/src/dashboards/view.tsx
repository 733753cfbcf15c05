/* One dashboard. Its address has `uid`, the time range, `var-NAME` for each variable that the user has set, `row` for each row that the user
 * has opened or closed, `annotation` likewise, and `panel` for one that is enlarged. */
import { useCallback, useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { useRight } from "../access";
import { download } from "../export";
import { parseDuration, plural } from "../format";
import { ageClass, useLoaded } from "../loading";
import { Empty, later, Notes, Problem } from "../parts";
import { change, go, type Place } from "../place";
import { changedHref, rangeIn, rangeParams, type Period } from "../range";
import { useSettings } from "../settings";
import { useTime } from "../time";
import { annotationsOf, Events, loadEvents, type Event } from "./data/annotations";
import { deleteDashboard, getDashboard, type Stored } from "./data/api";
import { unsupportedTimes } from "./data/content";
import { DashboardLink, VariableControl } from "./controls";
import { relativeTime } from "./data/datemath";
import { COLUMNS, PANELS_MAX, sectionsOf, type Placed } from "./data/layout";
import { variableParams } from "./data/links";
import { lookupsIn } from "./data/load";
import type { Dashboard, Json } from "./data/model";
import { Guarded, PanelFrame } from "./panel";
import { scrapeInterval } from "./data/queries";
import { dependents, extended, interpolate, resolveVariables, timeValues } from "./data/variables";

const VARIABLES_MAX = 100;
const REFRESH_CHOICES = [5, 15, 60, 300];
const NO_EVENTS: Event[] = [];

const Editing = later(() => import("./editing"));

/** Returns the parameters of the range and the refresh that a dashboard is saved with. */
function defaultTime({ time, refresh }: Dashboard) {
  const every = parseDuration(String(refresh));
  const now = Math.ceil(Date.now() / 1000);
  const end = Math.min(now, relativeTime(time?.to, now, true) ?? now);
  const start = relativeTime(time?.from, now) ?? end;
  return {
    ...rangeParams({ range: start < end ? end - start : 3600, end: end < now ? end : null }),
    refresh: every && REFRESH_CHOICES.find((seconds) => seconds >= every),
  };
}

export function DashboardView({ place, uid }: { place: Place; uid: string }) {
  const { data: stored, error, reload } = useLoaded((signal) => getDashboard(uid, signal), []);
  const hasRange = rangeIn(place.params) !== null;
  useLayoutEffect(
    () => void (stored && !hasRange && change(place, defaultTime(stored.dashboard), true)),
    [stored, place],
  );
  useEffect(() => void (stored && (document.title = `${stored.dashboard.title} – Tidemark`)), [stored]);
  if (error)
    return (
      <>
        <Problem what="Cannot get the dashboard." error={error} />
        <a href="#dashboards">All dashboards</a>
      </>
    );
  return stored && hasRange ? (
    <Guarded what="Cannot show this dashboard.">
      <Loaded place={place} stored={stored} onChanged={reload} />
    </Guarded>
  ) : null;
}

async function resolve({ dashboard, tenant }: Stored, params: URLSearchParams, period: Period, signal: AbortSignal) {
  const models = (dashboard.templating?.list ?? []).slice(0, VARIABLES_MAX);
  const sources = Object.fromEntries(
    models.filter(({ type }) => type === "datasource").map(({ name, query }) => [name, String(query)]),
  );
  const times = timeValues(period.start, period.end, scrapeInterval(), scrapeInterval());
  const given = extended(new Map(), { ...times, ...sources, __dashboard: dashboard.title });
  const { variables, scope } = await resolveVariables(models, params, given, lookupsIn(period, given, signal, tenant));
  return { models, variables, scope, period, sections: sectionsOf(dashboard, scope) };
}

function Loaded({ place, stored, onChanged }: { place: Place; stored: Stored; onChanged(): void }) {
  useSettings();
  const { params } = place;
  const { period, bar, zoom } = useTime(place);
  const [failure, setFailure] = useState<unknown>(null);
  const { data, error, state } = useLoaded(
    (signal) => resolve(stored, params, period, signal),
    [stored, period, JSON.stringify(variableParams(params))],
  );
  const latestZoom = useRef(zoom);
  latestZoom.current = zoom;
  const onZoom = useCallback((from: number, to: number) => latestZoom.current(from, to), []);
  const key = params.get("panel");
  const enlarged = useMemo((): Placed | undefined => {
    const found = data?.sections.flatMap((section) => section.panels).find((placed) => placed.key === key);
    return found && { ...found, position: { x: 0, y: 0, w: COLUMNS, h: 16 } };
  }, [data, key]);

  const { uid, dashboard, original, source } = stored;
  const toggled = params.getAll("row");
  const [editing, setEditing] = useState(false);
  const mayChange = useRight("dashboards") && source === "api";
  const ignored = useMemo(() => unsupportedTimes(dashboard), [dashboard]);
  const flipped = params.getAll("annotation");
  const isEnabled = ({ name, enable }: Json) => Boolean(enable) !== flipped.includes(name);
  const marked = useLoaded(
    async (signal) => {
      const notes: string[] = [];
      const models = data ? annotationsOf(dashboard).filter(isEnabled) : [];
      const events = (
        await Promise.all(
          models.map((model) => loadEvents(model, data!.period, data!.scope, notes, signal, stored.tenant)),
        )
      ).flat();
      return { notes, events: events.length > 0 ? events.sort((a, b) => a.time - b.time) : NO_EVENTS };
    },
    [data, flipped.join()],
  ).data;
  const grid = (panels: Placed[]) => (
    <div class={`dash-grid ${ageClass({ state })}`}>
      {panels.map((placed) => (
        <PanelFrame
          key={`${stored.version} ${placed.key}`}
          placed={placed}
          period={data!.period}
          tenant={stored.tenant}
          onZoom={onZoom}
          href={changedHref(place, { panel: enlarged ? null : placed.key })}
        />
      ))}
    </div>
  );
  /* The values of the variables that depend on this one may no longer exist. */
  const setVariable = (name: string, values: string[]) =>
    change(place, {
      ...Object.fromEntries(dependents(data!.models, name).map((other) => ["var-" + other, null])),
      ["var-" + name]: values,
    });
  const count = data?.sections.reduce((sum, section) => sum + section.panels.length, 0);

  return (
    <Events.Provider value={marked?.events ?? NO_EVENTS}>
      <div class="dash-head">
        <h2>
          <a href="#dashboards">Dashboards</a> <span aria-hidden="true">/</span> {dashboard.title}
        </h2>
        {data && dashboard.links?.map((link) => <DashboardLink link={link} scope={data.scope} params={params} />)}
        <button
          type="button"
          onClick={() => download(`${uid}.json`, "application/json", JSON.stringify(original ?? dashboard, null, 2))}
        >
          Download
        </button>
        {mayChange && !editing && (
          <button type="button" onClick={() => setEditing(true)}>
            Edit
          </button>
        )}
        {mayChange && (
          <button
            type="button"
            onClick={() =>
              confirm(`Delete “${dashboard.title}” for everybody?`) &&
              deleteDashboard(uid).then(() => go("#dashboards"), setFailure)
            }
          >
            Delete
          </button>
        )}
      </div>
      <div class="dash-controls">
        <div class="dash-variables">
          {data?.variables.map((variable) => (
            <VariableControl
              key={variable.model.name}
              variable={variable}
              valuesOf={(label, signal) =>
                lookupsIn(period, data.scope, signal, stored.tenant).labelValues(label, "", variable.model)
              }
              onChange={(values) => setVariable(variable.model.name, values)}
            />
          ))}
          {annotationsOf(dashboard).map(
            (model) =>
              !model.hide && (
                <label>
                  <input
                    type="checkbox"
                    checked={isEnabled(model)}
                    onChange={() =>
                      change(
                        place,
                        {
                          annotation: flipped.includes(model.name)
                            ? flipped.filter((name) => name !== model.name)
                            : [...flipped, model.name],
                        },
                        true,
                      )
                    }
                  />{" "}
                  {model.name}
                </label>
              ),
          )}
        </div>
        {bar}
      </div>
      <Problem what="Cannot show this dashboard." error={error} />
      <Problem what="Cannot change this dashboard." error={failure} />
      <Notes texts={stored.warnings} />
      {count === 0 && (
        <Empty title="This dashboard has no panels.">
          <p>
            Add a query from <a href="#query">the Query page</a>.
          </p>
        </Empty>
      )}
      {count === PANELS_MAX && <p class="note">Only the first {PANELS_MAX} panels are shown.</p>}
      {ignored.length > 0 && <p class="note">Not supported: {ignored.join(", ")}.</p>}
      {marked?.notes.map((note) => (
        <p class="note">{note}</p>
      ))}
      {editing && data ? (
        <Editing
          stored={stored}
          scope={data.scope}
          period={data.period}
          onZoom={onZoom}
          onDone={() => (setEditing(false), onChanged())}
        />
      ) : enlarged ? (
        <>
          <p class="dash-back">
            <a href={changedHref(place, { panel: null })}>Show all panels</a>
          </p>
          {grid([enlarged])}
        </>
      ) : (
        data?.sections.map((section) => {
          const isToggled = toggled.includes(section.key);
          const isOpen = section.collapsed === isToggled;
          const toggle = () =>
            change(
              place,
              { row: isToggled ? toggled.filter((one) => one !== section.key) : [...toggled, section.key] },
              true,
            );
          return (
            <section key={section.key}>
              {section.title !== null && (
                <h2 class="dash-row">
                  <button type="button" class="plain" aria-expanded={isOpen} onClick={toggle}>
                    {interpolate(section.title, section.scope, "text") || "Row"}{" "}
                    {!isOpen && <span class="quiet">{plural(section.panels.length, "panel")}</span>}
                  </button>
                </h2>
              )}
              {isOpen && grid(section.panels)}
            </section>
          );
        })
      )}
    </Events.Provider>
  );
}
