/* Converts the panels of Grafana before version 7 (graph, singlestat, and the old table, heatmap and text) to the present ones. */
import { lookUp, numberOf, type FieldConfig, type Json, type Override, type Panel } from "./model";

const CALCULATIONS: Record<string, string> = {
  min: "min",
  max: "max",
  avg: "mean",
  current: "lastNotNull",
  total: "sum",
};

/** Returns an override of the series with a name or a /pattern/. Properties without a value are left out. */
function override(name: string, properties: Json): Override {
  return {
    matcher: { id: /^\/.*\/\w*$/.test(name) ? "byRegexp" : "byName", options: name },
    properties: Object.entries(properties)
      .filter(([, value]) => value !== undefined)
      .map(([id, value]) => ({ id, value })),
  };
}

const fixed = (colour?: string) => (colour ? { mode: "fixed", fixedColor: colour } : undefined);

/** Converts thresholds such as "80,90", which have one colour more than limits. */
function thresholdsOf(limits: string | string[] | undefined, colours: string[] = []): FieldConfig["thresholds"] {
  const values = String(limits ?? "")
    .split(",")
    .flatMap((text) => numberOf(text) ?? []);
  return { steps: [null, ...values].map((value, n) => ({ value, color: colours[n] })) };
}

function mappingsOf({ valueMaps = [], rangeMaps = [] }: Json): Json[] {
  return [
    ...valueMaps.map(({ value, text }: Json) =>
      value === "null"
        ? { type: "special", options: { match: "null", result: { text } } }
        : { type: "value", options: { [value]: { text } } },
    ),
    ...rangeMaps
      .filter(({ from }: Json) => from !== "null")
      .map(({ from, to, text }: Json) => ({
        type: "range",
        options: { from: numberOf(from), to: numberOf(to), result: { text } },
      })),
  ];
}

function seriesOverride(old: Json, right: Json): Override {
  const onRight = old.yaxis === 2;
  return override(String(old.alias ?? ""), {
    color: fixed(old.color),
    unit: onRight ? right.format : undefined,
    min: onRight ? (numberOf(right.min) ?? null) : undefined,
    max: onRight ? (numberOf(right.max) ?? null) : undefined,
    "custom.axisPlacement": onRight ? "right" : undefined,
    "custom.axisLabel": onRight ? (right.label ?? "") : undefined,
    "custom.transform": old.transform,
    "custom.fillOpacity": old.fill === undefined ? undefined : old.fill * 10,
    "custom.lineWidth": old.lines === false ? 0 : old.linewidth,
    "custom.drawStyle": old.bars ? "bars" : undefined,
    "custom.lineStyle": old.dashes ? { fill: "dash" } : undefined,
    "custom.stacking":
      old.stack === undefined
        ? undefined
        : { mode: old.stack ? "normal" : "none", group: old.stack === true ? "A" : old.stack },
    "custom.hideFrom": old.legend === false ? { legend: true } : undefined,
  });
}

function fromGraph(old: Json): Partial<Panel> {
  const [left = {}, right = {}] = old.yaxes ?? [];
  const legend = old.legend ?? {};
  const limits: Json[] = Array.isArray(old.thresholds) ? old.thresholds : [];
  const steps = limits.map(({ value, colorMode }) => ({
    value,
    color: colorMode === "ok" ? "green" : colorMode === "warning" ? "orange" : "red",
  }));
  const custom = {
    drawStyle: old.bars ? "bars" : old.lines === false && old.points ? "points" : "line",
    fillOpacity: old.bars ? 80 : (old.fill ?? 1) * 10,
    lineWidth: old.linewidth,
    lineInterpolation: old.steppedLine ? "stepAfter" : "linear",
    spanNulls: old.nullPointMode === "connected",
    stacking: { mode: !old.stack ? "none" : old.percentage ? "percent" : "normal", group: "A" },
    axisLabel: left.label,
    scaleDistribution: { type: left.logBase > 1 ? "log" : "linear" },
    thresholdsStyle: { mode: "line" },
  };
  return {
    type: (old.xaxis?.mode ?? "time") === "time" ? "timeseries" : `graph by ${old.xaxis.mode}`,
    fieldConfig: {
      defaults: {
        unit: left.format ?? "short",
        decimals: old.decimals,
        min: numberOf(left.min),
        max: numberOf(left.max),
        custom,
        thresholds: { steps: [{ value: null }, ...steps] },
      },
      overrides: [
        ...Object.entries<string>(old.aliasColors ?? {}).map(([name, colour]) =>
          override(name, { color: fixed(colour) }),
        ),
        ...(old.seriesOverrides ?? []).map((one: Json) => seriesOverride(one, right)),
        ...(old.fieldConfig?.overrides ?? []),
      ],
    },
    options: {
      legend: {
        showLegend: legend.show !== false,
        displayMode: legend.alignAsTable ? "table" : "list",
        placement: legend.rightSide ? "right" : "bottom",
        calcs: legend.values
          ? Object.keys(CALCULATIONS)
              .filter((name) => legend[name])
              .map((name) => CALCULATIONS[name])
          : [],
      },
      tooltip: { mode: old.tooltip?.shared === false ? "single" : "multi" },
    },
  };
}

function fromSingleStat(old: Json): Partial<Panel> {
  const gauge = old.gauge?.show ? old.gauge : undefined;
  const valueName = old.valueName ?? "current";
  return {
    type: gauge ? "gauge" : "stat",
    fieldConfig: {
      defaults: {
        unit: old.format ?? "short",
        decimals: old.decimals,
        min: gauge?.minValue,
        max: gauge?.maxValue,
        noValue: old.nullText ?? undefined,
        thresholds: thresholdsOf(old.thresholds, old.colors),
        mappings: mappingsOf(old),
        custom: { prefix: old.prefix, suffix: old.postfix },
      },
    },
    options: {
      reduceOptions: {
        calcs: [lookUp(CALCULATIONS, valueName) ?? (valueName === "name" ? "lastNotNull" : valueName)],
        fields: old.tableColumn,
      },
      textMode: valueName === "name" ? "name" : "auto",
      colorMode: old.colorBackground ? "background" : old.colorValue ? "value" : "none",
      graphMode: old.sparkline?.show ? "area" : "none",
    },
  };
}

function styleOverride(style: Json): Override {
  return override(String(style.pattern ?? ""), {
    displayName: style.alias || undefined,
    unit: style.type === "number" ? style.unit : undefined,
    decimals: style.decimals,
    mappings: mappingsOf(style),
    thresholds: thresholdsOf(style.thresholds, style.colors),
    links: style.link ? [{ title: style.linkTooltip, url: style.linkUrl }] : undefined,
    "custom.hidden": style.type === "hidden",
    "custom.cellOptions": {
      type: style.colorMode === "value" ? "color-text" : style.colorMode ? "color-background" : "auto",
    },
  });
}

function fromTable(old: Json): Partial<Panel> {
  const reducers = (old.columns ?? []).map(({ value }: Json) => lookUp(CALCULATIONS, value) ?? value);
  const first =
    old.transform === "timeseries_to_rows"
      ? [{ id: "seriesToRows" }]
      : old.transform === "timeseries_aggregations"
        ? [{ id: "reduce", options: { reducers } }]
        : [];
  return {
    type: "table",
    transformations: [...first, ...(old.transformations ?? [])],
    /* The first style that matches a column counts, but the last override. */
    fieldConfig: {
      overrides: [...(old.styles ?? []).map(styleOverride).reverse(), ...(old.fieldConfig?.overrides ?? [])],
    },
  };
}

/** Returns a panel in the present schema. */
export function upgraded(panel: Panel): Panel {
  const old: Json = panel;
  switch (panel.type) {
    case "graph":
      return { ...panel, ...fromGraph(old) };
    case "singlestat":
    case "grafana-singlestat-panel":
      return { ...panel, ...fromSingleStat(old) };
    case "table":
    case "table-old":
      return old.styles ? { ...panel, ...fromTable(old) } : { ...panel, type: "table" };
    case "heatmap":
      return { ...panel, options: { yAxis: { unit: old.yAxis?.format }, ...panel.options } };
    case "text":
      return { ...panel, options: { mode: old.mode, content: old.content, ...panel.options } };
    default:
      return panel;
  }
}
