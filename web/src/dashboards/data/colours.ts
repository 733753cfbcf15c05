/* The colours that dashboards name. Only colours that have been parsed here get into a style. */
import { clamp, lookUp } from "./model";

type Rgb = number[];

const WHITE = [255, 255, 255],
  BLACK = [0, 0, 0];
const NAMED: Record<string, Rgb> = {
  green: [66, 168, 95],
  yellow: [236, 195, 38],
  orange: [243, 138, 36],
  red: [226, 62, 72],
  blue: [62, 132, 230],
  purple: [160, 94, 208],
  gray: [128, 138, 144],
  grey: [128, 138, 144],
  white: WHITE,
  black: BLACK,
};
/** How much lighter a shade is than its colour. */
const SHADES: Record<string, number> = { "super-light": 0.55, light: 0.28, "semi-dark": -0.12, dark: -0.25 };
/** The parts of the names of continuous schemes, such as "continuous-GrYlRd". */
const STOPS: Record<string, string> = { Gr: "green", Yl: "yellow", Rd: "red", Bl: "blue", Pu: "purple" };

const mix = (from: Rgb, to: Rgb, share: number): Rgb => from.map((part, n) => part + (to[n]! - part) * share);
const css = (rgb: Rgb) => `rgb(${rgb.map(Math.round).join(" ")})`;

function parse(text: string): Rgb | undefined {
  const [, shade = "", name = ""] = /^(?:(.+)-)?([a-z]+)$/.exec(text) ?? [];
  const named = lookUp(NAMED, name),
    lighter = lookUp(SHADES, shade) ?? 0;
  if (named) return mix(named, lighter > 0 ? WHITE : BLACK, Math.abs(lighter));
  if (/^#[\da-f]{3}$/i.test(text)) return [...text.slice(1)].map((digit) => parseInt(digit + digit, 16));
  if (/^#[\da-f]{6}([\da-f]{2})?$/i.test(text)) return [1, 3, 5].map((at) => parseInt(text.slice(at, at + 2), 16));
  return /^rgba?\(\s*(\d+)[,\s]+(\d+)[,\s]+(\d+)/.exec(text)?.slice(1).map(Number);
}

/** Returns a colour of a dashboard for CSS, without its opacity. "text", "transparent" and what is no colour give undefined. */
export function cssColour(text: string | undefined): string | undefined {
  const rgb = parse(String(text));
  return rgb && css(rgb);
}

/** Returns the colour at a place from 0 to 1 of a continuous scheme. */
export function schemeColour(scheme: string, share: number): string {
  const hue = /-(blue|red|green|purple)s$/.exec(scheme)?.[1];
  const names = hue
    ? [`super-light-${hue}`, `dark-${hue}`]
    : (scheme.match(/Gr|Yl|Rd|Bl|Pu/g) ?? ["Bl", "Gr", "Yl"]).map((stop) => STOPS[stop]!);
  const at = clamp(share || 0, 0, 1) * (names.length - 1);
  return css(mix(parse(names[Math.floor(at)]!)!, parse(names[Math.ceil(at)]!)!, at % 1));
}

/** Source: WCAG 2, "relative luminance". */
function luminance(rgb: Rgb): number {
  const [r, g, b] = rgb.map((part) => (part <= 10 ? part / 3294 : ((part / 255 + 0.055) / 1.055) ** 2.4));
  return 0.2126 * r! + 0.7152 * g! + 0.0722 * b!;
}

/** Makes a colour darker or lighter until it has a contrast to the ground of a panel. The default is enough for text, also on a hovered row. */
export function readable(colour: string, dark: boolean, contrast = 5.2): string {
  let rgb = parse(colour);
  if (!rgb) return colour; /* A colour of the palette, which is made for the theme. */
  const contrastOf = (one: Rgb) => (dark ? (luminance(one) + 0.05) / 0.06 : 1.05 / (luminance(one) + 0.05));
  while (contrastOf(rgb) < contrast) rgb = mix(rgb, dark ? WHITE : BLACK, 0.04);
  return css(rgb);
}

export const translucent = (colour: string, opacity: number): string =>
  colour.replace(")", ` / ${clamp(opacity || 0, 0, 1)})`);
