/* The dialog that adds a query of the Query page to a dashboard. */
import { useState } from "preact/hooks";
import { useLoaded } from "../loading";
import { Dialog, Form, Problem } from "../parts";
import { go, type Panel as QueryPanel } from "../place";
import { unitOf } from "../unit-guess";
import { getDashboard, listDashboards, saveDashboard } from "./data/api";
import { withPanel } from "./data/layout";
import { dashboardHref } from "./data/links";
import type { Panel } from "./data/model";
import { newPanelId } from "./data/placing";

function panelOf({ expr, view, style, exemplars }: QueryPanel, title: string): Panel {
  const type = view === "table" ? "table" : style === "heatmap" ? "heatmap" : "timeseries";
  const guessed = unitOf(expr, type === "heatmap");
  const unit = { seconds: "s", bytes: "bytes", "bytes/s": "binBps", "": "short" }[guessed];
  const format = type === "timeseries" ? "time_series" : type;
  return {
    id: newPanelId(),
    type,
    title,
    targets: [{ refId: "A", expr, format, legendFormat: "__auto", instant: type === "table", exemplar: exemplars }],
    fieldConfig: {
      defaults: { unit, custom: style === "stacked" ? { stacking: { mode: "normal" }, fillOpacity: 45 } : {} },
      overrides: [],
    },
    options: type === "heatmap" ? { yAxis: { unit } } : {},
  };
}

/** `range` is in seconds. A new dashboard opens with it. */
export default function AddToDashboard({
  panel,
  range,
  onClose,
}: {
  panel: QueryPanel;
  range: number;
  onClose(): void;
}) {
  const { data, error } = useLoaded(listDashboards, []);
  const [uid, setUid] = useState("");

  const add = async (form: FormData) => {
    const created = {
      title: String(form.get("dashboard")),
      schemaVersion: 39,
      time: { from: `now-${Math.ceil(range / 60)}m`, to: "now" },
    };
    const { dashboard, version, original } = uid
      ? await getDashboard(uid)
      : { dashboard: created, version: 0, original: undefined };
    if (original) throw new Error("Panels can only be added to a dashboard in Grafana's classic model.");
    go(
      dashboardHref(
        await saveDashboard(JSON.stringify(withPanel(dashboard, panelOf(panel, String(form.get("title"))))), version),
      ),
    );
  };

  return (
    <Dialog title="Add to a dashboard" onClose={onClose}>
      <Form action="Add" onSubmit={add}>
        <label>
          Title of the panel <input name="title" defaultValue={panel.expr.slice(0, 80)} required />
        </label>
        <label>
          Dashboard{" "}
          <select value={uid} onChange={(event) => setUid(event.currentTarget.value)}>
            <option value="">A new dashboard</option>
            {data?.summaries
              .filter((one) => one.source === "api")
              .map((one) => (
                <option key={one.uid} value={one.uid}>
                  {one.title}
                </option>
              ))}
          </select>
        </label>
        {!uid && (
          <label>
            Title of the dashboard <input name="dashboard" required maxLength={80} />
          </label>
        )}
        <Problem error={error} />
      </Form>
    </Dialog>
  );
}
