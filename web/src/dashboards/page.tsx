/* The page Dashboards: the list of all, or the one that the address names. */
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { useRestricted, useRight } from "../access";
import { ApiError } from "../api";
import { useLoaded } from "../loading";
import { Dialog, Form, Problem } from "../parts";
import { go, useParam, type Place } from "../place";
import { getDashboard, jsonOf, listDashboards, saveDashboard, type Summary } from "./data/api";
import { beginDraft, changedDrafts } from "./data/drafts";
import { dashboardHref } from "./data/links";
import { differences } from "./data/merge";
import type { Json } from "./data/model";
import { classicOf } from "./data/resources";
import { DashboardView } from "./view";
import "./dashboards.css";

const LOSSES_NAMED = 10;

export function DashboardsPage({ place }: { place: Place }) {
  const uid = place.params.get("uid");
  return uid ? <DashboardView key={uid} uid={uid} place={place} /> : <List place={place} />;
}

/** Uploads a file, and asks before it replaces a dashboard. Returns the uid, or null if the user declines. */
async function upload(file: File): Promise<string | null> {
  const json = await file.text();
  try {
    return await saveDashboard(json, 0);
  } catch (error) {
    if (!(error instanceof ApiError && error.status === 409)) throw error;
  }
  const parsed: Json = JSON.parse(json);
  const uploaded: Json = parsed.title === undefined && parsed.dashboard ? parsed.dashboard : parsed;
  const { title, uid = uploaded.metadata?.name } = classicOf(uploaded);
  const { summaries } = await listDashboards();
  const found = summaries.find((one) => (uid ? one.uid === uid : one.title === title));
  const present = found && (await getDashboard(found.uid));
  const lost = present ? differences(jsonOf(present), uploaded) : [];
  const question =
    `The dashboard of ${file.name} exists. Replacing it discards its stored version, with all changes that others have saved` +
    `${lost.length > 0 ? `: ${lost.slice(0, LOSSES_NAMED).join(", ")}` : ""}. Replace it?`;
  return confirm(question) ? saveDashboard(json, present?.version) : null;
}

function NewDashboard({ onClose }: { onClose(): void }) {
  const create = async (form: FormData) => {
    const json = JSON.stringify({ title: String(form.get("title")).trim(), schemaVersion: 39, panels: [] });
    const uid = await saveDashboard(json, 0).catch((error) => {
      throw error instanceof ApiError && error.status === 409
        ? new Error("There is a dashboard with this title already.")
        : error;
    });
    beginDraft(await getDashboard(uid));
    go(dashboardHref(uid));
  };
  return (
    <Dialog title="New dashboard" onClose={onClose}>
      <Form action="Create" onSubmit={create}>
        <label>
          Title <input name="title" required maxLength={80} autofocus />
        </label>
      </Form>
    </Dialog>
  );
}

const Cards = ({ summaries }: { summaries: Summary[] }) => (
  <ul class="dash-list">
    {summaries.map(({ uid, title, tags, source }) => (
      <li key={uid}>
        <a href={dashboardHref(uid)}>{title}</a>
        {source !== "built-in" && (
          <span class="quiet">{[...tags, source === "file" ? "from a file" : "uploaded"].join(" · ")}</span>
        )}
      </li>
    ))}
  </ul>
);

function List({ place }: { place: Place }) {
  const { data, error, reload } = useLoaded(listDashboards, []);
  const [search, setSearch] = useParam(place, "search");
  const [failures, setFailures] = useState<[string, unknown][]>([]);
  const isRestricted = useRestricted();
  const mayChange = useRight("dashboards");
  const [creating, setCreating] = useState(false);
  const chooser = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => void (document.title = "Dashboards – Tidemark"), []);

  const uploadChosen = async () => {
    const files = [...chooser.current!.files!];
    const failed: [string, unknown][] = [];
    let uid: string | null = null;
    for (const file of files) uid = await upload(file).catch((reason) => (failed.push([file.name, reason]), null));
    if (chooser.current) chooser.current.value = "";
    setFailures(failed);
    if (files.length === 1 && uid) go(dashboardHref(uid));
    else reload();
  };
  const found =
    data?.summaries.filter(({ title, tags }) =>
      `${title} ${tags.join(" ")}`.toLowerCase().includes(search.toLowerCase()),
    ) ?? [];
  const [own, builtIn] = [
    found.filter((one) => one.source !== "built-in"),
    found.filter((one) => one.source === "built-in"),
  ];
  return (
    <div class="dash-index">
      <div class="tools">
        <input
          type="search"
          aria-label="Search dashboards"
          placeholder="Search titles and tags"
          value={search}
          onInput={(event) => setSearch(event.currentTarget.value)}
        />
        {mayChange && (
          <>
            <button type="button" class="run" onClick={() => setCreating(true)}>
              New dashboard
            </button>
            <button type="button" onClick={() => chooser.current!.click()}>
              Upload Grafana JSON
            </button>
          </>
        )}
        <input ref={chooser} type="file" accept=".json,application/json" multiple hidden onChange={uploadChosen} />
      </div>
      <Problem what="Cannot get the dashboards." error={error} />
      {failures.map(([name, reason]) => (
        <Problem key={name} what={`Cannot upload ${name}.`} error={reason} />
      ))}
      {data?.warnings.map((warning) => (
        <p class="note" key={warning}>
          {warning}
        </p>
      ))}
      {creating && <NewDashboard onClose={() => setCreating(false)} />}
      {changedDrafts().map(({ base }) => (
        <p class="note" key={base.uid}>
          Your changes to <a href={dashboardHref(base.uid)}>{base.dashboard.title}</a> are not saved yet.
        </p>
      ))}
      {data && <h2>Your dashboards</h2>}
      {own.length > 0 ? (
        <Cards summaries={own} />
      ) : (
        data && (
          <p class="quiet" hidden={Boolean(error)}>
            {search ? (
              "No dashboard matches."
            ) : !mayChange ? (
              "There are none yet."
            ) : (
              <>
                There are none yet. Create one, upload the JSON of a Grafana dashboard, put it into{" "}
                <code>dashboards.directory</code>, or add a query from <a href="#query">the Query page</a>.
              </>
            )}
          </p>
        )
      )}
      {builtIn.length > 0 && !isRestricted && (
        <>
          <h2>About Tidemark itself</h2>
          <Cards summaries={builtIn} />
        </>
      )}
    </div>
  );
}
