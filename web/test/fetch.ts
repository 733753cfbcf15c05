/* A server that fails in part, for tests without a browser. */
import type { TestContext } from "node:test";

/** Until the end of the test, requests get the data that `answer` returns, or else status 503. */
export function replaceFetch(t: TestContext, answer: (url: string, query: string) => unknown): void {
  const real = fetch;
  t.after(() => void (globalThis.fetch = real));
  globalThis.fetch = async (url, init) => {
    const data = answer(String(url), new URLSearchParams(String(init?.body)).get("query") ?? "");
    const body = data ? { status: "success", data } : { status: "error", error: "down" };
    return new Response(JSON.stringify(body), { status: data ? 200 : 503 });
  };
}
