/* The search form. It has no state of its own: it shows the query, and changes it. */
import { useEffect, useState } from "preact/hooks";
import { withWarnings } from "../api";
import { useLoaded } from "../loading";
import { Notes, Stages } from "../parts";
import type { Period } from "../range";
import { attributeNames, attributeValues } from "./api";
import { fieldValue, otherConditions, queryFrom, typedCondition, withField, type FieldName } from "./traceql";

interface FormProps {
  conditions: string[];
  period: Period;
  onChange(query: string): void;
}

/** The suggestions are asked for only when a field is used, because they cost a search. */
function AttributeFields({ conditions, period, onChange }: FormProps) {
  const [used, setUsed] = useState(false);
  const [name, setName] = useState("");
  const [value, setValue] = useState("");
  const ofNames = useLoaded(
    (signal) => withWarnings(async (warn) => (used ? attributeNames(period, signal, warn) : [])),
    [used],
  ).data;
  const names = ofNames?.data ?? [];
  const known = names.includes(name) ? name : "";
  const ofValues = useLoaded(
    (signal) =>
      withWarnings(async (warn) => (known ? attributeValues(known, queryFrom(conditions), period, signal, warn) : [])),
    [known],
  ).data;
  const values = ofValues?.data ?? [];
  const add = (event: Event) => {
    event.preventDefault();
    onChange(
      queryFrom([...conditions, typedCondition(name.trim(), value, values.find((one) => one.value === value)?.type)]),
    );
    setName("");
    setValue("");
  };
  return (
    <form onSubmit={add}>
      <label>
        Attribute
        <input
          list="attribute-names"
          value={name}
          placeholder="http.route"
          onFocus={() => setUsed(true)}
          onInput={(event) => setName(event.currentTarget.value)}
        />
      </label>
      <label>
        Value{" "}
        <input
          list="attribute-values"
          value={value}
          placeholder="any"
          onInput={(event) => setValue(event.currentTarget.value)}
        />
      </label>
      <button disabled={!name.trim()}>Add</button>
      <Notes texts={(known ? ofValues : ofNames)?.warnings} />
      <datalist id="attribute-names">
        {names.map((one) => (
          <option key={one} value={one} />
        ))}
      </datalist>
      <datalist id="attribute-values">
        {values.map((one) => (
          <option key={one.value} value={one.value} />
        ))}
      </datalist>
    </form>
  );
}

function Duration({
  label,
  hint,
  value,
  onChange,
}: {
  label: string;
  hint: string;
  value: string;
  onChange(value: string): void;
}) {
  const [text, setText] = useState(value);
  useEffect(() => setText(value), [value]);
  return (
    <label class="trace-short">
      {label}
      <input
        value={text}
        placeholder={hint}
        onInput={(event) => setText(event.currentTarget.value)}
        onChange={(event) => onChange(event.currentTarget.value)}
      />
    </label>
  );
}

export function Form(props: FormProps) {
  const { conditions, period, onChange } = props;
  const get = (field: FieldName) => fieldValue(conditions, field);
  const set = (field: FieldName, value: string) =>
    onChange(queryFrom(withField(field === "service" ? withField(conditions, "name", "") : conditions, field, value)));
  const service = get("service");
  const valuesOf = (name: string, q: string, signal: AbortSignal) =>
    withWarnings(async (warn) => (await attributeValues(name, q, period, signal, warn)).map((one) => one.value).sort());
  const services = useLoaded((signal) => valuesOf("resource.service.name", "", signal), [period]).data;
  const names = useLoaded(
    (signal) => valuesOf("name", queryFrom(withField([], "service", service)), signal),
    [period, service],
  ).data;
  const select = (label: string, field: FieldName, values: string[] = []) => (
    <label class={field === "status" ? "trace-short" : ""}>
      {label}
      <select value={get(field)} onChange={(event) => set(field, event.currentTarget.value)}>
        {[...new Set(["", ...values, get(field)])].map((value) => (
          <option key={value} value={value}>
            {value || "any"}
          </option>
        ))}
      </select>
    </label>
  );
  const others = otherConditions(conditions).map((text) => ({
    text,
    without: queryFrom(conditions.filter((one) => one !== text)),
  }));
  return (
    <>
      <div class="trace-form">
        {select("Service", "service", services?.data)}
        {select("Operation", "name", names?.data)}
        {select("Status", "status", ["error", "ok", "unset"])}
        <Duration label="Min duration" hint="100ms" value={get("min")} onChange={(value) => set("min", value)} />
        <Duration label="Max duration" hint="2s" value={get("max")} onChange={(value) => set("max", value)} />
        <AttributeFields {...props} />
      </div>
      <Notes
        texts={[
          ...(services?.warnings.map((text) => `Service: ${text}`) ?? []),
          ...(names?.warnings.map((text) => `Operation: ${text}`) ?? []),
        ]}
      />
      <Stages stages={others} onChange={onChange} />
    </>
  );
}
