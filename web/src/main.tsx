/* The frame of all pages: navigation, settings, and the page that the address names. */
import { render, type FunctionComponent } from "preact";
import { useEffect, useState } from "preact/hooks";
import { ApiError, get } from "./api";
import { AlertsPage } from "./alerts";
import { CardinalityPage } from "./cardinality";
import { ClusterPage } from "./cluster";
import { ExplorePage } from "./explore";
import { ActivityPage } from "./activity";
import { SlosPage } from "./slos";
import titles from "./pages.json";
import { Dialog, Empty, useLoaded } from "./parts";
import { usePlace, type Place } from "./place";
import { QueryPage } from "./query";
import { changeSettings, useSettings, type Settings } from "./settings";
import { StoragePage } from "./storage";

interface Page {
  page: FunctionComponent<{ place: Place }>;
  /** Every process of a cluster can show this page, and not only those that answer queries. */
  anywhere?: boolean;
}

/* Their titles are in a file of their own, because index.html has them, too. */
const PAGES: Record<keyof typeof titles, Page> = {
  query: { page: QueryPage },
  explore: { page: ExplorePage },
  cardinality: { page: CardinalityPage },
  alerts: { page: AlertsPage },
  slos: { page: SlosPage },
  activity: { page: ActivityPage, anywhere: true },
  storage: { page: StoragePage, anywhere: true },
  cluster: { page: ClusterPage, anywhere: true },
};

function App() {
  const place = usePlace();
  const settings = useSettings();
  const [open, setOpen] = useState(false);
  const name = Object.hasOwn(PAGES, place.page) ? place.page as keyof typeof titles : "query";
  const title = titles[name];
  const { page: Page, anywhere } = PAGES[name];
  const { data: build, error } = useLoaded((signal) => get<{ version: string }>("status/buildinfo", {}, signal), []);
  const isMissing = !anywhere && error instanceof ApiError && error.status === 404;

  useEffect(() => void (document.title = `${title} – Tidemark`), [title]);
  useEffect(() => {
    const { dataset } = document.documentElement;
    if (settings.theme === "auto") delete dataset.theme;
    else dataset.theme = settings.theme;
  }, [settings.theme]);
  useEffect(() => { /* Graphs have colours of their own for each theme. */
    const media = matchMedia("(prefers-color-scheme: dark)");
    const change = () => changeSettings({});
    media.addEventListener("change", change);
    return () => media.removeEventListener("change", change);
  }, []);

  return (
    <>
      <header class="top">
        <a class="brand" href="#query"><img src="icon.svg" alt="" width="24" height="24" />Tidemark</a>
        <nav aria-label="Pages">{Object.entries(titles).map(([key, text]) => <a key={key} href={`#${key}`} aria-current={key === name ? "page" : undefined}>{text}</a>)}</nav>
        <button type="button" class="plain" onClick={() => setOpen(true)}>{settings.tenant ? `Settings (${settings.tenant})` : "Settings"}</button>
      </header>
      <main><h1 class="hidden">{title}</h1>{isMissing ? <NoQueries /> : <Page key={`${name} ${settings.tenant}`} place={place} />}</main>
      {open && <SettingsDialog settings={settings} version={build?.data.version} onClose={() => setOpen(false)} />}
    </>
  );
}

const NoQueries = () => (
  <Empty title="This process does not answer queries."><p>Open a process with the role <code>querier</code>. <a href="#cluster">The cluster page</a> lists them.</p></Empty>);

function SettingsDialog({ settings, version, onClose }: { settings: Settings; version?: string; onClose(): void }) {
  return (
    <Dialog title="Settings" onClose={onClose}>
      <div class="fields">
        <label>Theme <select value={settings.theme} onChange={(event) => changeSettings({ theme: event.currentTarget.value as Settings["theme"] })}>
          <option value="auto">System</option><option value="light">Light</option><option value="dark">Dark</option></select></label>
        <label>Time zone <select value={String(settings.utc)} onChange={(event) => changeSettings({ utc: event.currentTarget.value === "true" })}>
          <option value="false">Local</option><option value="true">UTC</option></select></label>
        <label>Tenant <input value={settings.tenant} placeholder="anonymous" onChange={(event) => changeSettings({ tenant: event.currentTarget.value.trim() })} /></label>
        <label>Trace URL template <input value={settings.traces} placeholder="https://traces.example/trace/{trace_id}" onChange={(event) => changeSettings({ traces: event.currentTarget.value.trim() })} /></label>
      </div>
      <p class="quiet">These settings stay in this browser. {version && `Tidemark ${version}.`} <a href="metrics">Metrics of this process</a></p>
    </Dialog>
  );
}

render(<App />, document.getElementById("app")!);
