/* Markdown and HTML from a dashboard. This is the only place where a text from the server becomes elements. */
import DOMPurify from "dompurify";
import { marked } from "marked";
import { useLayoutEffect, useRef } from "preact/hooks";
import { linkAttributes, safeHref } from "./data/links";

/* Nothing here loads a resource, takes input, or can be styled to pose as a part of the application. */
const TAGS =
  "a b blockquote br code dd del div dl dt em h1 h2 h3 h4 h5 h6 hr i li ol p pre s small span strong sub sup table tbody td th thead tr u ul";
const RULES = {
  ALLOWED_TAGS: TAGS.split(" "),
  ALLOWED_ATTR: ["href", "title", "colspan", "rowspan"],
  ALLOW_DATA_ATTR: false,
  ALLOW_ARIA_ATTR: false,
};

function elementsOf(html: string): DocumentFragment {
  const fragment = DOMPurify.sanitize(html, { ...RULES, RETURN_DOM_FRAGMENT: true })!;
  for (const link of fragment.querySelectorAll("a")) {
    const href = link.textContent?.trim() ? safeHref(link.getAttribute("href") ?? "") : null;
    if (href) Object.assign(link, linkAttributes(href));
    else link.removeAttribute("href");
  }
  /* In the outline of the page, they are below the title of their panel. */
  for (const heading of fragment.querySelectorAll("h1, h2, h3, h4, h5, h6")) heading.setAttribute("aria-level", "4");
  return fragment;
}

export default function Markup({ text, mode }: { text: string; mode?: string }) {
  const host = useRef<HTMLDivElement>(null);
  useLayoutEffect(
    () => host.current!.replaceChildren(elementsOf(mode === "html" ? text : marked.parse(text, { async: false }))),
    [text, mode],
  );
  return <div class="dash-markup" ref={host} />;
}
