/* A server that fails in part, for tests without a browser. */
import type { TestContext } from "node:test";

/** Until the end of the test, requests get the data that `answer` returns and the warnings, or else status 503. */
export function replaceFetch(
  t: TestContext,
  answer: (url: string, query: string) => unknown,
  warnings?: string[],
): void {
  const real = fetch;
  t.after(() => void (globalThis.fetch = real));
  globalThis.fetch = async (url, init) => {
    const data = answer(String(url), new URLSearchParams(String(init?.body)).get("query") ?? "");
    const body = data ? { status: "success", data, warnings } : { status: "error", error: "down" };
    return new Response(JSON.stringify(body), { status: data ? 200 : 503 });
  };
}
