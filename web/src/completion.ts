/* Highlighting and completion for the languages that have only a grammar. */
import type { CompletionContext } from "@codemirror/autocomplete";
import { LanguageSupport, LRLanguage } from "@codemirror/language";
import { styleTags } from "@lezer/highlight";

/** What may stand at the end of a text. */
export interface Suggestions {
  /** The start of the word, which the user has typed. */
  typed: string;
  words(): Promise<string[]> | string[];
}

type Parser = Parameters<typeof LRLanguage.define>[0]["parser"];

/** `suggest` gets the text before the caret. */
export function languageOf(
  parser: Parser,
  styles: Parameters<typeof styleTags>[0],
  suggest: (before: string) => Suggestions | null,
) {
  const autocomplete = async ({ state, pos }: CompletionContext) => {
    const before = state.sliceDoc(0, pos);
    const found = suggest(before);
    if (!found) return null;
    const words = await Promise.resolve(found.words()).catch(
      () => [],
    ); /* The query itself will show what is wrong with the server. */
    return { from: pos - found.typed.length, options: words.map((label) => ({ label })), validFor: /^[\w:/-]+$/ };
  };
  return new LanguageSupport(
    LRLanguage.define({ parser: parser.configure({ props: [styleTags(styles)] }), languageData: { autocomplete } }),
  );
}
