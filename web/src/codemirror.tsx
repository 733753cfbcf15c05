/* What the editors of all query languages share. */
import { autocompletion, closeCompletion, type CompletionSource } from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap, insertNewline } from "@codemirror/commands";
import { bracketMatching, forceParsing, HighlightStyle, syntaxHighlighting, syntaxTree } from "@codemirror/language";
import { forceLinting, linter, lintKeymap, type Diagnostic } from "@codemirror/lint";
import { EditorState, Prec, StateEffect, type Extension } from "@codemirror/state";
import { EditorView, keymap, placeholder } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import type { EditorProps } from "./field";

/* The colours are variables of the page, so the editor follows its theme. */
const look = EditorView.theme({
  "&": { color: "var(--text)", fontSize: "1rem" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { fontFamily: "var(--mono)", lineHeight: "1.5", maxHeight: "16rem" },
  ".cm-content": { padding: ".45rem 0", caretColor: "var(--text)" },
  ".cm-line": { padding: "0 .6rem" },
  ".cm-cursor": { borderLeftColor: "var(--text)" },
  ".cm-placeholder": { color: "var(--quiet)" },
  "&.cm-focused > .cm-scroller > .cm-selectionLayer .cm-selectionBackground, ::selection": {
    background: "var(--selected)",
  },
  "&.cm-focused .cm-matchingBracket": { background: "var(--selected)" },
  ".cm-tooltip": {
    background: "var(--ground)",
    color: "var(--text)",
    border: "1px solid var(--line)",
    borderRadius: "6px",
    boxShadow: "0 6px 20px rgb(0 0 0 / .25)",
  },
  ".cm-tooltip.cm-tooltip-autocomplete > ul": {
    fontFamily: "var(--mono)",
    maxHeight: "18rem",
    maxWidth: "min(44rem, 92vw)",
  },
  ".cm-tooltip.cm-tooltip-autocomplete > ul > li": { padding: ".25rem .6rem" },
  ".cm-tooltip-autocomplete ul li[aria-selected]": { background: "var(--accent)", color: "var(--accent-text)" },
  ".cm-completionMatchedText": { textDecoration: "none", fontWeight: "700" },
  ".cm-completionDetail": { fontStyle: "normal", opacity: ".8", marginLeft: "1rem" },
  ".cm-completionInfo": { padding: ".5rem .7rem", maxWidth: "24rem" },
  ".cm-completionIcon": { display: "none" },
  ".cm-diagnostic": { padding: ".3rem .6rem" },
  ".cm-diagnostic-error": { borderLeftColor: "var(--bad)" },
  ".cm-lintRange-error": { backgroundImage: "none", textDecoration: "underline wavy var(--bad)" },
  ".cm-lintPoint-error:after": { borderBottomColor: "var(--bad)" },
});
const colours = HighlightStyle.define([
  {
    tag: [tags.keyword, tags.function(tags.variableName), tags.operatorKeyword, tags.modifier],
    color: "var(--syntax-call)",
  },
  { tag: tags.labelName, color: "var(--syntax-label)" },
  { tag: tags.string, color: "var(--syntax-text)" },
  { tag: tags.number, color: "var(--syntax-number)" },
  { tag: tags.comment, color: "var(--quiet)", fontStyle: "italic" },
  { tag: tags.invalid, color: "var(--bad)" },
]);

const PARSE_MS = 1000;

/* The server has answered, perhaps with an error. */
const answered = StateEffect.define<null>();

/** Marks the server's error beside those that the language support finds. One at the end of the text marks the last character. */
function problemsOf({ problem }: EditorProps, length: number): Diagnostic[] {
  if (!problem || length === 0) return [];
  const from = Math.min(problem.at, length - 1);
  return [{ from, to: from + 1, severity: "error", message: problem.text }];
}

/** Asks the language for suggestions. The list does not open by itself where a query may be complete. */
const suggestions: CompletionSource = async (context) => {
  if (!context.explicit && context.matchBefore(/[\s)\]}]/)) return null;
  const [source] = context.state.languageDataAt<CompletionSource>("autocomplete", context.pos);
  const found = await source?.(context);
  /* Behind a bracket, the support for PromQL can name a range that does not contain the caret, which cannot be replaced. */
  return found && found.from <= context.pos && context.pos <= (found.to ?? context.pos) ? found : null;
};

/** Only the user changes the text: the editor closes no brackets or quotes, and chooses no suggestion. */
function extensions(props: () => EditorProps, language: Extension) {
  const run = (view: EditorView) => {
    closeCompletion(view);
    props().onRun();
    return true;
  };
  return [
    /* The keys of the list of completions go first: their precedence is the highest. */
    Prec.high(
      keymap.of([
        { key: "Enter", run, shift: insertNewline },
        { key: "Mod-Enter", run },
        /* Tab leaves the field, as everywhere else on the page. */
      ]),
    ),
    keymap.of([...defaultKeymap, ...historyKeymap, ...lintKeymap]),
    history(),
    bracketMatching(),
    autocompletion({ override: [suggestions], selectOnOpen: false, interactionDelay: 0 }),
    language,
    linter((view) => problemsOf(props(), view.state.doc.length), {
      /* On a busy machine the text is parsed in pieces, and the end of a piece looks like a mistake until the next one is parsed. */
      needsRefresh: (update) =>
        syntaxTree(update.startState) !== syntaxTree(update.state) ||
        update.transactions.some((one) => one.effects.some((effect) => effect.is(answered))),
    }),
    look,
    syntaxHighlighting(colours),
    placeholder(props().hint),
    EditorView.lineWrapping,
    EditorView.contentAttributes.of({ "aria-label": props().label, tabindex: "0" }),
    EditorView.updateListener.of(({ docChanged, state, view }) => {
      if (!docChanged) return;
      props().onChange(state.doc.toString());
      forceParsing(
        view,
        state.doc.length,
        PARSE_MS,
      ); /* Completion asks only once, and finds nothing in a text that is partly parsed. */
    }),
  ];
}

/** Returns a component that edits one expression. CodeMirror adds styles to its document, which the Content-Security-Policy forbids, so it gets a shadow root:
 * there it uses constructed style sheets. */
export const editorFor = (language: () => Extension) =>
  function Editor(props: EditorProps) {
    const host = useRef<HTMLDivElement>(null);
    const view = useRef<EditorView | undefined>(undefined);
    const latest = useRef(props);
    latest.current = props;

    /* Immediately after rendering, because the plain field is gone, and what the user types until there is another one would be lost. */
    useLayoutEffect(() => {
      const root = host.current!.shadowRoot ?? host.current!.attachShadow({ mode: "open", delegatesFocus: true });
      const { value, caret } = latest.current;
      const state = EditorState.create({
        doc: value,
        selection: caret.current ?? undefined,
        extensions: extensions(() => latest.current, language()),
      });
      const made = new EditorView({ state, parent: root, root });
      view.current = made;
      forceParsing(
        made,
        state.doc.length,
        PARSE_MS,
      ); /* Else the end of the first piece would be marked as a mistake for a moment. */
      if (caret.current) made.focus();
      return () => made.destroy();
    }, []);

    /* Immediately after rendering, because by the time of an ordinary effect the user may have typed more, which would be undone. */
    useLayoutEffect(() => {
      const text = view.current?.state.doc.toString();
      if (view.current && text !== props.value)
        view.current.dispatch({ changes: { from: 0, to: text!.length, insert: props.value } });
    }, [props.value]);

    useEffect(() => {
      view.current!.dispatch({ effects: answered.of(null) });
      forceLinting(view.current!);
    }, [props.problem]);

    return <div class="editor" ref={host} />;
  };
