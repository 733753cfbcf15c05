/* Whether data arrives. Senders say so for samples, because rules and span metrics keep writing series when all clients have stopped. */
import type { Sender } from "./activity";
import type { Verdict } from "./alerts/notifications";
import { ApiError, browse, get, unlessForbidden } from "./api";
import { loki } from "./loki/api";
import { present } from "./place";
import { rejectionText } from "./rejection";
import { search } from "./traces/api";

const RECENT = 300;
const DAY = 86400;

export interface Ingestion {
  verdict: Verdict;
  isEmpty: boolean;
  /** Why a recent write was rejected, or a part of it was left out. */
  rejection?: string;
}

export async function loadIngestion(signal: AbortSignal): Promise<Ingestion> {
  const end = present();
  const senders = (await unlessForbidden(get<Sender[]>("status/senders", {}, signal)))?.data;
  const hasMetrics = async (start?: number) =>
    (await get<string[]>("labels", { start, limit: 1 }, signal)).data.length > 0;
  const isScraping = async () => (await browse("count(up == 1)", undefined, signal)).length > 0;
  const hasSamples = async (start: number) => {
    if (!senders) return hasMetrics(start);
    const isSent = senders.some((one) => one.samplesStored > 0 && one.last >= start);
    /* Senders are forgotten at a restart. */
    return start < end - RECENT
      ? isSent || (senders.length === 0 && hasMetrics(start))
      : (isSent && (await hasMetrics(start))) || isScraping();
  };
  /* A process with `metrics_only` lacks the routes of logs and traces. */
  const isAny = (items: Promise<unknown[]>) =>
    items.then(
      (list) => list.length > 0,
      (error) => (error instanceof ApiError && error.status === 404 ? false : Promise.reject(error)),
    );
  const probes: Record<string, (start: number) => Promise<boolean>> = {
    samples: hasSamples,
    "log lines": (start) => isAny(loki<string[]>("labels", { start, end }, signal)),
    spans: (start) => isAny(search("{}", { start, end }, 1, signal)),
  };
  /* A tenant's limits may forbid a range of a day. */
  const unlessLimited = (error: unknown) => {
    if (error instanceof ApiError && [400, 422].includes(error.status)) return false;
    throw error;
  };
  const states = await Promise.all(
    Object.values(probes).map(async (has) =>
      (await has(end - RECENT)) ? "arriving" : (await has(end - DAY).catch(unlessLimited)) ? "stopped" : "unused",
    ),
  );
  const [arriving, stopped] = ["arriving", "stopped"].map((state) =>
    Object.keys(probes)
      .filter((_, n) => states[n] === state)
      .join(", "),
  );
  const rejection = rejectionText(senders ?? [], end - RECENT);
  const text = [
    `In the last 5 minutes: ${arriving || "nothing"}.`,
    stopped && `Stopped within the last day: ${stopped}.`,
    rejection,
  ]
    .filter(Boolean)
    .join(" ");
  return {
    verdict: [stopped || !arriving ? "bad" : rejection ? "warn" : "good", text],
    isEmpty: !arriving && !stopped && !(await hasMetrics()),
    rejection,
  };
}
