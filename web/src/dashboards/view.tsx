/* One dashboard. Its address has `uid`, the time range, `var-NAME` for each variable that the user has set, `row` for each row that the user
 * has opened or closed, `annotation` likewise, `changed` for the variable that was set last, and `panel` for one that is enlarged. */
import { useCallback, useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { useRight } from "../access";
import { ApiError } from "../api";
import { download } from "../export";
import { parseDuration, plural } from "../format";
import { ageClass, useLoaded } from "../loading";
import { Empty, later, LoadView, Problem } from "../parts";
import { change, go, present, type Place } from "../place";
import { changedHref, rangeIn, rangeParams, type Period, type TimeRange } from "../range";
import { useSettings } from "../settings";
import { SAVED_RANGE, useTime } from "../time";
import { annotationsOf, Events, loadEvents, type Event } from "./data/annotations";
import { deleteDashboard, getDashboard, jsonOf, type Stored } from "./data/api";
import { unsupportedTimes } from "./data/content";
import { DashboardLink, VariableControl } from "./controls";
import { savedTime } from "./data/datemath";
import { beginDraft, draftOf, endDraft, type Draft } from "./data/drafts";
import { COLUMNS, PANELS_MAX, sectionsOf, type Placed } from "./data/layout";
import { variableParams } from "./data/links";
import { lookupsIn } from "./data/load";
import { isSame } from "./data/merge";
import type { Dashboard, Json } from "./data/model";
import { Guarded, PanelFrame } from "./panel";
import { scrapeInterval } from "./data/queries";
import { dependents, extended, interpolate, resolveVariables, timeValues } from "./data/variables";

const POLL_MS = 30000;
const VARIABLES_MAX = 100;
const REFRESH_CHOICES = [5, 15, 60, 300];
const NO_EVENTS: Event[] = [];

const Editing = later(() => import("./editing"));

/** Returns the range that a dashboard is saved with. */
function savedRange({ time }: Dashboard, now: number): TimeRange {
  const end = Math.min(now, savedTime(time?.to, now, true) ?? now);
  const start = savedTime(time?.from, now) ?? end;
  return { range: start < end ? end - start : 3600, end: end < now ? end : null };
}

/** Returns the parameters of the range and the refresh that a dashboard is saved with. A range such as "today so far" has no fixed length. */
function defaultTime(dashboard: Dashboard) {
  const { from = "now", to = "now" } = dashboard.time ?? {};
  const slides = /^now(-\w+)?$/.test(from) && to === "now";
  const every = parseDuration(String(dashboard.refresh));
  return {
    ...(slides ? rangeParams(savedRange(dashboard, present())) : { range: SAVED_RANGE }),
    refresh: every && REFRESH_CHOICES.find((seconds) => seconds >= every),
  };
}

export function DashboardView({ place, uid }: { place: Place; uid: string }) {
  /* The same object for the same version, so that a poll does not run the panels again. */
  const known = useRef<Stored | undefined>(undefined);
  const load = async (signal?: AbortSignal) => {
    const found = await getDashboard(uid, signal);
    return (known.current = isSame(found, known.current) ? known.current! : found);
  };
  const [edits, setEdits] = useState(0);
  const { data, error, state } = useLoaded(load, [edits], POLL_MS);
  const draft = draftOf(uid);
  const isGone = error instanceof ApiError && error.status === 404;
  /* What was loaded before a save is not shown after it. */
  const stored = draft?.base ?? (isGone || (state === "old" && !error) ? undefined : data);
  const [, render] = useState(0);
  /* Somebody may have saved since the last poll. */
  const edit = async () => {
    beginDraft(await load());
    render((n) => n + 1);
  };
  const endEditing = () => {
    endDraft(uid);
    setEdits((n) => n + 1);
  };
  const hasRange = rangeIn(place.params) !== null;
  useLayoutEffect(
    () => void (stored && !hasRange && change(place, defaultTime(stored.dashboard), true)),
    [stored, place],
  );
  useEffect(() => void (stored && (document.title = `${stored.dashboard.title} – Tidemark`)), [stored]);
  if (!stored)
    return (
      <>
        <LoadView of={{ state: error ? "failed" : "loading", error }} what="Cannot get the dashboard." />
        <a href="#dashboards">All dashboards</a>
      </>
    );
  return hasRange ? (
    <Guarded what="Cannot show this dashboard.">
      {isGone && <p class="note">Somebody has deleted this dashboard. “Save” stores it again.</p>}
      <Problem what="Cannot tell whether this dashboard has changed." error={!isGone && error} />
      <Loaded place={place} stored={stored} draft={draft} onEdit={edit} onEdited={endEditing} />
    </Guarded>
  ) : null;
}

async function resolve({ dashboard, tenant }: Stored, params: URLSearchParams, period: Period, signal: AbortSignal) {
  const models = (dashboard.templating?.list ?? []).slice(0, VARIABLES_MAX);
  const sources = Object.fromEntries(
    models.filter(({ type }) => type === "datasource").map(({ name, query }) => [name, String(query)]),
  );
  const times = timeValues(period.start, period.end, scrapeInterval(), scrapeInterval());
  const inputs = Object.fromEntries(
    (dashboard.__inputs ?? []).filter(({ type }) => type === "constant").map(({ name, value = "" }) => [name, value]),
  );
  const given = extended(new Map(), { ...inputs, ...times, ...sources, __dashboard: dashboard.title });
  const { variables, scope } = await resolveVariables(models, params, given, lookupsIn(period, given, signal, tenant));
  return { models, variables, scope, period, sections: sectionsOf(dashboard, scope) };
}

interface LoadedProps {
  place: Place;
  stored: Stored;
  draft?: Draft;
  onEdit(): Promise<void>;
  onEdited(): void;
}

function Loaded({ place, stored, draft, onEdit, onEdited }: LoadedProps) {
  useSettings();
  const { params } = place;
  const { period, bar, zoom } = useTime(place, (now) => savedRange(stored.dashboard, now));
  const [failure, setFailure] = useState<unknown>(null);
  const { data, error, state } = useLoaded(
    (signal) => resolve(stored, params, period, signal),
    [stored, period, JSON.stringify(variableParams(params)), params.get("changed")],
  );
  const latestZoom = useRef(zoom);
  latestZoom.current = zoom;
  const onZoom = useCallback((from: number, to: number) => latestZoom.current(from, to), []);
  const key = params.get("panel");
  const enlarged = useMemo((): Placed | undefined => {
    const found = data?.sections.flatMap((section) => section.panels).find((placed) => placed.key === key);
    return found && { ...found, position: { x: 0, y: 0, w: COLUMNS, h: 16 } };
  }, [data, key]);

  const { uid, dashboard, source } = stored;
  const toggled = params.getAll("row");
  /* The editor and its open form stay while the variables cannot be loaded. */
  const edited = useRef(data);
  edited.current = data ?? edited.current;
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
  /* With `changed`, the variables that depend on this one keep only those of their values that still exist. */
  const setVariable = (name: string, values: string[]) => {
    const checked = dependents(data!.models, params.get("changed") ?? "");
    const settled = data!.variables.filter(
      ({ model }) => checked.includes(model.name) && params.has("var-" + model.name),
    );
    change(place, {
      ...Object.fromEntries(settled.map(({ model, selected }) => ["var-" + model.name, selected])),
      ["var-" + name]: values,
      changed: dependents(data!.models, name).length > 0 ? name : null,
    });
  };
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
          onClick={() => download(`${uid}.json`, "application/json", JSON.stringify(jsonOf(stored), null, 2))}
        >
          Download
        </button>
        {mayChange && !draft && (
          <button type="button" onClick={() => onEdit().then(() => setFailure(null), setFailure)}>
            Edit
          </button>
        )}
        {mayChange && !draft && (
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
      {count === 0 && !draft && (
        <Empty title="This dashboard has no panels.">{mayChange && <p>Choose “Edit”, and then “Add panel”.</p>}</Empty>
      )}
      {count === PANELS_MAX && <p class="note">Only the first {PANELS_MAX} panels are shown.</p>}
      {ignored.length > 0 && <p class="note">Not supported: {ignored.join(", ")}.</p>}
      {marked?.notes.map((note) => (
        <p class="note">{note}</p>
      ))}
      {draft && edited.current ? (
        <Editing
          draft={draft}
          scope={edited.current.scope}
          period={edited.current.period}
          onZoom={onZoom}
          onDone={onEdited}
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
