/* Addresses of dashboards, and the links in them. */
import { between, latestRange, pageHref, type Params } from "../../range";
import { interpolate, type Scope } from "./variables";

/** Returns the address of a dashboard in its own time range. */
export const dashboardHref = (uid: string): string => `#dashboards?uid=${encodeURIComponent(uid)}`;

/** Returns the parameters that have the values of variables. */
export const variableParams = (params: URLSearchParams): Params =>
  Object.fromEntries(
    [...params.keys()].filter((name) => name.startsWith("var-")).map((name) => [name, params.getAll(name)]),
  );

/** Returns where a link leads. A path of Grafana's such as /d/UID leads to that dashboard here. Only addresses of the web and of this
 * application are allowed: all others give null, and so cannot run script. */
export function safeHref(url: string): string | null {
  if (/^(https?:\/\/|mailto:|#)/i.test(url)) return url;
  const [, uid, query] = /^\.?\/?d\/([\w-]+)[^?]*(?:\?(.*))?$/s.exec(url) ?? [];
  if (!uid) return null;
  const params = new URLSearchParams(query);
  const [from, to] = [Number(params.get("from")), Number(params.get("to"))];
  return pageHref(
    "dashboards",
    { uid, ...variableParams(params) },
    from > 0 && to > from ? between(from / 1000, to / 1000) : latestRange(),
  );
}

export function linkHref(url: string | undefined, scope: Scope): string | null {
  const variables = [...scope.keys()]
    .filter((name) => !name.startsWith("__"))
    .map((name) => `\${${name}:queryparam}`)
    .join("&");
  /* The time range follows anyway. A variable that stands alone at the start is the address itself. */
  const [, start = "", rest = ""] = /^(\$\{[^}]*\}|\$\w+)?(.*)$/s.exec(
    String(url).replace(/\$\{?__(url_time_range|all_variables)\}?/g, (_, name) =>
      name === "all_variables" ? variables : "",
    ),
  )!;
  return safeHref(interpolate(start, scope, "raw") + interpolate(rest, scope, "percentencode"));
}

/** Returns the attributes of a link. Other sites open in a new tab. */
export const linkAttributes = (href: string) =>
  href.startsWith("#") ? { href } : { href, target: "_blank", rel: "noopener noreferrer" };
