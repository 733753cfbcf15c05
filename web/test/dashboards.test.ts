/* What the viewer makes of Grafana's JSON, without a document. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Series } from "../src/api";
import { cssColour } from "../src/dashboards/data/colours";
import { parseFilter, withFilters } from "../src/dashboards/data/adhoc";
import { contentOf, readingsOf, timeSeriesOf, unsupportedIn } from "../src/dashboards/data/content";
import { editPanel, removePanel, storePositions } from "../src/dashboards/data/edits";
import { colourOfValue, textOf } from "../src/dashboards/data/fields";
import { PANELS_MAX, sectionsOf, withPanel } from "../src/dashboards/data/layout";
import { upgraded } from "../src/dashboards/data/legacy";
import { linkHref } from "../src/dashboards/data/links";
import type { Dashboard, Json, Panel, VariableModel } from "../src/dashboards/data/model";
import { tracesOf } from "../src/dashboards/data/plot";
import { periodOf, queriesOf } from "../src/dashboards/data/queries";
import { classicOf } from "../src/dashboards/data/resources";
import { unitText } from "../src/dashboards/data/units";
import {
  dependents,
  extended,
  interpolate,
  resolveVariables,
  type Lookups,
  type Scope,
} from "../src/dashboards/data/variables";
import { tickTexts } from "../src/format";

const NONE: Scope = new Map();
const several = (name: string, values: string[]): Scope =>
  new Map([[name, { values, text: values.join(" + "), isMulti: true }]]);

/* ---- Variables and queries ---- */

test("variables are escaped for the place where they stand", () => {
  const scope = extended(several("host", ["a.b", 'c"']), { job: "x.y\\" });
  assert.equal(
    interpolate('up{h=~"$host",j="${job}",k="[[job]]"}', scope, "query"),
    String.raw`up{h=~"(a\\.b|c\")",j="x.y\\",k="x.y\\"}`,
  );
  assert.equal(
    interpolate("${host:pipe} ${host:csv} ${host:queryparam}", scope, "query"),
    'a.b|c" a.b,c" var-host=a.b&var-host=c%22',
  );
  assert.equal(
    interpolate("$host $1 $hostname $constructor ${host:constructor}", scope, "text"),
    'a.b + c" $1 $hostname $constructor a.b + c"',
  );
});

test("a variable is resolved after those that it uses", async () => {
  const models: VariableModel[] = [
    {
      name: "port",
      type: "query",
      query: 'label_values(up{job=~"$job",a="1,2"}, instance)',
      regex: "/:(\\d+)/",
      sort: 3,
      current: { value: "gone" },
    },
    { name: "job", type: "query", query: { query: "label_values(job)" }, multi: true, includeAll: true },
    { name: "mode", type: "custom", query: "Slow : s, a\\,b", current: { value: "a,b" } },
    { name: "cycle", type: "query", query: "label_values(x{a='$back$port'}, y)", includeAll: true, allValue: ".*" },
    { name: "back", type: "query", query: "label_values(x{a='$cycle'}, y)" },
    { name: "filters", type: "groupby" },
  ];
  const asked: string[] = [];
  const labelValues = async (label: string, selector: string) => (
    asked.push(`${label} of ${selector}`),
    { job: ["a", "b"], instance: ["h:100", "h:20", "g:20", "none"] }[label] ?? []
  );
  const values = async (address: string) => {
    const { scope, variables } = await resolveVariables(models, new URLSearchParams(address), NONE, {
      labelValues,
    } as unknown as Lookups);
    assert.match(String(variables[5]!.error), /groupby/);
    return interpolate("$job $port $mode $cycle", scope, "query");
  };
  assert.equal(await values(""), "(a|b) 20 a,b .*");
  assert.deepEqual(asked.slice(0, 2), ["job of ", 'instance of up{job=~"(a|b)",a="1,2"}']);
  assert.equal(await values("var-job=b&var-job=old&var-port=7&var-mode=s"), "(b|old) 7 s .*");
  assert.deepEqual(dependents(models, "job"), ["port", "cycle", "back"]);
});

test("queries get their steps, and what cannot be asked is named", () => {
  const expr = "rate(x[$__rate_interval]) $__interval $__range";
  const targets = [
    { expr },
    { expr, interval: "2m" },
    { expr, instant: true },
    { expr, hide: true },
    { expr, datasource: "${logs}" },
    { datasource: { type: "mysql" } },
  ];
  const unsupported: string[] = [];
  const queries = queriesOf(
    { type: "timeseries", targets },
    12,
    { start: 6410, end: 10010 },
    extended(NONE, { logs: "loki" }),
    unsupported,
  );
  assert.deepEqual(
    queries.map(({ target, language, start, end, step }) => [target.refId, target.expr, language, start, end, step]),
    [
      ["A", "rate(x[1m]) 15s 3600s", "promql", 6420, 10005, 15],
      ["B", "rate(x[8m]) 2m 3600s", "promql", 6480, 9960, 120],
      ["C", "rate(x[1m]) 15s 3600s", "promql", 10010, 10010, 15],
      ["E", "rate(x[1m]) 15s 3600s", "logql", 6420, 10005, 15],
    ],
  );
  assert.deepEqual(unsupported, ["data source mysql"]);
});

test("relative times and time shifts follow the calendar, or are named", () => {
  const local = (text: string) => Date.parse(text) / 1000;
  const end = local("2026-03-31T10:30"); /* A Tuesday. */
  const cases: [Json, string, string, string[]?][] = [
    [{ timeFrom: "2h" }, "03-31T08:30", "03-31T10:30"],
    [{ timeFrom: "now/d" }, "03-31T00:00", "03-31T10:30"],
    [{ timeFrom: "now/w" }, "03-30T00:00", "03-31T10:30"],
    [{ timeFrom: "now/y" }, "01-01T00:00", "03-31T10:30"],
    [{ timeFrom: "now-1M" }, "02-28T10:30", "03-31T10:30"],
    [{ timeShift: "1d" }, "03-30T09:30", "03-30T10:30"],
    [{ timeFrom: "now/M", timeShift: "1M/M" }, "02-01T00:00", "03-01T00:00"],
    [{ timeFrom: "now/fy" }, "03-31T09:30", "03-31T10:30", ["relative time now/fy"]],
  ];
  for (const [options, from, to, named = []] of cases) {
    const unsupported: string[] = [];
    const period = periodOf({ type: "stat", ...options }, { start: end - 3600, end }, NONE, unsupported);
    assert.deepEqual([period, unsupported], [{ start: local("2026-" + from), end: local("2026-" + to) }, named]);
  }
});

test("the windows of a panel with few points add up to its range", () => {
  const ask = (maxDataPoints: number | undefined, target: Json) => {
    const panel = { type: "stat", datasource: { type: "loki" }, maxDataPoints, targets: [target] };
    const [{ target: asked, start, end, step }] = queriesOf(panel, 6, { start: 0, end: 2400 }, NONE, []);
    return `${(end - start) / step + 1} of ${asked.expr}`;
  };
  assert.equal(ask(1, { expr: "[$__interval]", instant: true }), "1 of [40m]");
  assert.equal(ask(1, { expr: "[$__interval]" }), "1 of [40m]");
  assert.equal(ask(5, { expr: "[$__auto]" }), "5 of [8m]");
  assert.equal(ask(undefined, { expr: "[$__auto]", queryType: "instant" }), "1 of [2400s]");
  assert.equal(ask(undefined, { expr: "[$__auto]", step: "10m" }), "5 of [10m]");
});

/* ---- Layout ---- */

const at = (x: number, y: number, w: number, h: number, more: Json = {}): Panel => ({
  type: "stat",
  gridPos: { x, y, w, h },
  ...more,
});
const positions = (dashboard: Omit<Dashboard, "title">, scope = NONE) =>
  sectionsOf({ title: "", ...dashboard }, scope).map((section) => [
    section.title,
    ...section.panels.map(({ position }) => Object.values(position).join(" ")),
  ]);

test("panels move up, and those of old dashboards follow each other", () => {
  assert.deepEqual(
    positions({
      panels: [
        at(0, 30, 24, 4),
        at(12, 5, 12, 3),
        at(0, 5, 12, 6),
        at(0, 40, 24, 1, { type: "row", title: "R" }),
        at(20, 41, 99, -1),
      ],
    }),
    [
      [null, "0 0 12 6", "12 0 12 3", "0 6 24 4"],
      ["R", "0 0 24 2"],
    ],
  );
  assert.deepEqual(positions({ panels: [{ type: "graph" }, { type: "graph" }, { type: "graph" }] }), [
    [null, "0 0 12 9", "12 0 12 9", "0 9 12 9"],
  ]);
  assert.deepEqual(
    positions({
      rows: [
        {
          title: "Old",
          showTitle: true,
          height: "150px",
          panels: [
            { type: "graph", span: 4 },
            { type: "graph", span: 8 },
          ],
        },
      ],
    }),
    [["Old", "0 0 8 4", "8 0 16 4"]],
  );
});

test("rows and panels are repeated, within a bound", () => {
  const scope = several("v", ["a", "b", "c"]);
  assert.deepEqual(positions({ panels: [at(0, 0, 6, 4, { repeat: "v", maxPerRow: 2 }), at(0, 4, 24, 2)] }, scope), [
    [null, "0 0 12 4", "12 0 12 4", "0 4 12 4", "0 8 24 2"],
  ]);
  const dashboard = {
    title: "",
    panels: [at(0, 0, 24, 1, { type: "row", repeat: "v" }), at(0, 1, 6, 4, { repeat: "w" })],
  };
  assert.deepEqual(
    sectionsOf(dashboard, scope).map(({ panels }) => interpolate("$v", panels[0]!.scope, "query")),
    ["a", "b", "c"],
  );
  const many = Array.from({ length: 600 }, (_, n) => String(n));
  assert.equal(
    sectionsOf(dashboard, new Map([...several("v", many), ...several("w", many)])).flatMap(({ panels }) => panels)
      .length,
    PANELS_MAX,
  );
});

test("an added panel is in sight, and can be removed", () => {
  const add = (dashboard: Dashboard) => withPanel(dashboard, { type: "timeseries" });
  const three = add(add(add({ title: "" })));
  assert.deepEqual(positions(three), [[null, "0 0 12 8", "12 0 12 8", "0 8 12 8"]]);
  removePanel(three, three.panels![0]);
  assert.deepEqual(positions(three), [[null, "12 0 12 8", "0 0 12 8"]]);
  assert.deepEqual(
    positions(add({ title: "", panels: [at(0, 0, 24, 1, { type: "row", title: "R", collapsed: true })] })),
    [["R"], ["Added", "0 0 12 8"]],
  );
});

/* ---- Resources ---- */

const part = (kind: string, spec: Json, group?: string) => ({ kind, group, spec });

test("the classic model is not converted, also inside a resource", () => {
  const classic = { title: "T", panels: [] };
  assert.equal(classicOf(classic), classic);
  assert.equal(classicOf(part("Dashboard", classic)), classic);
});

test("a V2 dashboard keeps its queries, variables and layout", () => {
  const query = (refId: string, hidden: boolean) =>
    part("PanelQuery", { refId, hidden, query: part("DataQuery", { expr: "[$__interval]" }, "loki") });
  const element = part("Panel", {
    data: part("QueryGroup", {
      queries: [query("A", true), query("B", false)],
      queryOptions: { maxDataPoints: 1 },
      transformations: [part("Transformation", { options: {} }, "merge"), part("limit", { id: "limit" })],
    }),
    vizConfig: part("VizConfig", { fieldConfig: { defaults: { unit: "s" } } }, "stat"),
  });
  const item = (more: Json = {}) => part("Item", { element: { name: "p" }, ...more });
  const grid = part("GridLayout", {
    items: [item({ x: 0, y: 4, width: 6, height: 3 }), item({ x: 0, y: 0, width: 8, height: 4 })],
  });
  const auto = part("AutoGridLayout", { maxColumnCount: 2, items: [item(), item(), item()] });
  const tabs = part("TabsLayout", { tabs: [part("TabsLayoutTab", { title: "Tab", layout: auto, variables: [{}] })] });
  const spec = {
    title: "T",
    elements: { p: element },
    timeSettings: { from: "now-6h" },
    variables: [
      part("QueryVariable", {
        name: "a",
        sort: "numericalDesc",
        query: part("DataQuery", { __legacyStringValue: "q" }, "loki"),
      }),
      part("DatasourceVariable", { name: "b", hide: "hideVariable", pluginId: "loki" }),
      part("TextVariable", { name: "c", query: "text" }),
    ],
    layout: part("RowsLayout", {
      rows: [
        part("RowsLayoutRow", { title: "Hidden", hideHeader: true, layout: grid }),
        part("RowsLayoutRow", { title: "Row", repeat: { value: "v" }, layout: tabs }),
      ],
    }),
  };
  const dashboard = classicOf(part("Dashboard", spec));
  assert.deepEqual(classicOf(spec), dashboard);
  const tab = ["Row / Tab", "0 0 12 9", "12 0 12 9", "0 9 12 9"];
  assert.deepEqual(positions(dashboard, several("v", ["x", "y"])), [[null, "0 0 8 4", "0 4 6 3"], tab, tab]);
  assert.deepEqual(
    dashboard.templating!.list!.map(({ type, query, sort, hide }) => [type, query, sort, hide === 2]),
    [
      ["query", "q", 4, false],
      ["datasource", "loki", 0, true],
      ["textbox", "text", 0, false],
    ],
  );
  const panel = upgraded(dashboard.rows![1].panels![0]);
  assert.deepEqual(
    [
      dashboard.time!.from,
      panel.type,
      panel.fieldConfig!.defaults!.unit,
      panel.transformations!.map(({ id }) => id),
      unsupportedIn(panel),
    ],
    ["now-6h", "stat", "s", ["merge", "limit"], ["variables of a row"]],
  );
  assert.deepEqual(
    queriesOf(panel, 6, { start: 0, end: 3600 }, NONE, []).map(({ target, language }) => [
      target.refId,
      target.expr,
      language,
    ]),
    [["B", "[1h]", "logql"]],
  );
});

/* ---- Content ---- */

const series = (metric: Json, ...values: (number | null)[]): Series => ({
  metric,
  values: values.flatMap((value, n) => (value === null ? [] : [[10 * n, String(value)] as [number, string]])),
});

/** Returns the frames of a panel whose queries, A, B and so on, have these results. */
function show(
  json: Json,
  results: Series[][],
  target: Json = { legendFormat: "{{name}}" },
  unsupported: string[] = [],
) {
  const replies = results.map((found, n) => ({
    series: found,
    exemplars: [],
    warnings: [],
    query: {
      target: { refId: "ABC"[n], expr: "x", ...target },
      language: "promql" as const,
      instant: false,
      start: 0,
      end: 20,
      step: 10,
    },
  }));
  return contentOf(replies, upgraded(json as Panel), NONE, false, unsupported);
}

function table(
  transformations: Json[],
  results: Series[][],
  target: Json = { format: "table" },
  unsupported: string[] = [],
): string[] {
  const [frame] = show({ type: "table", transformations }, results, target, unsupported);
  return frame!.filter((field) => field.type !== "time").map((field) => `${field.title}: ${field.values.join(",")}`);
}

const USED = [series({ pod: "a", kind: "x" }, 1), series({ pod: "b", kind: "x" }, 3)];
const LIMITS = [series({ pod: "b", kind: "x" }, 4), series({ pod: "c", kind: "y" }, 5)];

test("tables are joined and organized", () => {
  const organize = {
    excludeByName: { "kind 2": true },
    indexByName: { "Value #B": 0, pod: 1 },
    renameByName: { "Value #B": "Limit", "kind 1": "Kind" },
  };
  assert.deepEqual(
    table(
      [
        { id: "joinByField", options: { byField: "pod" } },
        { id: "organize", options: organize },
      ],
      [USED, LIMITS, []],
    ),
    ["Limit: ,4,5", "pod: a,b,c", "Kind: x,x,", "Value #A: 1,3,"],
  );
  assert.deepEqual(
    table([{ id: "joinByField", options: { byField: "pod", mode: "inner" } }], [USED, LIMITS])[0],
    "pod: b",
  );
  const unsupported: string[] = [];
  table([{ id: "joinByField", options: { byField: "kind" } }], [USED, LIMITS], undefined, unsupported);
  assert.deepEqual(unsupported, ["transformation joinByField with repeated keys"]);
  assert.deepEqual(table([], [USED, LIMITS]), ["kind: x,x,y", "pod: a,b,c", "Value #A: 1,3,", "Value #B: ,4,5"]);
});

test("tables are grouped, calculated, filtered and sorted", () => {
  const sum = { operation: "aggregate", aggregations: ["sum"] };
  assert.deepEqual(
    table(
      [
        { id: "groupBy", options: { fields: { kind: { operation: "groupby" }, "Value #A": sum, "Value #B": sum } } },
        { id: "merge" },
        {
          id: "calculateField",
          options: { mode: "binary", alias: "Half", binary: { left: "Value #B (sum)", operator: "/", right: "2" } },
        },
        { id: "filterFieldsByName", options: { exclude: { pattern: ".*#B.*" } } },
        { id: "renameByRegex", options: { regex: "Value #(.).*", renamePattern: "$1" } },
        { id: "sortBy", options: { sort: [{ field: "Half", desc: true }] } },
      ],
      [USED, LIMITS],
    ),
    ["kind: y,x", "A: ,4", "Half: 2.5,2"],
  );
  const filters = [{ fieldName: "Value", config: { id: "greater", options: { value: 2 } } }];
  assert.deepEqual(table([{ id: "filterByValue", options: { filters, type: "exclude" } }], [USED]), [
    "kind: x",
    "pod: a",
    "Value: 1",
  ]);
});

test("series become tables", () => {
  const results = [[series({ name: "a" }, 1, 5, null), series({ name: "b" }, 2)]];
  const legend = { legendFormat: "{{name}}" };
  assert.deepEqual(table([{ id: "reduce", options: { reducers: ["mean", "lastNotNull"] } }], results, legend), [
    "Field: a,b",
    "Mean: 3,2",
    "Last *: 5,2",
  ]);
  assert.deepEqual(table([{ id: "seriesToRows" }, { id: "limit", options: { limitField: 2 } }], results, legend), [
    "Metric: a,a",
    "Value: 5,1",
  ]);
  assert.deepEqual(table([{ id: "labelsToFields" }, { id: "limit", options: { limitField: 1 } }], results, legend), [
    "Value: 1,2",
    "name: a,b",
  ]);
});

test("what is not supported is named and skipped", () => {
  const unsupported: string[] = [];
  assert.equal(
    table([{ id: "constructor" }, { id: "calculateField", options: { mode: "index" } }], [USED], undefined, unsupported)
      .length,
    3,
  );
  assert.deepEqual(unsupported, ["transformation constructor", "transformation calculateField with index"]);
  const overrides = [{ matcher: { id: "byTypes" }, properties: [{ id: "unit" }, { id: "custom.insertNulls" }] }];
  assert.deepEqual(
    unsupportedIn({ type: "stat", fieldConfig: { overrides }, options: { reduceOptions: { calcs: ["variance"] } } }),
    ["override byTypes", "override of custom.insertNulls", "calculation variance"],
  );
});

function readings(json: Json, ...values: number[]) {
  const frames = show(json, [values.map((value, n) => series({ name: `s${n}` }, 7, value))]);
  return readingsOf(frames, upgraded(json as Panel)).map(({ field, name, value }) => [
    name,
    textOf(field, value),
    colourOfValue(field, value),
  ]);
}

test("values have units, thresholds, mappings and overrides", () => {
  const defaults = {
    unit: "bytes",
    max: 4096,
    thresholds: { mode: "percentage", steps: [{ color: "green" }, { color: "red", value: 50 }] },
    mappings: [
      { type: "value", options: { 0: { text: "Off", color: "#00f" } } },
      { type: "range", options: { from: 1e6, result: { text: "Huge" } } },
    ],
  };
  const overrides = [
    {
      matcher: { id: "byRegexp", options: "/4$/" },
      properties: [
        { id: "unit", value: "s" },
        { id: "displayName", value: "<${__field.labels.name}>" },
      ],
    },
  ];
  const [green, red] = [cssColour("green"), cssColour("red")];
  assert.deepEqual(readings({ type: "stat", fieldConfig: { defaults, overrides } }, 2047, 2048, 0, 2e6, 90), [
    ["s0", "2 KiB", green],
    ["s1", "2 KiB", red],
    ["s2", "Off", "rgb(0 0 255)"],
    ["s3", "Huge", red],
    ["<s4>", "1.5 min", green],
  ]);
  const old = {
    type: "singlestat",
    format: "percent",
    valueName: "avg",
    postfix: " used",
    thresholds: "50,80",
    colors: ["green", "orange", "red"],
  };
  assert.deepEqual(readings(old, 113), [["s0", "60% used", cssColour("orange")]]);
  assert.equal(cssColour("url(x)"), undefined);
});

test("units", () => {
  const cases: [number, string, string][] = [
    [1536, "bytes", "1.5 KiB"],
    [2, "gbytes", "2 GiB"],
    [1e6, "bps", "1 Mb/s"],
    [1000, "short", "1k"],
    [123456.7, "none", "123457"],
    [0.1234, "percentunit", "12.3%"],
    [0.00025, "s", "250 µs"],
    [7200000, "ms", "2 hours"],
    [0, "ms", "0 ms"],
    [-2500, "reqps", "-2.5k req/s"],
    [0.5, "bytes", "0.5 B"],
    [0.002, "watt", "2 mW"],
    [1, "bool_yes_no", "Yes"],
    [3, "pods", "3 pods"],
    [3, "suffix: x", "3 x"],
    [1500, "currencyUSD", "$1.5k"],
    [NaN, "s", "NaN"],
    [1, "toString", "1 toString"],
  ];
  for (const [value, unit, text] of cases) assert.equal(unitText(value, unit), text);
  assert.equal(unitText(1024, "bytes", 2), "1.00 KiB");
});

test("series are stacked by group and side of the axis", () => {
  const results = [
    [
      series({ name: "a" }, 1, null, null),
      series({ name: "out" }, 2, 2),
      series({ name: "b" }, 3, 3),
      series({ name: "limit" }, 9, 9),
    ],
  ];
  const seriesOverrides = [
    { alias: "/^out/", transform: "negative-Y" },
    { alias: "limit", stack: false, yaxis: 2 },
  ];
  const drawn = (more: Json) =>
    tracesOf(
      timeSeriesOf(
        show({ type: "graph", stack: true, seriesOverrides, yaxes: [{}, { format: "s" }], ...more }, results),
      ),
    ).traces;
  assert.deepEqual(
    drawn({}).map((trace) => [trace.drawn, trace.below, trace.scale]),
    [
      [[1, 0, null], -1, "left short"],
      [[-2, -2, null], -1, "left short"],
      [[4, 3, null], 0, "left short"],
      [[9, 9, null], -1, "right s"],
    ],
  );
  assert.deepEqual(drawn({ percentage: true })[0]!.drawn, [0.25, 0, null]);
});

test("links lead to the web or to dashboards, and nowhere else", () => {
  const scope = extended(NONE, { pod: "a&b", site: "https://example.org/x", script: "javascript:alert(1)" });
  assert.equal(
    linkHref("/d/abc/slug?orgId=1&var-pod=$pod&from=0&${__url_time_range}", scope),
    "#dashboards?uid=abc&var-pod=a%26b&range=1h",
  );
  assert.equal(linkHref("${site}?q=$pod", scope), "https://example.org/x?q=a%26b");
  for (const url of [
    "javascript:alert(1)",
    " JavaScript:1",
    "data:text/html,x",
    "$script",
    "${script:raw}",
    "//other.example",
    "/api/v1/admin/compact",
    undefined,
  ])
    assert.equal(linkHref(url, scope), null);
});

test("the minor ticks of a logarithmic axis have no labels", () => {
  assert.deepEqual(
    tickTexts([1, null, null, 10], (value) => unitText(value, "short", null)),
    ["1", "", "", "10"],
  );
});

test("an instant query of LogQL is a table with a row for each series", () => {
  const query = {
    target: { refId: "A", expr: "x" },
    language: "logql",
    instant: true,
    start: 0,
    end: 0,
    step: 1,
  } as const;
  const [frame] = contentOf([{ query, series: USED, exemplars: [], warnings: [] }], { type: "table" }, NONE, false, []);
  assert.deepEqual(
    frame.slice(1).map(({ title, values }) => `${title}: ${values}`),
    ["kind: x,x", "pod: a,b", "Value #A: 1,3"],
  );
});

test("the format heatmap gives the count of each bucket of each histogram", () => {
  const buckets = [
    series({ job: "a", le: "+Inf" }, 10),
    series({ job: "a", le: "10" }, 9),
    series({ job: "a", le: "5" }, 7),
    series({ job: "b", le: "7" }, 4),
    series({ job: "c" }, 3),
  ];
  const frames = show({ type: "bargauge" }, [buckets], { format: "heatmap", legendFormat: "{{job}}{{le}}" });
  assert.deepEqual(
    readingsOf(frames, { type: "bargauge" }).map(({ name, value }) => `${name} ${value}`),
    ["a5 7", "b7 4", "a10 2", "a+Inf 1", "c 3"],
  );
});

test("options that would change the numbers are named", () => {
  const panel: Panel = {
    type: "stat",
    datasource: { type: "datasource", uid: "-- Dashboard --" },
    targets: [{ refId: "A" }],
    transformations: [{ id: "limit", filter: { id: "byRefId", options: "B" } }],
    timeCompare: "1d",
  };
  const unsupported = unsupportedIn(panel);
  queriesOf(panel, 6, { start: 0, end: 60 }, NONE, unsupported);
  assert.deepEqual(unsupported, [
    "the filter of transformation limit",
    "time comparison",
    "data source -- Dashboard --",
  ]);
});

test("ad hoc filters reach each selector, and nothing else", () => {
  const filtered = (expr: string, isLogQL = false) =>
    withFilters(expr, [parseFilter("k|=~|a|b")], isLogQL, []).replaceAll('k=~"a|b"', "F");
  assert.equal(
    filtered('sum by (x) (rate(a[5m] offset 1h)) / on (x) b{c="}",} + {d="e"} * time()'),
    'sum by (x) (rate(a{F}[5m] offset 1h)) / on (x) b{c="}",F} + {d="e", F} * time()',
  );
  assert.equal(filtered('{a="b"} | line_format `{{.c}}`', true), '{a="b", F} | line_format `{{.c}}`');
});

test("ad hoc filters of other data sources change no query", () => {
  const scope = new Map(
    ["prometheus", "loki", "elasticsearch"].map((type) => [
      type,
      { values: [`${type}|=|1`], text: "", adhoc: { name: type, type: "adhoc", datasource: { type } } },
    ]),
  );
  const [query] = queriesOf({ type: "stat", targets: [{ expr: "up" }] }, 6, { start: 0, end: 60 }, scope, []);
  assert.equal(query.target.expr, 'up{prometheus="1"}');
});

/* ---- Edits ---- */

test("a panel that moves down stays in its row", () => {
  const dashboard = {
    title: "",
    panels: [at(0, 0, 6, 2), at(6, 0, 6, 2), at(0, 2, 24, 1, { type: "row", title: "R" }), at(0, 3, 6, 2)],
  };
  const sections = sectionsOf(dashboard, NONE);
  sections[0].panels[0].position.h = 9;
  Object.assign(sections[0].panels[1].position, { x: 0, y: 9 });
  storePositions(dashboard, sections);
  assert.deepEqual(positions(dashboard), [
    [null, "0 0 6 9", "0 9 6 2"],
    ["R", "0 0 6 2"],
  ]);
});

test("an edit of a V2 resource changes nothing else", () => {
  const resource = (title: string, type: string, expr: string, unit: string, width: number) => ({
    metadata: { name: "n" },
    spec: {
      title: "T",
      elements: {
        p: part("Panel", {
          title,
          future: 1,
          data: part("QueryGroup", {
            queries: [part("PanelQuery", { refId: "A", query: part("DataQuery", { expr, future: 2 }, "prometheus") })],
          }),
          vizConfig: part("VizConfig", { fieldConfig: { defaults: { unit, future: 3 } } }, type),
        }),
      },
      layout: part("GridLayout", {
        items: [part("GridLayoutItem", { element: { name: "p" }, x: 0, y: 0, width, height: 4 })],
      }),
    },
  });
  const json = resource("Old", "stat", "a", "s", 6);
  const sections = sectionsOf(classicOf(json), NONE);
  const [{ panel, position }] = sections[0].panels;
  position.w = 9;
  storePositions(classicOf(json), sections);
  editPanel(panel, { title: "New", type: "gauge", unit: "ms", queries: [{ from: 0, expr: "b" }] });
  assert.deepEqual(json, resource("New", "gauge", "b", "ms", 9));
  removePanel(json, panel);
  assert.deepEqual([json.spec.elements, json.spec.layout.spec.items], [{}, []]);
});

test("the unit of an old graph can be changed", () => {
  const panel = { type: "graph", yaxes: [{ format: "s", max: 5 }] };
  editPanel(panel, { unit: "ms" });
  const { unit, max } = upgraded(panel).fieldConfig!.defaults!;
  assert.deepEqual([unit, max], ["ms", 5]);
});

test("an edit keeps the overrides of an old table", () => {
  const override = { matcher: { id: "byName", options: "a" }, properties: [] };
  const table = { type: "table", styles: [], fieldConfig: { overrides: [override] } };
  editPanel(table, { unit: "s" });
  assert.deepEqual(table.fieldConfig.overrides, [override]);
});

test("an edit stores no type that Grafana lacks", () => {
  const graph = { type: "graph", xaxis: { mode: "series" } };
  assert.throws(() => editPanel(graph, { unit: "s" }), /another type/);
  editPanel(graph, { title: "T" });
  assert.equal(graph.type, "graph");
});

test("thresholds are stored in ascending order", () => {
  const panel: Panel = { type: "stat" };
  editPanel(panel, { steps: [null, 90, -5].map((value) => ({ value })) });
  assert.deepEqual(
    panel.fieldConfig!.defaults!.thresholds!.steps!.map(({ value }) => value),
    [null, -5, 90],
  );
});
