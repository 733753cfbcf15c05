/* Turns a search of lines into LogQL. It finds any text that is pasted from a line. Nothing here uses the document. */
import { escapeRegex } from "../format";
import { ALL_STREAMS, textOrLabels } from "../loki/api";
import { labelName, namesOfLevel } from "../loki/entry";

/** A word or a phrase in quotes, perhaps after the name of a field. The colons of URLs and of names such as std::map begin no value. */
const TERM = /(?:([a-z_][\w.-]*):(?!\/\/|:))?(?:"([^"]+)"|(\S+))/gi;

/** The page hides the colours of terminals, so a text that is copied from it may have some in the stored line. */
export const COLOURS = String.raw`(?:\x1b[^m]*m)*`;

/** Loggers change the colour only beside such punctuation. Allowing it elsewhere would leave the text index nothing to look up. */
const COLOUR_PLACES = /(?<=[\s[\]():=<>|,"])|(?=[\s[\]():=<>|,"])/;

const regexOf = (text: string) => text.split(COLOUR_PLACES).map(escapeRegex).join(COLOURS);

/** Returns the conditions of which one holds if a line has a field with this value. */
function fieldConditions(name: string, value: string): string[] {
  const label = labelName(name);
  const matches = (regex: string) => `=~${JSON.stringify("(?is)" + regex)}`;
  /* A missing label counts as empty, which .* would match. */
  const regex = /^\*+$/.test(value) ? ".+" : value.split("*").map(escapeRegex).join(".*");
  /* A parser renames a field whose name the stream or the metadata have, too. */
  const conditions = [label, `${label}_extracted`].map((one) => one + matches(regex));
  /* The page shows the detected level, which lines have even if they have no such field. */
  if (name === "level" && regex !== ".+")
    conditions.push("detected_level" + matches(namesOfLevel(value.toLowerCase()).join("|") || regex));
  return conditions;
}

/** Returns the query for the lines that have all words, "phrases" and field:value pairs, in any case. A pair may also be plain text, as
 * localhost:5432 is. */
export function queryOf(search: string): string {
  if (!search) return "";
  const texts: string[] = [];
  const fields: string[] = [];
  for (const [whole, name, phrase, word] of search.matchAll(TERM)) {
    if (name) fields.push(textOrLabels(regexOf(whole), fieldConditions(name, phrase ?? word)));
    else texts.push(`|~ ${JSON.stringify("(?i)" + regexOf(phrase ?? word))}`);
  }
  /* A field can be in a line of either format, so one of the parsers always fails. */
  const parsers = fields.length > 0 ? ["| json | logfmt | drop __error__, __error_details__"] : [];
  return [ALL_STREAMS, ...texts, ...parsers, ...fields].join(" ");
}

/** Tells a pasted trace id, which may be only in the structured metadata of its lines, from a text. */
export const isTraceId = (search: string): boolean => /^([0-9a-f]{16}){1,2}$/i.test(search) && /[^0]/.test(search);
