/* Adding and moving panels in each schema of dashboards, and merging the changes of two editors. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { merged } from "../src/dashboards/data/merge";
import type { Json } from "../src/dashboards/data/model";
import { editableSections, freePlace, placePanel } from "../src/dashboards/data/placing";

const at = (y: number, h = 4) => ({ x: 0, y, w: 8, h });
const grid = (...items: Json[]) => ({ kind: "GridLayout", spec: { items } });
const SCHEMAS: Record<string, Json> = {
  "a collapsed row": {
    title: "T",
    panels: [
      { type: "stat", title: "Old", gridPos: at(0) },
      { type: "row", title: "R", collapsed: true, gridPos: at(4, 1) },
    ],
  },
  "the rows of an old version": {
    title: "T",
    rows: [{ panels: [{ type: "stat", title: "Old", span: 4 }] }, { title: "R", showTitle: true }],
  },
  V2: {
    spec: {
      title: "T",
      elements: { old: { kind: "Panel", spec: { title: "Old" } } },
      layout: {
        kind: "RowsLayout",
        spec: {
          rows: [
            {
              spec: {
                title: "Q",
                layout: grid({ spec: { element: { name: "old" }, x: 0, y: 0, width: 8, height: 4 } }),
              },
            },
            { spec: { title: "R", layout: grid() } },
          ],
        },
      },
    },
  },
};

for (const [name, json] of Object.entries(SCHEMAS)) {
  test(`a panel is added, and another is moved, with ${name}`, () => {
    const panel = { id: 7, type: "stat", title: "New", targets: [{ refId: "A", expr: "up" }] };
    let sections = editableSections(json);
    placePanel(
      json,
      sections,
      { key: "", panel, position: at(0), scope: new Map() },
      sections[0],
      freePlace(sections[0], 8, 4),
    );
    sections = editableSections(json);
    placePanel(json, sections, sections[0].panels[0], sections[1], freePlace(sections[1], 8, 4));
    assert.deepEqual(
      editableSections(JSON.parse(JSON.stringify(json))).map(({ panels }) =>
        panels.map((one) => [one.panel.title, one.panel.targets?.[0].expr, one.position.x]),
      ),
      [[["New", "up", 8]], [["Old", undefined, 0]]],
    );
  });
}

test("a merge never mixes panels that it cannot tell apart, or drops one that the other editor has changed", () => {
  const of = (...panels: Json[]) => ({ title: "T", panels });
  assert.deepEqual(merged(of({ a: 1 }, { a: 2 }), of({ a: 2 }), of({ a: 1, b: 1 }, { a: 2 }), "mine"), {
    json: of({ a: 2 }),
    overlaps: ["panels"],
  });
  const [kept, changed] = [
    { id: 1, title: "A" },
    { id: 1, title: "B" },
  ];
  assert.deepEqual(merged(of(kept), of(), of(changed), "theirs"), { json: of(changed), overlaps: ["“A”"] });
});
