/* The frame of all pages: navigation, settings, and the page that the address names. */
import { render, type ComponentType } from "preact";
import { useEffect, useState } from "preact/hooks";
import { CurrentAccess, hasAllTenants, loadAccess, MetricsOnly, UNKNOWN_ACCESS, type Access } from "./access";
import { ApiError, get } from "./api";
import groups from "./pages.json";
import { useLoaded } from "./loading";
import { Dialog, Empty, later } from "./parts";
import { usePlace, type Place } from "./place";
import { changeSettings, useSettings, type Settings } from "./settings";

type Component = ComponentType<{ place: Place }>;

interface Page {
  page: Component;
  /** It is about Tidemark itself. Every process of a cluster can show it, but not to users who are restricted by selectors. */
  isAboutStore?: boolean;
  /** Only users of all tenants may see it. */
  needsAllTenants?: boolean;
  /** It has nothing to show in a process with `metrics_only`. */
  needsLogsOrTraces?: boolean;
}

interface BuildInfo {
  version: string;
  features?: Record<string, string>;
}

/* The titles are in a file of their own, because index.html has them, too. */
const titles = { ...groups.main, ...groups.more };

/** The code and the styles of a page are loaded when it is opened. */
const lazy = (load: () => Promise<Component>) => later(async () => ({ default: await load() }));

const PAGES: Record<keyof typeof titles, Page> = {
  overview: { page: lazy(async () => (await import("./overview")).OverviewPage) },
  services: { page: lazy(async () => (await import("./services/page")).ServicesPage) },
  dashboards: { page: lazy(async () => (await import("./dashboards/page")).DashboardsPage) },
  query: { page: lazy(async () => (await import("./query")).QueryPage) },
  logs: { page: lazy(async () => (await import("./logs/page")).LogsPage), needsLogsOrTraces: true },
  traces: { page: lazy(async () => (await import("./traces/page")).TracesPage), needsLogsOrTraces: true },
  alerts: { page: lazy(async () => (await import("./alerts/page")).AlertsPage) },
  slos: { page: lazy(async () => (await import("./slos")).SlosPage) },
  explore: { page: lazy(async () => (await import("./explore")).ExplorePage) },
  targets: { page: lazy(async () => (await import("./targets")).TargetsPage) },
  usage: { page: lazy(async () => (await import("./usage/page")).UsagePage) },
  activity: { page: lazy(async () => (await import("./activity")).ActivityPage), isAboutStore: true },
  storage: { page: lazy(async () => (await import("./storage")).StoragePage), isAboutStore: true },
  cluster: {
    page: lazy(async () => (await import("./cluster")).ClusterPage),
    isAboutStore: true,
    needsAllTenants: true,
  },
};

/** On a small screen, the pages about Tidemark itself are behind a button. */
function Navigation({ name, isShown }: { name: string; isShown(page: Page): boolean }) {
  const [expanded, setExpanded] = useState(false);
  const links = (group: Record<string, string>, kind: string) =>
    Object.entries(group)
      .filter(([key]) => isShown(PAGES[key as keyof typeof titles]))
      .map(([key, text]) => (
        <a
          key={key}
          class={kind}
          href={`#${key}`}
          aria-current={key === name ? "page" : undefined}
          onClick={() => setExpanded(false)}
        >
          {text}
        </a>
      ));
  return (
    <nav aria-label="Pages" class={expanded ? "expanded" : ""}>
      {links(groups.main, "nav-main")}
      <button type="button" class="plain" aria-expanded={expanded} onClick={() => setExpanded(!expanded)}>
        More
      </button>
      {links(groups.more, "nav-more")}
    </nav>
  );
}

function App() {
  const place = usePlace();
  const settings = useSettings();
  const [open, setOpen] = useState(false);
  const name = Object.hasOwn(PAGES, place.page) ? (place.page as keyof typeof titles) : "overview";
  const title = titles[name];
  const { page: Page, isAboutStore, needsLogsOrTraces } = PAGES[name];
  const { data: build, error } = useLoaded((signal) => get<BuildInfo>("status/buildinfo", {}, signal), []);
  const isMissing = !isAboutStore && error instanceof ApiError && error.status === 404;
  const access = useLoaded(loadAccess, [settings.tenant]).data ?? UNKNOWN_ACCESS;
  const isRestricted = access.restricted;
  const isMetricsOnly = build?.data.features?.logs_and_traces === "false";
  const isShown = (page: Page) =>
    (!page.needsAllTenants || hasAllTenants(access)) &&
    !(isRestricted && page.isAboutStore) &&
    !(isMetricsOnly && page.needsLogsOrTraces);

  useEffect(() => void (document.title = `${title} – Tidemark`), [title]);
  useEffect(() => {
    const { dataset } = document.documentElement;
    if (settings.theme === "auto") delete dataset.theme;
    else dataset.theme = settings.theme;
  }, [settings.theme]);
  useEffect(() => {
    /* Graphs have colours of their own for each theme. */
    const media = matchMedia("(prefers-color-scheme: dark)");
    const change = () => changeSettings({});
    media.addEventListener("change", change);
    return () => media.removeEventListener("change", change);
  }, []);

  return (
    <>
      <header class="top">
        <a class="brand" href="#overview">
          <img src="icon.svg" alt="" width="24" height="24" />
          Tidemark
        </a>
        <Navigation name={name} isShown={isShown} />
        {access.user && (
          <span class="user quiet" title="You are logged in as this user">
            {access.user}
          </span>
        )}
        <button type="button" class="plain" onClick={() => setOpen(true)}>
          {settings.tenant ? `Settings (${settings.tenant})` : "Settings"}
        </button>
      </header>
      <main>
        <h1 class="hidden">{title}</h1>
        {isRestricted && (
          <p class="restriction quiet">
            You see only the data that matches <code>{access.selectors.join(" or ")}</code>.
          </p>
        )}
        <CurrentAccess.Provider value={access}>
          {isMissing ? (
            <NoQueries />
          ) : isRestricted && isAboutStore ? (
            <Empty title="This page is only for users who see all data of the tenant." />
          ) : isMetricsOnly && needsLogsOrTraces ? (
            <Empty title="Logs and traces are turned off by the setting metrics_only." />
          ) : (
            <MetricsOnly.Provider value={isMetricsOnly}>
              <Page key={`${name} ${settings.tenant}`} place={place} />
            </MetricsOnly.Provider>
          )}
        </CurrentAccess.Provider>
      </main>
      {open && (
        <SettingsDialog
          settings={settings}
          access={access}
          version={build?.data.version}
          onClose={() => setOpen(false)}
        />
      )}
    </>
  );
}

const NoQueries = () => (
  <Empty title="This process does not answer queries.">
    <p>
      Open a process with the role <code>querier</code>. <a href="#cluster">The cluster page</a> lists them.
    </p>
  </Empty>
);

function SettingsDialog({
  settings,
  access,
  version,
  onClose,
}: {
  settings: Settings;
  access: Access;
  version?: string;
  onClose(): void;
}) {
  return (
    <Dialog title="Settings" onClose={onClose}>
      <div class="fields">
        {access.user && (
          <p>
            You are logged in as <b>{access.user}</b>, with{" "}
            {hasAllTenants(access)
              ? "all tenants"
              : `the ${access.tenants.length > 1 ? "tenants" : "tenant"} ${access.tenants.join(", ")}`}
            . Your rights: {access.rights.join(", ") || "none"}.
          </p>
        )}
        <label>
          Theme{" "}
          <select
            value={settings.theme}
            onChange={(event) => changeSettings({ theme: event.currentTarget.value as Settings["theme"] })}
          >
            <option value="auto">System</option>
            <option value="light">Light</option>
            <option value="dark">Dark</option>
          </select>
        </label>
        <label>
          Time zone{" "}
          <select
            value={String(settings.utc)}
            onChange={(event) => changeSettings({ utc: event.currentTarget.value === "true" })}
          >
            <option value="false">Local</option>
            <option value="true">UTC</option>
          </select>
        </label>
        <label>
          Tenant{" "}
          {hasAllTenants(access) ? (
            <input
              defaultValue={settings.tenant}
              placeholder="anonymous"
              onChange={(event) => changeSettings({ tenant: event.currentTarget.value.trim() })}
            />
          ) : (
            <select
              value={settings.tenant || access.tenants[0]}
              onChange={(event) => changeSettings({ tenant: event.currentTarget.value })}
            >
              {[...new Set([...access.tenants, access.tenants.join("|"), settings.tenant])]
                .filter(Boolean)
                .map((name) => (
                  <option key={name}>{name}</option>
                ))}
            </select>
          )}
        </label>
        <label>
          Trace URL template, if traces are in another store{" "}
          <input
            defaultValue={settings.traces}
            placeholder="https://traces.example/trace/{trace_id}"
            onChange={(event) => changeSettings({ traces: event.currentTarget.value.trim() })}
          />
        </label>
        <label>
          Scrape interval, for the rates of dashboards{" "}
          <input
            defaultValue={settings.scrape}
            placeholder="15s"
            onChange={(event) => changeSettings({ scrape: event.currentTarget.value.trim() })}
          />
        </label>
      </div>
      <p class="quiet">
        These settings stay in this browser. {version && `Tidemark ${version}.`}{" "}
        {hasAllTenants(access) && !access.restricted && <a href="metrics">Metrics of this process</a>}
      </p>
    </Dialog>
  );
}

render(<App />, document.getElementById("app")!);
