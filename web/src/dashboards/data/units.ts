/* Numbers in the units of Grafana, which dashboards name by their ids. */
import { spanText, timeText } from "../../format";
import { clamp, lookUp } from "./model";

/** Formats a number that has been scaled to its unit. */
type Digits = (value: number) => string;
type Format = (value: number, digits: Digits) => string;

/** Divides by `base` for each of the names after the first. The values are in the unit with the index `first`. */
const scaled =
  (base: number, names: string[], first = 0): Format =>
  (value, digits) => {
    const size =
      value === 0
        ? first
        : clamp(first + Math.floor(Math.log(Math.abs(value)) / Math.log(base) + 1e-12), 0, names.length - 1);
    return digits(value / base ** (size - first)) + names[size];
  };
const suffixed =
  (suffix: string, factor = 1): Format =>
  (value, digits) =>
    digits(value * factor) + suffix;
const decimal = (unit: string, first = 0) =>
  scaled(
    1000,
    ["", "k", "M", "G", "T", "P", "E"].map((prefix) => ` ${prefix}${unit}`),
    first,
  );
const binary = (unit: string, first = 0) =>
  scaled(
    1024,
    ["", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"].map((prefix) => ` ${prefix}${unit}`),
    first,
  );
const PREFIXES = ["n", "µ", "m", "", "k", "M", "G", "T"];
const physical = (unit: string, first = 0) =>
  scaled(
    1000,
    PREFIXES.map((prefix) => ` ${prefix}${unit}`),
    first + 3,
  );
/** The values are in a unit that may have a prefix itself, such as mW. */
const prefixed = (unit: string) =>
  unit.length > 1 && PREFIXES.includes(unit[0])
    ? physical(unit.slice(1), PREFIXES.indexOf(unit[0]) - 3)
    : physical(unit);
const counted = (unit: string) =>
  scaled(
    1000,
    ["", "k", "M", "G", "T", "P"].map((prefix) => prefix + (unit && " " + unit)),
  );
const either =
  (no: string, yes: string): Format =>
  (value) =>
    value ? yes : no;

const TIMES: [seconds: number, name: string][] = [
  [31536000, "years"],
  [604800, "weeks"],
  [86400, "days"],
  [3600, "hours"],
  [60, "min"],
  [1, "s"],
  [1e-3, "ms"],
  [1e-6, "µs"],
  [1e-9, "ns"],
];

/** `seconds` is the length of the unit that the values are in. */
const time =
  (seconds: number): Format =>
  (value, digits) => {
    const [size, name] =
      TIMES.find(([least]) => Math.abs((value || 1) * seconds) >= least * (1 - 1e-12)) ?? TIMES.at(-1)!;
    return `${digits((value * seconds) / size)} ${name}`;
  };
const span =
  (seconds: number): Format =>
  (value) =>
    (value < 0 ? "-" : "") + spanText(Math.abs(value) * seconds);
/* Exporters report 0 for a time that has not come, or is not known. */
const date: Format = (value) => (value === 0 ? "No date" : timeText(value / 1000));

const table = (make: (text: string) => Format, texts: Record<string, string>) =>
  Object.fromEntries(Object.entries(texts).map(([id, text]) => [id, make(text)]));
const ladder = (make: (unit: string, first: number) => Format, unit: string, ids: string) =>
  Object.fromEntries(ids.split(" ").map((id, n) => [id, make(unit, n)]));

const BINARY_UNITS: Record<string, Format> = {
  ...ladder(binary, "B", "bytes kbytes mbytes gbytes tbytes pbytes"),
  ...ladder(binary, "B/s", "binBps KiBs MiBs GiBs TiBs"),
  ...ladder(binary, "b/s", "binbps Kibits Mibits Gibits"),
  bits: binary("b"),
};

const UNITS: Record<string, Format> = {
  ...BINARY_UNITS,
  ...ladder(decimal, "B", "decbytes deckbytes decmbytes decgbytes dectbytes decpbytes"),
  ...ladder(decimal, "B/s", "Bps KBs MBs GBs TBs"),
  ...ladder(decimal, "b/s", "bps Kbits Mbits Gbits Tbits"),
  ...table(counted, {
    short: "",
    sishort: "",
    pps: "p/s",
    ops: "ops/s",
    reqps: "req/s",
    rps: "rd/s",
    wps: "wr/s",
    iops: "io/s",
    cps: "c/s",
    eps: "evt/s",
    mps: "msg/s",
    recps: "rec/s",
    rowsps: "rows/s",
    opm: "ops/min",
    reqpm: "req/min",
    rpm: "rd/min",
    wpm: "wr/min",
    cpm: "c/min",
  }),
  ...table(physical, {
    hertz: "Hz",
    watt: "W",
    watth: "Wh",
    volt: "V",
    amp: "A",
    joule: "J",
    ohm: "Ω",
    voltamp: "VA",
    lengthm: "m",
  }),
  ...table(suffixed, {
    none: "",
    string: "",
    percent: "%",
    celsius: " °C",
    fahrenheit: " °F",
    kelvin: " K",
    humidity: " %H",
    rotrpm: " rpm",
    dB: " dB",
    dBm: " dBm",
    ppm: " ppm",
  }),
  decbits: decimal("b"),
  kwatt: physical("W", 1),
  kwatth: physical("Wh", 1),
  mwatt: physical("W", -1),
  mvolt: physical("V", -1),
  mamp: physical("A", -1),
  percentunit: suffixed("%", 100),
  ns: time(1e-9),
  µs: time(1e-6),
  ms: time(1e-3),
  s: time(1),
  m: time(60),
  h: time(3600),
  d: time(86400),
  dtdurations: span(1),
  dtdhms: span(1),
  dthms: span(1),
  clocks: span(1),
  dtdurationms: span(1e-3),
  clockms: span(1e-3),
  dateTimeAsIso: date,
  dateTimeAsUS: date,
  dateTimeAsLocal: date,
  dateTimeAsSystem: date,
  dateTimeAsIsoNoDateIfToday: date,
  dateTimeAsUSNoDateIfToday: date,
  dateTimeAsLocalNoDateIfToday: date,
  dateTimeFromNow: (value) =>
    `${spanText(Math.abs(Date.now() - value) / 1000)} ${value > Date.now() ? "ahead" : "ago"}`,
  bool: either("False", "True"),
  bool_yes_no: either("No", "Yes"),
  bool_on_off: either("Off", "On"),
  locale: (value) => value.toLocaleString("en"),
  sci: (value) => value.toExponential(2),
  hex: (value) => Math.round(value).toString(16).toUpperCase(),
  hex0x: (value) => "0x" + Math.round(value).toString(16).toUpperCase(),
};

const CURRENCIES: Record<string, string> = { currencyUSD: "$", currencyEUR: "€", currencyGBP: "£", currencyJPY: "¥" };

/** Returns the format of a unit such as "suffix:x". A text that is no id follows the number, as in Grafana. */
function customFormat(unit: string): Format {
  const [, kind, text = unit] = /^(prefix|suffix|si|count|currency|time):(.*)$/.exec(unit) ?? [];
  const currency = kind === "currency" ? text : lookUp(CURRENCIES, unit);
  if (currency) return (value, digits) => (value < 0 ? "-" : "") + currency + counted("")(Math.abs(value), digits);
  if (kind === "prefix") return (value, digits) => text + digits(value);
  return kind === "time"
    ? date
    : kind === "si"
      ? prefixed(text)
      : kind === "count"
        ? counted(text)
        : suffixed(" " + text.trim());
}

export const isBinaryUnit = (unit = ""): boolean => Object.hasOwn(BINARY_UNITS, unit);

/** Formats a number. Without `decimals` it has three significant digits and `more`, but all digits before the point. */
export function unitText(value: number, unit?: string, decimals?: number | null, more = 0): string {
  if (!Number.isFinite(value)) return Number.isNaN(value) ? "NaN" : value > 0 ? "+Inf" : "-Inf";
  const digits: Digits = (number) => {
    if (typeof decimals === "number") return number.toFixed(clamp(decimals, 0, 15));
    return String(Math.abs(number) >= 10 ** (2 + more) ? Math.round(number) : Number(number.toPrecision(3 + more)));
  };
  return (lookUp(UNITS, unit || "none") ?? customFormat(unit!))(value, digits);
}
