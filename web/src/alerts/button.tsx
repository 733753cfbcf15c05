/* The button beside a query that opens the dialog for a new rule. */
import { useState } from "preact/hooks";
import { useRight } from "../access";
import { later } from "../parts";

const NewRule = later(() => import("./new-rule"));

export function NewRuleButton(props: { query: string; isLogQL?: boolean }) {
  const [open, setOpen] = useState(false);
  if (!useRight("rules")) return null;
  return (
    <>
      <button type="button" onClick={() => setOpen(true)}>
        Create alert
      </button>
      {open && <NewRule {...props} onClose={() => setOpen(false)} />}
    </>
  );
}
