/* Calls of the HTTP API. All paths are relative, so that the application also works behind a proxy with a path prefix. */
import { settings } from "./settings";

/** The tenant in which Tidemark stores its own metrics. */
export const OWN_TENANT = "_tidemark";

/** Stands for a tenant in a request that must name none. No tenant can have this name. */
export const NO_TENANT = "|";

export type Labels = Record<string, string>;
export type Sample = [number, string];
export interface Histogram {
  count: string;
  sum: string;
  /** Each bucket: which bounds are inclusive, lower bound, upper bound, count. */
  buckets?: [number, string, string, string][];
}
export interface Series {
  metric: Labels;
  value?: Sample;
  histogram?: [number, Histogram];
  values?: Sample[];
  histograms?: [number, Histogram][];
}
export type Result =
  { resultType: "vector" | "matrix"; result: Series[] } | { resultType: "scalar" | "string"; result: Sample };

export interface Answer<T> {
  data: T;
  warnings: string[];
  infos: string[];
}

/** An answer that is not a success. `kind` is the API's errorType, or "network" if there was no answer. */
export class ApiError extends Error {
  constructor(
    message: string,
    readonly kind: string,
    readonly status = 0,
  ) {
    super(message);
  }
}

/** Tells whether the same request may succeed in a moment. One that has timed out would only load the server again. */
export const isTransient = (error: unknown): boolean =>
  error instanceof ApiError &&
  (error.kind === "network" || ([502, 503].includes(error.status) && error.kind !== "timeout"));

export type Params = Record<string, string | number | string[] | undefined>;

function encode(params: Params): string {
  const out = new URLSearchParams();
  for (const [name, value] of Object.entries(params))
    for (const one of Array.isArray(value) ? value : [value])
      if (one !== undefined && one !== "") out.append(name, String(one));
  return out.toString();
}

/** Sends a request with the tenant of the settings, if it names no other. The editor's completion uses this, too. */
export function send(path: RequestInfo | URL, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers);
  if (settings().tenant && !headers.has("X-Scope-OrgID")) headers.set("X-Scope-OrgID", settings().tenant);
  if (headers.get("X-Scope-OrgID") === NO_TENANT) headers.delete("X-Scope-OrgID");
  return fetch(path, { ...init, headers });
}

async function reach(request: Promise<Response>): Promise<Response> {
  try {
    return await request;
  } catch (error) {
    if (error instanceof DOMException && error.name === "AbortError") throw error;
    throw new ApiError(
      "Tidemark is not responding. Check that it is running and that this machine can reach it.",
      "network",
    );
  }
}

async function read<T>(request: Promise<Response>): Promise<Answer<T>> {
  const response = await reach(request);
  const body = await response.json().catch(() => null);
  if (response.status === 401 && !body?.error)
    throw new ApiError("Your session has ended. Reload the page to sign in again.", "http", 401);
  if (body?.status !== "success")
    throw new ApiError(
      body?.error || `The server responded with status ${response.status}.`,
      body?.errorType || "http",
      response.status,
    );
  return { data: body.data, warnings: body.warnings ?? [], infos: body.infos ?? [] };
}

/** The warning that the parameter `limit` has left something out. */
export const TRUNCATED = "results truncated due to limit";

/** Receives why a result is incomplete or an estimate. */
export type Warn = (text: string) => void;

/** Runs calls, and returns their result with their warnings. */
export async function withWarnings<T>(load: (warn: Warn) => Promise<T>): Promise<{ data: T; warnings: string[] }> {
  const warnings = new Set<string>();
  const data = await load((text) => warnings.add(text));
  return { data, warnings: [...warnings] };
}

/** These are for the author of a query. The others, such as that of a partial result or an estimate, are for everybody who sees the result. */
export const isAboutQuery = (warning: string): boolean =>
  warning.startsWith("PromQL warning") && !warning.includes("only downsampled data");

const naming = (tenant?: string): HeadersInit => (tenant ? { "X-Scope-OrgID": tenant } : {});

export function get<T>(path: string, params: Params = {}, signal?: AbortSignal, tenant?: string): Promise<Answer<T>> {
  const query = encode(params);
  return read<T>(send(`api/v1/${path}${query && "?" + query}`, { signal, headers: naming(tenant) }));
}

/** Sends the parameters in a form, because queries can be longer than an address. */
export function post<T>(path: string, params: Params, signal?: AbortSignal, tenant?: string): Promise<Answer<T>> {
  return read<T>(
    send(`api/v1/${path}`, {
      method: "POST",
      body: new URLSearchParams(encode(params)),
      signal,
      headers: naming(tenant),
    }),
  );
}

/** Evaluates a query that a page asks by itself. It does not count as a use of its metrics. The user does not see its text, so `warn` gets no
 * warnings about that, and no places in it. */
export async function browseSeries(
  path: "query" | "query_range",
  params: Params,
  signal?: AbortSignal,
  warn?: Warn,
  tenant?: string,
): Promise<Series[]> {
  const { data, warnings } = await post<{ result: Series[] }>(path, { ...params, browse: 1 }, signal, tenant);
  for (const text of warnings) if (!isAboutQuery(text)) warn?.(text.replace(/ \(\d+:\d+\)$/, ""));
  return data.result;
}

/** Evaluates such a query at a time, or else now. */
export const browse = (query: string, time?: number, signal?: AbortSignal, tenant?: string): Promise<Series[]> =>
  browseSeries("query", { query, time }, signal, undefined, tenant);

/** Returns null in the place of what the user may not see, such as a list that cannot be restricted to their selectors. */
export const unlessForbidden = <T>(request: Promise<T>): Promise<T | null> =>
  request.catch((error) => {
    if (error instanceof ApiError && error.status === 403) return null;
    throw error;
  });

/** Calls a path of Loki's, Tempo's or Jaeger's API, whose errors are plain text or JSON of several forms. A POST without a body has the
 * parameters in a form. */
export async function call(path: string, params: Params, init: RequestInit): Promise<Response> {
  const query = encode(params);
  const response = await reach(
    init.method === "POST" && !init.body
      ? send(path, { ...init, body: new URLSearchParams(query) })
      : send(`${path}?${query}`, init),
  );
  if (response.ok) return response;
  const text = (await response.clone().text()).trim();
  const body = await response.json().catch(() => null);
  const message = body?.error?.message ?? body?.errors?.[0]?.msg ?? body?.error ?? text;
  throw new ApiError(message || `The server responded with status ${response.status}.`, "http", response.status);
}

/** Calls a list that only some processes of a cluster have. Returns null if this one does not. */
export const list =
  <T>(path: string, params: Params = {}) =>
  async (signal: AbortSignal): Promise<Answer<T[]> | null> => {
    try {
      return await get<T[]>(path, params, signal);
    } catch (error) {
      if (error instanceof ApiError && error.status === 404) return null;
      throw error;
    }
  };
